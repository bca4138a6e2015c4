//! Buffers an output stream, and writes each full buffer on a second thread.
//!
//! The operating system needs a third of an export's time to take its bytes. The command fills the
//! next buffer during that time. An output that is shorter than one buffer starts no thread.
//!
//! Invariants:
//!
//! - At most one buffer is being written, so the bytes keep their order and the memory is bounded.
//! - After a failure, nothing more is written, and every later flush reports that failure.

use std::io::{self, Write};
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, Sender};
use std::{mem, thread};

use parking_lot::{Mutex, MutexGuard};

const BUFFER_SIZE: usize = 256 << 10;

/// A buffered writer. Like [`io::BufWriter`], it flushes when it is dropped.
pub(super) struct WriteBehind<W: Write + Send + 'static> {
    stream: Arc<Mutex<W>>,
    buffer: Vec<u8>,
    thread: Option<WriterThread>,
    failure: Option<Arc<io::Error>>,
}

/// The channels to the second thread, which ends when they are dropped.
struct WriterThread {
    full: Sender<Vec<u8>>,
    emptied: Receiver<io::Result<Vec<u8>>>,
    is_busy: bool,
}

impl<W: Write + Send + 'static> WriteBehind<W> {
    pub(super) fn new(stream: W) -> WriteBehind<W> {
        let stream = Arc::new(Mutex::new(stream));
        WriteBehind { stream, buffer: Vec::new(), thread: None, failure: None }
    }

    pub(super) fn stream(&self) -> MutexGuard<'_, W> {
        self.stream.lock()
    }

    /// Makes room for `bytes`, which do not fit into the buffer, and takes them.
    #[cold]
    fn write_after_full_buffer(&mut self, bytes: &[u8]) -> io::Result<()> {
        let spare = self.wait()?;
        if bytes.len() >= BUFFER_SIZE {
            return self.write_now(bytes);
        }
        if self.thread.is_none() {
            self.thread = WriterThread::start(Arc::clone(&self.stream));
        }
        let Some(thread) = &mut self.thread else { return self.write_now(bytes) };

        thread.full.send(mem::replace(&mut self.buffer, spare)).map_err(io::Error::other)?;
        thread.is_busy = true;
        self.buffer.extend_from_slice(bytes);
        Ok(())
    }

    /// Waits until the thread is idle, and returns an empty buffer.
    fn wait(&mut self) -> io::Result<Vec<u8>> {
        let mut emptied = Ok(Vec::new());
        if let Some(thread) = &mut self.thread
            && mem::take(&mut thread.is_busy)
        {
            emptied = thread.emptied.recv().map_err(io::Error::other).flatten();
        }
        self.with_first_failure(emptied)
    }

    /// Writes the buffer and then `bytes`, on this thread. The other thread must be idle.
    fn write_now(&mut self, bytes: &[u8]) -> io::Result<()> {
        let mut stream = self.stream.lock();
        let written = stream.write_all(&self.buffer).and_then(|()| stream.write_all(bytes));
        drop(stream);
        self.buffer.clear();
        self.with_first_failure(written)
    }

    /// Remembers the first failure, and returns it in place of each later result.
    fn with_first_failure<T>(&mut self, result: io::Result<T>) -> io::Result<T> {
        let failure = match (&self.failure, result) {
            (None, Ok(value)) => return Ok(value),
            (None, Err(error)) => self.failure.insert(Arc::new(error)),
            (Some(failure), _) => failure,
        };
        Err(io::Error::new(failure.kind(), Arc::clone(failure)))
    }
}

impl WriterThread {
    /// Returns `None` where no thread can start, as in a browser.
    fn start(stream: Arc<Mutex<impl Write + Send + 'static>>) -> Option<WriterThread> {
        let (full, to_write) = mpsc::channel::<Vec<u8>>();
        let (written, emptied) = mpsc::channel();
        let work = move || {
            for mut buffer in to_write {
                let result = stream.lock().write_all(&buffer);
                buffer.clear();
                // The receiver is gone only if the command has ended.
                let _ = written.send(result.map(|()| buffer));
            }
        };
        thread::Builder::new().name("beach output".to_owned()).spawn(work).ok()?;
        Some(WriterThread { full, emptied, is_busy: false })
    }
}

impl<W: Write + Send + 'static> Write for WriteBehind<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_all(bytes).map(|()| bytes.len())
    }

    #[inline]
    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        if self.buffer.len() + bytes.len() > BUFFER_SIZE {
            return self.write_after_full_buffer(bytes);
        }
        self.buffer.extend_from_slice(bytes);
        Ok(())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.wait()?;
        self.write_now(&[])?;
        self.stream.lock().flush()
    }
}

impl<W: Write + Send + 'static> Drop for WriteBehind<W> {
    fn drop(&mut self) {
        // A caller that needs the result has flushed already.
        let _ = self.flush();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A disk that refuses its second write, and has room again afterwards.
    #[derive(Default)]
    struct BrieflyFull {
        writes: usize,
    }

    impl Write for BrieflyFull {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.writes += 1;
            if self.writes == 2 { Err(io::ErrorKind::StorageFull.into()) } else { Ok(bytes.len()) }
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn short_and_long_writes_keep_their_order() -> io::Result<()> {
        let sizes = [1, 100_000, BUFFER_SIZE - 1, 7, BUFFER_SIZE, 3 * BUFFER_SIZE, 0, 200_000];
        let mut writer = WriteBehind::new(Vec::new());
        let mut expected = Vec::new();
        for (number, size) in (0..40_u8).zip(sizes.into_iter().cycle()) {
            let bytes = vec![number; size];
            writer.write_all(&bytes)?;
            expected.extend(bytes);
        }
        writer.flush()?;
        assert!(*writer.stream() == expected);
        Ok(())
    }

    /// A hint flushes the output and ignores the result, so the command's last flush must fail too.
    #[test]
    fn a_failure_on_the_second_thread_ends_the_output_and_fails_every_flush() {
        let mut writer = WriteBehind::new(BrieflyFull::default());
        for _ in 0..10 {
            let _ = writer.write_all(&vec![0; BUFFER_SIZE - 1]);
        }
        for _ in 0..2 {
            assert_eq!(writer.flush().unwrap_err().kind(), io::ErrorKind::StorageFull);
        }
        assert_eq!(writer.stream().writes, 2);
    }
}
