//! An async RESP client, through which the HTTP handlers send requests to the event loop.

use std::io::{self, ErrorKind};

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;

use super::client::{RespHeader, RespValue, write_request};
use crate::runtime::free_memory;

/// A connection to the event loop.
#[derive(Debug)]
pub(crate) struct AsyncRespClient {
    stream: BufReader<UnixStream>,
    line: Vec<u8>,
}

impl AsyncRespClient {
    pub(crate) fn new(stream: UnixStream) -> AsyncRespClient {
        AsyncRespClient { stream: BufReader::new(stream), line: Vec::new() }
    }

    /// Whether the event loop's end is still open. Only valid while no reply is pending.
    pub(crate) fn is_connected(&self) -> bool {
        let read = self.stream.get_ref().try_read(&mut [0]);
        read.is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
    }

    /// Sends part of a request.
    pub(crate) async fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.stream.write_all(bytes).await
    }

    /// Sends a request and waits for its reply.
    pub(crate) async fn call<W: AsRef<[u8]>>(&mut self, words: &[W]) -> io::Result<RespValue> {
        let mut request = Vec::new();
        write_request(&mut request, words);
        self.send(&request).await?;
        self.read_reply().await
    }

    /// Reads the first line of the next reply or array element.
    pub(crate) async fn read_header(&mut self) -> io::Result<RespHeader> {
        self.line.clear();
        self.stream.read_until(b'\n', &mut self.line).await?;
        RespHeader::parse(&self.line)
    }

    /// Reads the payload of a bulk string whose header announced `size` bytes.
    pub(crate) async fn read_bulk(&mut self, size: usize) -> io::Result<Vec<u8>> {
        if !free_memory::fits(size) {
            return Err(ErrorKind::OutOfMemory.into());
        }
        let mut bytes = Vec::with_capacity(size + 2);
        (&mut self.stream).take(size as u64 + 2).read_to_end(&mut bytes).await?;
        if bytes.len() != size + 2 {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        bytes.truncate(size);
        Ok(bytes)
    }

    /// Reads the next complete reply.
    pub(crate) async fn read_reply(&mut self) -> io::Result<RespValue> {
        Ok(match self.read_header().await? {
            RespHeader::Whole(answer) => answer,
            RespHeader::Bytes(size) => RespValue::Bytes(Some(self.read_bulk(size).await?)),
            RespHeader::List(count) => {
                let mut answers = Vec::new();
                for _ in 0..count {
                    answers.push(Box::pin(self.read_reply()).await?);
                }
                RespValue::List(Some(answers))
            }
        })
    }
}
