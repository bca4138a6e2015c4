//! Commits batches on a second thread, so that `load` can parse the next ones meanwhile.
//!
//! Invariant: no batch is written after one that has failed.

use std::io;
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread::{self, JoinHandle};

use crate::operation::{self, BatchEnd, PendingBatch};
use crate::{Db, Durability, Result};

/// The thread holds a handle of the store until [`CommitThread::stop`].
pub(super) struct CommitThread {
    batches: Sender<PendingBatch>,
    ends: Receiver<Result<BatchEnd>>,
    thread: JoinHandle<()>,
}

impl CommitThread {
    pub(super) fn start(db: Db) -> io::Result<CommitThread> {
        let (batches, queue) = mpsc::channel();
        let (answers, ends) = mpsc::channel();
        let work = move || {
            for batch in queue {
                let end = operation::commit(&db, batch, Durability::Buffered).map(|(end, _)| end);
                let is_written = matches!(end, Ok(BatchEnd::Written(_)));
                if answers.send(end).is_err() || !is_written {
                    return;
                }
            }
        };
        let thread = thread::Builder::new().name("beach-load".to_owned()).spawn(work)?;
        Ok(CommitThread { batches, ends, thread })
    }

    /// Queues a batch. The caller limits the queue, by waiting for the ends of earlier batches.
    pub(super) fn send(&self, batch: PendingBatch) {
        // The thread ends after a failure, which `receive` reports.
        let _ = self.batches.send(batch);
    }

    /// Waits for the end of the oldest queued batch. It must not be called again after a failure.
    pub(super) fn receive(&self) -> Result<BatchEnd> {
        self.ends.recv().expect("the thread answers each batch up to the first failure")
    }

    pub(super) fn stop(self) {
        drop(self.batches);
        self.thread.join().expect("the thread does not panic");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Options;
    use crate::operation::{Operation, Record};

    #[test]
    fn no_batch_is_written_after_a_refused_one() {
        let db = Options::new().open_in_memory().unwrap();
        let thread = CommitThread::start(db.clone()).unwrap();
        let put = |key: &str| Operation::Put(Record { key: key.into(), ..Record::default() }, None);
        let unmet = Operation::Expect(None, b"absent".to_vec(), Some(Vec::new()));
        for operation in [put("before"), unmet, put("after")] {
            let mut batch = PendingBatch::new("default");
            batch.push(1, operation).unwrap();
            thread.send(batch);
        }

        assert!(matches!(thread.receive(), Ok(BatchEnd::Written(_))));
        assert!(matches!(thread.receive(), Ok(BatchEnd::Unmet(1))));
        thread.stop();
        assert!(db.get("before").unwrap().is_some());
        assert!(db.get("after").unwrap().is_none());
    }
}
