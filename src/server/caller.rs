//! A blocking RESP client.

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
    /// An integer.
    Number(i64),
    /// A string, or null.
    Bytes(Option<Vec<u8>>),
    /// An array of replies, or null.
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

/// An upper bound that no length in a valid reply reaches.
const LENGTH_MAX: i64 = 1 << 32;

/// How long to wait for the reply to `PING`. After this timeout the server is assumed to be busy,
/// not dead.
const BUSY_MAX: Duration = Duration::from_secs(1);

/// The maximum nesting depth of arrays.
const DEPTH_MAX: usize = 8;

impl Caller {
    /// Connects to an address.
    ///
    /// # Errors
    /// If the connection cannot be established.
    pub fn connect(address: impl ToSocketAddrs) -> io::Result<Caller> {
        let stream = TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        Ok(Caller::over(stream))
    }

    /// Connects to an address, with a timeout for connecting and for each reply.
    ///
    /// # Errors
    /// As [`RespClient::connect`].
    pub fn connect_with_patience(address: SocketAddr, patience: Duration) -> io::Result<Caller> {
        let stream = TcpStream::connect_timeout(&address, patience)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(patience))?;
        Ok(Caller::over(stream))
    }

    /// Connects to the server that has the store in `dir` open. Returns `None` if there is no such
    /// server.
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
            // The server is busy. The late reply may still arrive on this connection, so open a new
            // one.
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
                connect().map(Caller::over)
            }
            // The kernel still accepts connections for a process that was just killed.
            Err(_) => None,
        }
    }

    /// Connects to the server that has the store in `dir` open, with a timeout for replies. A dead
    /// server is detected only by the first request.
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
    /// If the connection closes or the reply is malformed.
    pub fn ask<W: AsRef<[u8]>>(&mut self, words: &[W]) -> io::Result<Answer> {
        self.add(words);
        self.send()?;
        self.answer()
    }

    /// Queues a request for [`RespClient::send`].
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
    /// As [`RespClient::call`].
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

/// Encodes a request as a RESP array of bulk strings.
pub(crate) fn write_request<W: AsRef<[u8]>>(requests: &mut Vec<u8>, words: &[W]) {
    requests.extend_from_slice(format!("*{}\r\n", words.len()).as_bytes());
    words.iter().for_each(|word| write_word(requests, word.as_ref()));
}

/// Encodes one argument of a request as a bulk string.
pub(crate) fn write_word(requests: &mut Vec<u8>, word: &[u8]) {
    requests.extend_from_slice(format!("${}\r\n", word.len()).as_bytes());
    requests.extend_from_slice(word);
    requests.extend_from_slice(b"\r\n");
}

/// The parsed first line of a reply.
#[derive(Debug)]
pub(crate) enum AnswerHead {
    /// The line is the whole reply.
    Whole(Answer),
    /// A bulk string: this many bytes follow, then CRLF.
    Bytes(usize),
    /// An array: this many replies follow.
    List(usize),
}

fn senseless() -> io::Error {
    io::Error::new(ErrorKind::InvalidData, "the server's answer makes no sense")
}

impl AnswerHead {
    /// Parses the first line of a reply.
    ///
    /// # Errors
    /// If the line is truncated or malformed.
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
