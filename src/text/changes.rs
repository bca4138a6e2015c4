//! The feed of changes as the operations that `apply` reads, for the command line and for HTTP.

use std::collections::BTreeMap;

use super::{ByteString, deadlines, fields, json};
use crate::{Attributes, Change, ChangePosition, Changes, Db, Keyspace, Op, Result};

/// The keyspace for a server's own keys.
pub(crate) const SERVER_KEYSPACE: &str = "beach server";

/// Turns changes into lines: their operations, and then a `commit` with the position.
#[derive(Debug)]
pub(crate) struct ChangeLines {
    pub(crate) changes: Changes,
    /// The `"t"` of each line, if it has one.
    pub(crate) kind: Option<&'static str>,
    /// The last position that a line had.
    pub(crate) told: Option<ChangePosition>,
    names: BTreeMap<Keyspace, String>,
    ahead_ms: u64,
}

impl ChangeLines {
    /// Begins after a position, `now`, or with an empty store.
    pub(crate) fn since(db: &Db, since: Option<&str>) -> Result<ChangeLines> {
        let changes = match since {
            None => db.changes()?,
            Some("now") => db.changes_since(db.position()?)?,
            Some(position) => db.changes_since(position.parse()?)?,
        };
        // After the position is chosen: later names come with the changes.
        if since == Some("now") {
            db.refresh()?;
        }
        let names = db.snapshot().keyspace_names()?;
        Ok(ChangeLines { changes, kind: None, told: None, names, ahead_ms: db.ahead_ms() })
    }

    /// Appends the lines of a change; none if it has only what the store or a server notes for itself.
    pub(crate) fn add(&mut self, change: &Change, lines: &mut Vec<u8>) {
        let (t, size) = (self.kind, lines.len());
        for op in change.batch.ops() {
            self.names.extend(Db::keyspace_named(op));
            let (keyspace, key) = Keyspace::split(op.key());
            let name =
                || self.names.get(&keyspace).cloned().unwrap_or_else(|| keyspace.to_string());
            let name = (keyspace != Keyspace::DEFAULT).then(name);
            if keyspace == Keyspace::SYSTEM || name.as_deref() == Some(SERVER_KEYSPACE) {
                continue;
            }
            let key = ByteString(key);
            lines.extend(match op {
                Op::Put { .. } | Op::PutWith { .. } => {
                    let (attributes, value) = Attributes::of(op.kind(), op.value());
                    let attributes = deadlines::told(attributes, self.ahead_ms);
                    json::line(&fields!(t, op: "put", keyspace: name, key, value: ByteString(value), ..attributes))
                }
                Op::Delete { .. } => json::line(&fields!(t, op: "del", keyspace: name, key)),
                Op::DeleteRange { from, to } => {
                    let to = Keyspace::split_end(from, to).map(ByteString);
                    json::line(&fields!(t, op: "del_range", keyspace: name, from: key, to))
                }
            });
        }
        if lines.len() > size {
            self.commit(change.position, lines);
        }
    }

    /// Appends a `commit` without operations if the position has moved on since the last one.
    pub(crate) fn add_position(&mut self, lines: &mut Vec<u8>) {
        if let Some(position) = self.changes.reached().filter(|it| self.told != Some(*it)) {
            self.commit(Some(position), lines);
        }
    }

    fn commit(&mut self, position: Option<ChangePosition>, lines: &mut Vec<u8>) {
        self.told = position;
        let (t, seq) = (self.kind, position.map(ChangePosition::seqno));
        lines.extend(json::line(
            &fields!(t, op: "commit", seq, position: position.map(|it| it.to_string())),
        ));
    }
}
