//! Diagnoses a damaged table, and finds fixes for it.
//!
//! A fix must be certain: it restores the one flipped bit that explains a checksum, or rebuilds a
//! part from others so that the part's own checksum matches. If that checksum is lost too, the
//! properties' counts must match.

mod causes;
mod rebuild;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde::Serialize;

use super::parts::{PartName, Parts};
use super::{TableItem, read_table};
use crate::error::{Error, Result};
use crate::format::table::Handle;
use crate::inspect;
use crate::inspect::finding::{Code, Finding};
use crate::inspect::salvage::write_new;
use crate::vfs::{File, Vfs};

/// What damaged a part.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "cause", rename_all = "snake_case")]
pub enum DamageCause {
    /// One bit was flipped.
    FlippedBit {
        /// The byte's offset in the file.
        offset: u64,
        /// The bit.
        bit: u8,
    },
    /// Bytes were overwritten with zeros or ones.
    Overwritten {
        /// The offset of the first.
        offset: u64,
        /// How many.
        size: u64,
        /// With what.
        byte: u8,
        /// The size of the sectors or pages that were overwritten; 1 if they are not whole.
        sector_size: u32,
    },
    /// Bytes from another place.
    Elsewhere {
        /// The offset of the first.
        offset: u64,
        /// How many.
        size: u64,
        /// Their offset in the file they came from.
        from_offset: u64,
        /// That file; none if it is this one.
        #[serde(serialize_with = "crate::types::maybe_path")]
        from_path: Option<PathBuf>,
    },
    /// A block that is intact in itself, but was written for another file or place.
    Foreign,
    /// The file is truncated.
    Cut {
        /// How many bytes are left.
        size: u64,
    },
    /// Bytes were appended.
    Appended {
        /// Where they begin.
        offset: u64,
        /// How many there are.
        size: u64,
    },
    /// More than one bit is wrong.
    Unknown,
    /// The checksum is right, so the content was written this way.
    Written,
}

impl std::fmt::Display for DamageCause {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            DamageCause::FlippedBit { offset, bit } => {
                write!(f, "one flipped bit: bit {bit} at {offset:#x}")
            }
            DamageCause::Overwritten { offset, size, byte, sector_size } => {
                write!(f, "{size} bytes from {offset:#x} on are all {byte:#04x}")?;
                match sector_size {
                    1 => Ok(()),
                    _ => write!(f, ", whole units of {sector_size}"),
                }
            }
            DamageCause::Elsewhere { offset, size, from_offset, from_path } => {
                write!(f, "{size} bytes from {offset:#x} on are those at {from_offset:#x}")?;
                from_path.as_ref().map_or(Ok(()), |file| write!(f, " of {}", file.display()))
            }
            DamageCause::Foreign => {
                f.write_str("whole in itself, but written for another file or another place")
            }
            DamageCause::Cut { size } => write!(f, "the file ends early, after {size:#x}"),
            DamageCause::Appended { offset, size } => {
                write!(f, "{size} bytes were appended, from {offset:#x} on")
            }
            DamageCause::Unknown => f.write_str("more than one bit is wrong"),
            DamageCause::Written => f.write_str("the checksum is right: it was written as it is"),
        }
    }
}

/// Bytes that fix a part.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cure {
    /// Their offset.
    pub offset: u64,
    /// The bytes; none if the file must end there.
    pub bytes: Vec<u8>,
    /// Their source.
    pub from: &'static str,
}

/// The diagnosis of one problem in a table.
#[derive(Clone, Debug)]
pub struct Diagnosis {
    /// The problem.
    pub finding: Finding,
    /// The cause.
    pub causes: Vec<DamageCause>,
    /// The fix, if there is one.
    pub cure: Option<Cure>,
}

/// Diagnoses all problems of a table. `others` are tables whose blocks may have ended up in it.
pub fn doctor(file: &dyn File, others: &[&dyn File]) -> Result<Vec<Diagnosis>> {
    let mut findings = Vec::new();
    read_table(file, false, &mut |item: TableItem<'_>| {
        findings.extend(item.finding().cloned());
        Ok::<(), Error>(())
    })?;
    let parts = Parts::read(file)?;
    let mut diagnoses = Vec::new();
    for finding in findings {
        diagnoses.push(diagnosis(&parts, finding)?);
    }
    causes::search_elsewhere(file, others, &mut diagnoses)?;
    rebuild::rebuild(&parts, &mut diagnoses)?;
    if parts.report.is_id_guessed {
        // Under a wrong id, sound blocks seem to have the first one's flipped bit.
        diagnoses.iter_mut().for_each(|it| it.cure = None);
    }
    Ok(diagnoses)
}

fn diagnosis(parts: &Parts<'_>, finding: Finding) -> Result<Diagnosis> {
    let (report, mut cure) = (&parts.report, None);
    let part = part_of(&finding, parts);
    let flipped = match part {
        Some((PartName::Footer, _)) => report.flipped,
        Some((name, handle)) => parts.block(name, handle)?.and_then(|block| block.flipped),
        None => None,
    };
    let causes = match (finding.code, part) {
        _ if let Some((offset, bit)) = flipped => {
            let bytes = inspect::flipped_back(parts.file, (offset, bit))?;
            cure = Some(Cure { offset, bytes, from: "the checksum" });
            vec![DamageCause::FlippedBit { offset, bit }]
        }
        (Code::TableCut, _) if report.end < report.size => {
            let (offset, size) = (report.end, report.size - report.end);
            vec![DamageCause::Appended { offset, size }]
        }
        (Code::TableCut, _) => vec![DamageCause::Cut { size: report.size }],
        (_, Some((name, handle))) => causes::of(parts, name, handle)?,
        (_, None) => vec![DamageCause::Written],
    };
    Ok(Diagnosis { finding, causes, cure })
}

/// The part that a finding concerns, if it is one with a checksum.
fn part_of(finding: &Finding, parts: &Parts<'_>) -> Option<(PartName, Handle)> {
    let name = match finding.code {
        Code::FooterDamaged => PartName::Footer,
        Code::PropertiesDamaged => PartName::Properties,
        Code::FilterDamaged => PartName::Filter,
        Code::IndexDamaged
            if finding.offset == parts.place(PartName::Root).ok()?.map(|it| it.offset) =>
        {
            PartName::Root
        }
        Code::IndexDamaged => PartName::Index,
        Code::BlockDamaged => {
            let position = parts.position_of(finding.offset?);
            PartName::Data(position.map_or(u64::MAX, |position| position as u64))
        }
        _ => return None,
    };
    let handle = Handle { offset: finding.offset?, size: u32::try_from(finding.size?).ok()? };
    Some((name, handle))
}

/// The changes of all fixes, by offset.
#[must_use]
pub fn changes(diagnoses: &[Diagnosis]) -> BTreeMap<u64, Vec<u8>> {
    let cures = diagnoses.iter().filter_map(|diagnosis| diagnosis.cure.as_ref());
    cures.map(|cure| (cure.offset, cure.bytes.clone())).collect()
}

/// Copies a table to `copy` with `changes`, which are bytes by offset; an empty one ends the copy
/// there. The copy is checked before it gets its name, and the table itself is only read. Returns
/// how many damaged places are left in the copy.
///
/// # Errors
/// [`Error::InvalidArgument`] if `copy` exists; I/O errors.
pub fn write_fixed(
    vfs: &dyn Vfs,
    file: &dyn File,
    changes: &BTreeMap<u64, Vec<u8>>,
    copy: &Path,
) -> Result<u64> {
    write_new(vfs, (copy, file.path()), |copy| copy_checked(file, changes, &**copy))
}

/// Like [`write_fixed`], into a file that is there and is not synced.
pub(in crate::inspect) fn copy_checked(
    file: &dyn File,
    changes: &BTreeMap<u64, Vec<u8>>,
    copy: &dyn File,
) -> Result<u64> {
    copy_changed(file, changes, copy)?;
    Ok(read_table(copy, false, &mut |_| Ok::<(), Error>(()))?.damaged)
}

pub(in crate::inspect) fn copy_changed(
    file: &dyn File,
    changes: &BTreeMap<u64, Vec<u8>>,
    copy: &dyn File,
) -> Result<()> {
    let end = changes.iter().find(|(_, bytes)| bytes.is_empty()).map_or(u64::MAX, |(end, _)| *end);
    let (mut buffer, mut at) = (vec![0; 1 << 20], 0);
    while at < end {
        let wanted = (end - at).min(buffer.len() as u64) as usize;
        let read = file.read_at(&mut buffer[..wanted], at)?;
        if read == 0 {
            break;
        }
        copy.write_at(&buffer[..read], at)?;
        at += read as u64;
    }
    for (offset, bytes) in changes.iter().filter(|(_, bytes)| !bytes.is_empty()) {
        copy.write_at(bytes, *offset)?;
    }
    Ok(())
}
