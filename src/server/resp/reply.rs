//! Encodes replies: RESP2, or RESP3 after `HELLO 3`.

use crate::runtime::free_memory;
use crate::server::limits::{LARGE_SIZE, REPLY_SIZE_MAX};
use crate::server::request_error::{RequestError, over_limit};

/// Appends replies to a client's output. Calls can be chained.
#[derive(Debug)]
pub(crate) struct Reply<'a> {
    out: &'a mut Vec<u8>,
    /// Whether the client speaks RESP3.
    pub is_resp3: bool,
    /// The size of the output at which the reply to the current request reaches its limit.
    size_max: usize,
}

impl<'a> Reply<'a> {
    /// Creates an encoder that appends to `out`.
    pub(crate) fn new(out: &'a mut Vec<u8>, is_resp3: bool) -> Reply<'a> {
        let size_max = out.len() + REPLY_SIZE_MAX;
        Reply { out, is_resp3, size_max }
    }

    /// Returns an encoder for a part of this reply, which shares its size limit.
    pub(crate) fn part(&mut self, is_resp3: bool) -> Reply<'_> {
        Reply { out: self.out, is_resp3, size_max: self.size_max }
    }

    /// The size of the output so far, which is the offset of the next reply.
    pub(crate) fn size(&self) -> usize {
        self.out.len()
    }

    /// The underlying output buffer.
    pub(crate) fn output(&mut self) -> &mut Vec<u8> {
        self.out
    }

    /// Truncates the output to `size` bytes.
    pub(crate) fn truncate(&mut self, size: usize) {
        let was_large = self.out.len() > size + LARGE_SIZE;
        self.out.truncate(size);
        if was_large {
            self.out.shrink_to(size + LARGE_SIZE / 8);
        }
    }

    /// Makes room for `size` more bytes, if they fit into one reply and into the process's memory limit.
    #[inline]
    pub(crate) fn reserve(&mut self, size: usize) -> Result<&mut Self, RequestError> {
        if self.out.len() + size > self.size_max {
            return over_limit(
                "ERR the reply would be larger than 256 MiB; request less data at a time",
            );
        }
        if free_memory::reserve(self.out, size) { Ok(self) } else { Err(RequestError::OutOfMemory) }
    }

    /// Inserts a short header before the output from `begin` on. A command can therefore write its
    /// elements before it knows their number.
    pub(crate) fn insert(
        &mut self,
        begin: usize,
        write: impl FnOnce(&mut Self) -> &mut Self,
    ) -> &mut Self {
        let end = self.size();
        let header_size = write(self).size() - end;
        self.out[begin..].rotate_right(header_size);
        self
    }

    /// Returns `Ok(())`, so that a command can end with a chain of reply calls.
    pub(crate) fn finish<E>(&mut self) -> Result<(), E> {
        Ok(())
    }

    /// `OK`.
    pub(crate) fn ok(&mut self) -> &mut Self {
        self.simple("OK")
    }

    /// A short status.
    pub(crate) fn simple(&mut self, text: &str) -> &mut Self {
        self.raw(b"+").line(text.as_bytes())
    }

    /// An error, which begins with its code: `ERR`, `WRONGTYPE`.
    pub(crate) fn error(&mut self, text: &str) -> &mut Self {
        self.typed(b'-', text.as_bytes())
    }

    /// Writes a single-line reply with the type byte `kind`. Types that RESP2 lacks are sent to
    /// RESP2 clients as bulk strings.
    pub(crate) fn typed(&mut self, kind: u8, text: &[u8]) -> &mut Self {
        // The text may contain client input, and must stay on one line.
        let text: Vec<u8> =
            text.iter().map(|it| if b"\r\n".contains(it) { b' ' } else { *it }).collect();
        if self.is_resp3 || b"+-".contains(&kind) {
            self.raw(&[kind]).line(&text)
        } else {
            self.bulk(text)
        }
    }

    /// An integer.
    pub(crate) fn integer(&mut self, number: i64) -> &mut Self {
        self.number(b':', number)
    }

    /// A count, as an integer.
    pub(crate) fn count(&mut self, count: usize) -> &mut Self {
        self.head(b':', count)
    }

    /// A boolean, as the integer 1 or 0.
    pub(crate) fn flag(&mut self, flag: bool) -> &mut Self {
        self.integer(i64::from(flag))
    }

    /// A bulk string.
    pub(crate) fn bulk(&mut self, bytes: impl AsRef<[u8]>) -> &mut Self {
        let bytes = bytes.as_ref();
        self.head(b'$', bytes.len()).line(bytes)
    }

    /// A bulk string, or null.
    pub(crate) fn bulk_or_null(&mut self, bytes: Option<impl AsRef<[u8]>>) -> &mut Self {
        match bytes {
            Some(bytes) => self.bulk(bytes),
            None => self.null(),
        }
    }

    /// A whole array of byte strings.
    pub(crate) fn bulks(&mut self, all: &[impl AsRef<[u8]>]) -> &mut Self {
        self.array(all.len());
        for bytes in all {
            self.bulk(bytes);
        }
        self
    }

    /// Null.
    pub(crate) fn null(&mut self) -> &mut Self {
        self.raw(if self.is_resp3 { b"_\r\n" } else { b"$-1\r\n" })
    }

    /// Null in place of an array.
    pub(crate) fn null_array(&mut self) -> &mut Self {
        self.raw(if self.is_resp3 { b"_\r\n" } else { b"*-1\r\n" })
    }

    /// Writes an array header. `count` replies must follow.
    pub(crate) fn array(&mut self, count: usize) -> &mut Self {
        self.head(b'*', count)
    }

    /// Writes a map header. `count` key-value pairs must follow.
    pub(crate) fn map(&mut self, count: usize) -> &mut Self {
        if self.is_resp3 { self.head(b'%', count) } else { self.array(2 * count) }
    }

    /// Writes a set header. `count` distinct replies must follow.
    pub(crate) fn set(&mut self, count: usize) -> &mut Self {
        self.head(if self.is_resp3 { b'~' } else { b'*' }, count)
    }

    /// A complete set of distinct simple strings.
    pub(crate) fn words(&mut self, words: &[&str]) -> &mut Self {
        self.set(words.len());
        for word in words {
            self.simple(word);
        }
        self
    }

    /// Human-readable text, as a verbatim string.
    pub(crate) fn text(&mut self, text: &str) -> &mut Self {
        self.verbatim(b"txt", text.as_bytes())
    }

    /// A verbatim string with a three-letter format. RESP2 clients get a bulk string.
    pub(crate) fn verbatim(&mut self, format: &[u8], text: &[u8]) -> &mut Self {
        if !self.is_resp3 {
            return self.bulk(text);
        }
        let format = [0, 1, 2].map(|at| format.get(at).copied().unwrap_or(b' '));
        self.head(b'=', text.len() + 4).raw(&format).raw(b":").line(text)
    }

    #[inline]
    fn raw(&mut self, bytes: &[u8]) -> &mut Self {
        self.out.extend_from_slice(bytes);
        self
    }

    fn line(&mut self, text: &[u8]) -> &mut Self {
        self.raw(text).raw(b"\r\n")
    }

    fn head(&mut self, kind: u8, count: usize) -> &mut Self {
        self.number(kind, i64::try_from(count).unwrap_or(i64::MAX))
    }

    fn number(&mut self, kind: u8, number: i64) -> &mut Self {
        self.out.push(kind);
        if let small @ 0..10 = number {
            self.out.push(b'0' + small as u8);
        } else {
            push_decimal(self.out, number);
        }
        self.raw(b"\r\n")
    }
}

/// Writes a decimal number.
fn push_decimal(out: &mut Vec<u8>, number: i64) {
    let mut digits = [0; 20];
    let mut at = 20;
    let mut left = number.unsigned_abs();
    while left > 0 || at == 20 {
        at -= 1;
        digits[at] = b'0' + (left % 10) as u8;
        left /= 10;
    }

    if number < 0 {
        out.push(b'-');
    }
    out.extend_from_slice(&digits[at..]);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(is_resp3: bool, write: impl Fn(&mut Reply<'_>)) -> String {
        let mut out = Vec::new();
        write(&mut Reply::new(&mut out, is_resp3));
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn replies_use_the_clients_protocol_version() {
        let write = |reply: &mut Reply<'_>| {
            reply.ok();
            reply.map(1);
            reply.bulk("a\r\n");
            reply.integer(i64::MIN);
            reply.null();
            reply.null_array();
            reply.set(10);
            reply.text("hi");
            reply.error("ERR no\r\n+OK");
        };
        let both = |map, null, array, set, text| {
            format!(
                "+OK\r\n{map}\r\n$3\r\na\r\n\r\n:-9223372036854775808\r\n{null}\r\n{array}\r\n{set}\r\n{text}\r\n-ERR no  +OK\r\n"
            )
        };
        assert_eq!(written(false, write), both("*2", "$-1", "*-1", "*10", "$2\r\nhi"));
        assert_eq!(written(true, write), both("%1", "_", "_", "~10", "=6\r\ntxt:hi"));
    }
}
