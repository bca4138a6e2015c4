//! The client side of the protocol: sends requests, and waits for replies.

use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use super::local::SocketPlace;

/// A server's reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// A short status, like `OK`.
    Word(String),
    /// An error, which begins with its code.
    Refusal(String),
    /// A whole number.
    Number(i64),
    /// A string, or null.
    Bytes(Option<Vec<u8>>),
    /// Several replies, or null.
    List(Option<Vec<Answer>>),
}

/// A connection to a Redis-compatible server.
pub struct Caller {
    reader: BufReader<Box<dyn ReadWrite>>,
    requests: Vec<u8>,
}

trait ReadWrite: Read + Write + Send {}
impl<T: Read + Write + Send> ReadWrite for T {}

impl std::fmt::Debug for Caller {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Caller").finish_non_exhaustive()
    }
}

/// A length that no valid reply has.
const LENGTH_MAX: i64 = 1 << 32;

/// A server that does not reply for this long is busy, not dead.
const BUSY_MAX: Duration = Duration::from_secs(1);

/// How deep lists may be nested.
const DEPTH_MAX: usize = 8;

impl Caller {
    /// Connects to an address.
    ///
    /// # Errors
    /// When nobody listens there.
    pub fn connect(address: impl ToSocketAddrs) -> io::Result<Caller> {
        let stream = TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        Ok(Caller::over(stream))
    }

    /// The same with a timeout for replies.
    ///
    /// # Errors
    /// As [`Caller::connect`].
    pub fn connect_with_patience(address: SocketAddr, patience: Duration) -> io::Result<Caller> {
        let stream = TcpStream::connect_timeout(&address, patience)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(patience))?;
        Ok(Caller::over(stream))
    }

    /// Connects to the server that has the store in `dir` open; none if there is none.
    #[must_use]
    pub fn beside(dir: &Path) -> Option<Caller> {
        let place = SocketPlace::taken(dir)?;
        let connect = || UnixStream::connect(&place.path).ok();
        let stream = connect()?;
        let patience = stream.try_clone().ok()?;
        patience.set_read_timeout(Some(BUSY_MAX)).ok()?;
        let mut caller = Caller::over(stream);
        match caller.ask(&["PING"]) {
            Ok(_) => patience.set_read_timeout(None).ok().map(|()| caller),
            // It is busy. This connection may still get its reply, so the caller needs another one.
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
                connect().map(Caller::over)
            }
            // The system still accepts connections for a process that was just killed.
            Err(_) => None,
        }
    }

    /// The same with a timeout for replies; whether the server is alive shows at the first request.
    pub(crate) fn beside_with_patience(dir: &Path, patience: Duration) -> Option<Caller> {
        let stream = UnixStream::connect(&SocketPlace::taken(dir)?.path).ok()?;
        stream.set_read_timeout(Some(patience)).ok()?;
        Some(Caller::over(stream))
    }

    fn over(stream: impl Read + Write + Send + 'static) -> Caller {
        Caller { reader: BufReader::new(Box::new(stream)), requests: Vec::new() }
    }

    /// Sends a request and waits for the reply.
    ///
    /// # Errors
    /// When the connection ends, or what arrives is not a valid reply.
    pub fn ask<W: AsRef<[u8]>>(&mut self, words: &[W]) -> io::Result<Answer> {
        self.add(words);
        self.send()?;
        self.answer()
    }

    /// Queues a request for [`Caller::send`].
    pub fn add<W: AsRef<[u8]>>(&mut self, words: &[W]) {
        write_request(&mut self.requests, words);
    }

    /// Queues requests that are encoded already.
    pub(crate) fn add_encoded(&mut self, requests: &[u8]) {
        self.requests.extend_from_slice(requests);
    }

    /// Sends the queued requests.
    ///
    /// # Errors
    /// When the connection has ended.
    pub fn send(&mut self) -> io::Result<()> {
        let sent = self.reader.get_mut().write_all(&self.requests);
        self.requests.clear();
        sent
    }

    /// Waits for the next reply.
    ///
    /// # Errors
    /// As [`Caller::ask`].
    pub fn answer(&mut self) -> io::Result<Answer> {
        self.answer_within(0)
    }

    fn answer_within(&mut self, depth: usize) -> io::Result<Answer> {
        let mut line = Vec::new();
        self.reader.read_until(b'\n', &mut line)?;
        Ok(match AnswerHead::parse(&line)? {
            AnswerHead::Whole(answer) => answer,
            AnswerHead::Bytes(size) => {
                let mut bytes = Vec::new();
                self.reader.by_ref().take(size as u64 + 2).read_to_end(&mut bytes)?;
                if bytes.len() != size + 2 {
                    return Err(ErrorKind::UnexpectedEof.into());
                }
                bytes.truncate(size);
                Answer::Bytes(Some(bytes))
            }
            AnswerHead::List(_) if depth == DEPTH_MAX => return Err(senseless()),
            AnswerHead::List(count) => {
                let answers = (0..count).map(|_| self.answer_within(depth + 1));
                Answer::List(Some(answers.collect::<io::Result<_>>()?))
            }
        })
    }
}

/// Encodes a request the way servers read it.
pub(crate) fn write_request<W: AsRef<[u8]>>(requests: &mut Vec<u8>, words: &[W]) {
    requests.extend_from_slice(format!("*{}\r\n", words.len()).as_bytes());
    words.iter().for_each(|word| write_word(requests, word.as_ref()));
}

/// Encodes one word of a request.
pub(crate) fn write_word(requests: &mut Vec<u8>, word: &[u8]) {
    requests.extend_from_slice(format!("${}\r\n", word.len()).as_bytes());
    requests.extend_from_slice(word);
    requests.extend_from_slice(b"\r\n");
}

/// What the first line of a reply says.
#[derive(Debug)]
pub(crate) enum AnswerHead {
    /// It is the whole reply.
    Whole(Answer),
    /// This many bytes follow, and a line end.
    Bytes(usize),
    /// This many replies follow.
    List(usize),
}

fn senseless() -> io::Error {
    io::Error::new(ErrorKind::InvalidData, "the server's answer makes no sense")
}

impl AnswerHead {
    /// Parses the line.
    ///
    /// # Errors
    /// When it is truncated or malformed.
    pub(crate) fn parse(line: &[u8]) -> io::Result<AnswerHead> {
        let Some(line) = line.strip_suffix(b"\r\n") else {
            return Err(ErrorKind::UnexpectedEof.into());
        };
        let text = String::from_utf8_lossy(&line[1.min(line.len())..]).into_owned();
        let number = || text.parse::<i64>().map_err(|_| senseless());
        let length = || number().map(|it| usize::try_from(it.min(LENGTH_MAX)).ok());
        Ok(match line.first() {
            Some(b'$') => {
                length()?.map_or(AnswerHead::Whole(Answer::Bytes(None)), AnswerHead::Bytes)
            }
            Some(b'*') => length()?.map_or(AnswerHead::Whole(Answer::List(None)), AnswerHead::List),
            Some(b'+') => AnswerHead::Whole(Answer::Word(text)),
            Some(b'-') => AnswerHead::Whole(Answer::Refusal(text)),
            Some(b':') => AnswerHead::Whole(Answer::Number(number()?)),
            _ => return Err(senseless()),
        })
    }
}
