//! The JSON view of a WAL: an object for each frame, and one for each operation.

use std::path::Path;

use super::{Marker, WalView};
use crate::Attributes;
use crate::cli::{ByteString, CliResult, fields};
#[cfg(all(feature = "server", unix))]
use crate::cluster::record::RaftRecord;
use crate::dump::Dump;
use crate::dump::view::JsonView;
use crate::dump::wal::frame::FramePart;
use crate::dump::wal::keyspace_names::KeyspaceNames;
use crate::dump::wal::operation::{Operation, Source};
use crate::inspect::ingests::Ingest;
use crate::inspect::unclosed::WalEnd;
use crate::inspect::wal::WalTotals;
use crate::inspect::{Op, utc};

impl WalView for JsonView {
    fn frame(&mut self, dump: &mut Dump<'_>, frame: &dyn FramePart) -> CliResult<()> {
        frame.print_json(dump)
    }

    fn operation(
        &mut self,
        dump: &mut Dump<'_>,
        op: &Operation<'_>,
        names: &mut KeyspaceNames,
    ) -> CliResult<()> {
        let data = &dump.out.data;
        let mut native = None;
        let mut raft = None;
        let mut foreign = None;
        let mut decoded = None;
        let mut state = None;
        match op.source {
            Source::BeachDb(stored) => {
                native = Some(fields!(kind: stored.kind(), ..key: data.key_fields(stored.key())));
                raft = raft_record(stored, names);
            }
            Source::Foreign(resolved) => {
                foreign = Some(fields!(
                    kind: resolved.op.kind.id(),
                    family: resolved.op.family,
                    keyspace: resolved.family.and(op.keyspace_name(names)),
                    key: ByteString(op.key),
                ));
                decoded = Some(fields!(
                    decoded_key: data.decoded_key(op.key),
                    decoded: op.value.and_then(|value| data.decoded_of(op.key, value)),
                ));
                let prepared = resolved.op.is_prepared.then_some(true);
                state = Some(fields!(prepared, old: resolved.is_old.then_some(true)));
            }
        }

        dump.out.report(fields!(
            "op",
            seqno: op.seqno,
            ..native,
            ..foreign,
            value: op.value.map(ByteString),
            ..attributes: (op.attributes != Attributes::default()).then_some(op.attributes),
            ..decoded,
            ..end: op.end.map(|end| fields!(to: ByteString(end))),
            ..raft: raft.map(|raft| fields!(raft)),
            ..state,
        ))?;

        #[cfg(all(feature = "server", unix))]
        if let Some(entry) = op.raft_entry() {
            crate::dump::raft_log::report(&entry, dump.out)?;
        }
        Ok(())
    }

    fn marker(&mut self, dump: &mut Dump<'_>, marker: &Marker<'_>) -> CliResult<()> {
        dump.out.report(fields!(
            "marker",
            kind: marker.kind,
            transaction: marker.transaction.map(ByteString),
            value: marker.value.map(ByteString),
            seqno: marker.seqnos.map(|(first, _)| first),
            last_seqno: marker.seqnos.map(|(_, last)| last),
        ))
    }

    fn ingest(
        &mut self,
        dump: &mut Dump<'_>,
        ingest: &Ingest,
        _: &mut KeyspaceNames,
    ) -> CliResult<()> {
        dump.out.report(fields!(
            "ingest",
            seqno: ingest.seqno,
            time_ms: ingest.time_ms,
            time: utc(ingest.time_ms),
            tables: ingest.tables.len(),
            entries: ingest.sum(|it| it.entries),
            size: ingest.sum(|it| it.size),
            smallest: &ingest.smallest,
            largest: &ingest.largest,
        ))
    }

    fn end_of_file(
        &mut self,
        dump: &mut Dump<'_>,
        path: &Path,
        totals: &WalTotals,
        _: &WalEnd,
    ) -> CliResult<()> {
        dump.report_corrupt_file(path, totals.corrupt);
        Ok(())
    }
}

#[cfg(all(feature = "server", unix))]
fn raft_record(op: Op<'_>, names: &mut KeyspaceNames) -> Option<RaftRecord> {
    if names.is_of_raft_log(op) { RaftRecord::of(op) } else { None }
}

#[cfg(not(all(feature = "server", unix)))]
fn raft_record(_: Op<'_>, _: &mut KeyspaceNames) -> Option<()> {
    None
}
