//! The required content of a store that was killed or lost power while several writers were active.
//!
//! Each writer's operations are ordered, with at most one in flight. So the store must hold each
//! writer's acknowledged operations, and at most one more. Each writer stores the number of its
//! last operation in a counter key. Sequence numbers have no gaps, so no operation is missing if
//! the operations up to these counters account for the store's last sequence number. The content
//! must be exactly the result of these operations.

use super::protocol::AckedOp;
use super::store_origin::StoreOrigin;
use super::workload::{StreamModel, Streams, WRITERS, counter_key, parse_counter};
use crate::Db;
use crate::lab::model::oracle::{Pairs, Violation, ensure, expect_ok, first_difference};

/// The state that a store is expected to hold.
#[derive(Clone, Debug)]
pub(crate) struct ExpectedState {
    streams: Streams,
    /// The content at the last check of the store.
    pub(crate) model: StreamModel,
    pub(crate) seqno: u64,
    /// The total number of sequence numbers that ingests had skipped at the last check.
    skipped_seqnos: u64,
    ingests: u64,
}

impl ExpectedState {
    /// Creates the expected state of an empty store.
    pub(crate) fn new(streams: Streams) -> ExpectedState {
        ExpectedState {
            streams,
            model: StreamModel::new(streams),
            seqno: 0,
            skipped_seqnos: 0,
            ingests: 0,
        }
    }

    /// Rebuilds the expected state as of an earlier check. `done` holds the number of each writer's
    /// last operation, and `seqno` is the store's last sequence number.
    pub(super) fn as_of(streams: Streams, done: &[u64], seqno: u64) -> ExpectedState {
        let mut state = ExpectedState::new(streams);
        let mut upto = [0; WRITERS as usize];
        for (upto, done) in upto.iter_mut().zip(done) {
            *upto = *done;
        }
        state.model.advance(&upto);
        state.set_last_seqno(seqno);
        state
    }

    pub(super) fn origin(&self) -> StoreOrigin {
        self.streams.origin
    }

    /// The sequence number up to which everything is durable, according to the acknowledged operations.
    pub(crate) fn durable(&self, acked: &[AckedOp]) -> u64 {
        let synced = acked.iter().filter(|ack| self.streams.op(ack.stream, ack.n).is_durable());
        synced.map(|ack| ack.seqno).max().unwrap_or(0)
    }

    /// Checks a store recovered after a crash. It must hold every acknowledged operation up to
    /// sequence number `kept`. Returns how many unacknowledged operations it holds.
    pub(crate) fn check_recovered(
        &mut self,
        db: &Db,
        acked: &[AckedOp],
        kept: u64,
    ) -> Result<u64, Violation> {
        let found = counters(db, self.origin())?;
        let mut in_flight = 0;
        for (writer, (found, done)) in (0..).zip(found.iter().zip(self.model.done)) {
            let last = |kept| {
                let own = acked.iter().filter(|ack| ack.stream == writer && ack.seqno <= kept);
                own.map(|ack| ack.n).max().unwrap_or(0).max(done)
            };
            let floor = last(kept);
            let most = last(u64::MAX) + 1;
            let (due, what) = if *found < floor {
                (floor, "acknowledged")
            } else {
                (most - 1, "acknowledged, plus at most one in flight")
            };
            let expected = format_args!("{due} operations of writer {writer} ({what})");
            ensure((floor..=most).contains(found), expected, format_args!("{found} of them"))?;
            in_flight += u64::from(*found == most);
        }

        let last = db.stats().last_seqno.0;
        if let Some(ack) = acked.iter().find(|ack| ack.seqno <= kept && ack.seqno > last) {
            let expected = format!(
                "operation {} of writer {} at sequence number {}",
                ack.n, ack.stream, ack.seqno
            );
            return Err(Violation::new(
                expected,
                format!("a store that ends at sequence number {last}"),
            ));
        }
        let expected = format_args!(
            "a last sequence number of at least {}, as at the previous check",
            self.seqno
        );
        ensure(last >= self.seqno || self.origin() == StoreOrigin::Copied, expected, last)?;

        self.model.advance(&found);
        self.check_content(db)?;
        self.set_last_seqno(last);
        Ok(in_flight)
    }

    /// Records that the store ends at this sequence number.
    fn set_last_seqno(&mut self, last: u64) {
        self.seqno = last;
        self.ingests = self.model.ingests;
        self.skipped_seqnos = last.saturating_sub(self.model.seqnos);
    }

    /// Checks the store's content and last sequence number against the model.
    pub(super) fn check_content(&self, db: &Db) -> Result<(), Violation> {
        let last = db.stats().last_seqno.0;
        let found = self.origin().content(&db.snapshot())?;
        if last == 0 && self.model.done == [0; WRITERS as usize] {
            // Killed before the bank was created.
            return first_difference(&Pairs::new(), &found).map_or(Ok(()), Err);
        }

        let due = self.model.seqnos + self.skipped_seqnos;
        let expected =
            format_args!("{due} as the last sequence number, according to the writers' counters");
        // A copy has earlier operations, and records its time when their values expire.
        let may_skip = self.model.ingests != self.ingests || self.origin() == StoreOrigin::Copied;
        let due_min = if self.origin() == StoreOrigin::Copied { self.model.seqnos } else { due };
        ensure(last == due || (last >= due_min && may_skip), expected, last)?;
        first_difference(&self.model.content, &found).map_or(Ok(()), Err)
    }

    /// Checks a checkpoint that was made after the last check of the store. The checkpoint must
    /// hold every write made before its creation, and no later write.
    pub(super) fn check_checkpoint(
        &self,
        db: &Db,
        slot: u64,
        acked: &[AckedOp],
    ) -> Result<(), Violation> {
        let last = db.stats().last_seqno.0;
        let acked_seqno =
            acked.iter().find(|ack| ack.checkpoint == Some(slot)).map(|ack| ack.seqno);
        let checkpoint_seqno = acked_seqno.unwrap_or(last);
        ensure(
            checkpoint_seqno == last,
            format_args!("checkpoint {slot} to end at sequence number {checkpoint_seqno}"),
            last,
        )?;

        let found = counters(db, self.origin())?;
        for &AckedOp { stream, n, seqno, .. } in acked.iter().filter(|ack| ack.stream < WRITERS) {
            let is_present = n <= found[stream as usize];
            let expected = format_args!(
                "checkpoint {slot} to hold exactly the writes up to sequence number {last}"
            );
            let there = if is_present { "present" } else { "missing" };
            let found = format_args!(
                "that operation {n} of writer {stream}, at sequence number {seqno}, is {there}"
            );
            ensure(is_present == (seqno <= last), expected, found)?;
        }

        let mut then = self.clone();
        then.model.advance(&found);
        then.check_content(db)
    }
}

/// The values of the writers' counters.
fn counters(db: &Db, origin: StoreOrigin) -> Result<[u64; WRITERS as usize], Violation> {
    let mut found = [0; WRITERS as usize];
    for (writer, found) in (0..).zip(&mut found) {
        let value =
            expect_ok("reading a writer's counter", db.get(origin.key(counter_key(writer))))?;
        *found = value.and_then(|value| parse_counter(&value)).unwrap_or(0);
    }
    Ok(found)
}
