//! `beach-sstDump get`.

use std::path::Path;

use super::print;
use crate::cli::dump::verdict;
use crate::cli::{Dump, Outcome, Status, fields, plural};
use crate::inspect::table::{self, EntryReport, FilterAnswer, GetItem};
use crate::vfs::{Access, Vfs};

/// Looks a key up in one table.
pub(super) fn get(mut dump: Dump<'_>, path: &Path, user: &[u8]) -> Outcome {
    let file = dump.vfs.open(path, Access::Read)?;
    let totals = table::get(&*file, user, &mut |item| print(&mut dump, &item))?;
    if totals.false_positive {
        dump.out.line("the filter let the key pass: a false positive")?;
    }
    if totals.versions == 0 {
        let blocks = plural(totals.blocks, "block");
        let key = dump.quoted_key(user);
        dump.out.line(format!("{key} is not in the table; searched {blocks}"))?;
    }
    let found = if totals.versions > 0 { Status::Done } else { Status::Negative };
    let damage = if totals.damaged > 0 { Status::Damage } else { Status::Done };
    dump.out.end(found.combine(damage), totals)
}

fn print(dump: &mut Dump<'_>, item: &GetItem<'_>) -> Outcome<()> {
    match item {
        GetItem::Filter(answer) => {
            dump.out.report(fields!("filter", answer))?;
            dump.out.line(match answer {
                FilterAnswer::None => "filter: none, every key passes",
                FilterAnswer::Unknown => "filter: damaged, no answer",
                FilterAnswer::Negative => "filter: negative, the key is not here",
                FilterAnswer::Passes => "filter: passes, the key may be here",
            })
        }
        GetItem::Block(block, handle, versions) => {
            dump.out.report(fields!("block", block, ..handle, versions))?;
            let (offset, size) = (handle.offset, handle.size);
            let versions = plural(*versions, "version");
            dump.out.line(format!("block {block} at {offset:#x}, {size} bytes: {versions}"))
        }
        GetItem::Version { entry, offset, found } => version(dump, *entry, *offset, found),
        GetItem::Damage(found) => {
            dump.finding(Some(found))?;
            dump.out.line(format!("{}{}", verdict(found), print::keys(dump, found)))
        }
    }
}

fn version(
    dump: &mut Dump<'_>,
    entry: u64,
    offset: Option<u64>,
    found: &EntryReport<'_>,
) -> Outcome<()> {
    let offset = offset.filter(|_| !found.trailer.is_tombstone());
    if dump.out.is_json() {
        let version = print::entry_fields(dump, found);
        return dump.out.report(fields!("version", entry, ..version, offset));
    }
    let mut line = format!("    entry {entry}: ").into_bytes();
    dump.entry_into(&mut line, found);
    if let Some(offset) = offset {
        line.extend_from_slice(format!(", value at {offset:#x}").as_bytes());
    }
    line.push(b'\n');
    dump.out.bytes(&line)
}
