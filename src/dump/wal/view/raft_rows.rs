//! The terminal view of a Raft log, which reads as the history of its member.

use super::rows::{split_date, time_column};
use crate::cli::Output;
use crate::cli::output::{DIM, PLAIN, Style, YELLOW};
use crate::cli::terminal_table::{Column, PagedRow, PagedTable};
use crate::cluster::record::{EntryContent, RaftEntry, RaftRecord, index_of};
use crate::dump::raft_log::{describe_members, describe_ops};
use crate::inspect::Op;
use crate::{Keyspace, WriteBatch};

pub(super) fn table(out: &Output) -> PagedTable {
    let columns = vec![
        time_column(),
        ("index", Column::Number),
        ("term", Column::Number),
        ("event", Column::Text),
        ("details", Column::Value),
    ];
    PagedTable::new(out, columns)
}

struct Event {
    index: Option<u64>,
    term: Option<u64>,
    name: &'static str,
    color: Style,
    /// Each part gets a row.
    details: Vec<String>,
}

impl Event {
    fn new(name: &'static str, details: String) -> Event {
        Event::with_parts(name, vec![details])
    }

    fn with_parts(name: &'static str, details: Vec<String>) -> Event {
        Event { index: None, term: None, name, color: PLAIN, details }
    }
}

/// Returns the rows for one operation of a Raft log's WAL.
pub(super) fn rows(out: &Output, op: Op<'_>, written_ms: Option<u64>) -> Vec<PagedRow> {
    let Event { index, term, name, color, details } = event_of(out, op);
    let (date, time) = split_date(written_ms, out.is_unabridged());
    let number = |it: Option<u64>| it.map_or(String::new(), |number| number.to_string());

    let row = |part: String| {
        let cells = vec![
            (DIM, time.clone()),
            (color, number(index)),
            (color, number(term)),
            (color, name.to_owned()),
            (color, part),
        ];
        PagedRow { cells, caption: date.clone(), range_end: None }
    };
    details.into_iter().map(row).collect()
}

fn event_of(out: &Output, op: Op<'_>) -> Event {
    let Some(record) = RaftRecord::of(op) else { return undecoded(out, op) };
    match record {
        RaftRecord::Creation => {
            Event { color: DIM, ..Event::new("creation", "of this log".to_owned()) }
        }
        RaftRecord::Identity { member } => {
            Event { color: DIM, ..Event::new("identity", format!("this is member {member}")) }
        }
        RaftRecord::Vote { term, member } => {
            Event { term: Some(term), ..Event::new("vote", format!("for member {member}")) }
        }
        RaftRecord::Leader { term, member } => Event {
            term: Some(term),
            ..Event::new("leader", format!("member {member} is accepted"))
        },
        RaftRecord::Truncation { from } => {
            let details = format!("removes the entries from {from} on");
            Event { color: YELLOW, ..Event::new("truncation", details) }
        }
        RaftRecord::Purge { from, through } => {
            Event::new("purge", format!("removes the entries {from} to {through}"))
        }
        RaftRecord::Purged { index, .. } => Event {
            color: DIM,
            ..Event::new("purge", format!("the log begins after entry {index}"))
        },
        RaftRecord::Entry(RaftEntry { content, index, term, leader }) => {
            let event = match content {
                EntryContent::FirstEntry => {
                    Event::new("first entry", format!("of leader {leader}"))
                }
                EntryContent::Members { voters, learners } => {
                    Event::new("members", describe_members(&voters, &learners).join("; "))
                }
                EntryContent::Write { batch } => writes(out, &batch),
            };
            Event { index: Some(index), term: Some(term), ..event }
        }
    }
}

/// Shows the user's writes. The store's own records, such as the leader's clock, appear only in an
/// entry that has nothing else.
fn writes(out: &Output, batch: &WriteBatch) -> Event {
    let of_user = batch.ops().filter(|op| Keyspace::split(op.key()).0 != Keyspace::SYSTEM);
    let parts = describe_ops(of_user, out);
    if parts.is_empty() {
        return Event {
            color: DIM,
            ..Event::new("internal", describe_ops(batch.ops(), out).join("; "))
        };
    }
    Event::with_parts("write", parts)
}

fn undecoded(out: &Output, op: Op<'_>) -> Event {
    if let Op::Put { key, value } = op
        && let Some(index) = index_of(key)
    {
        return Event {
            index: Some(index),
            color: YELLOW,
            ..Event::new("bytes", out.data.value(value))
        };
    }
    Event { color: DIM, ..Event::with_parts("internal", describe_ops([op].into_iter(), out)) }
}
