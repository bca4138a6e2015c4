//! Diagnoses a foreign SSTable, and corrects flipped bits in a copy.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use super::{ForeignNotes, parts};
use crate::error::Result;
use crate::inspect::corrected_byte;
use crate::inspect::finding::Finding;
use crate::inspect::salvage::write_new;
use crate::inspect::table::doctor::{BytePatch, CorruptionCause, Diagnosis, copy_changed};
use crate::vfs::{File, Vfs};

/// Diagnoses an SSTable of another engine. Only a single flipped bit in checksummed data can be
/// corrected. The results include notices as well as corruption.
///
/// # Errors
/// As [`super::ForeignStore::open`].
pub fn doctor(file: Arc<dyn File>) -> Result<Vec<Diagnosis>> {
    let mut notes = ForeignNotes::default();
    let mut walk = parts::walk(&file, &mut notes)?;
    while walk.advance(&mut notes)? {}
    walk.table.range_deletions(&walk.head, &mut notes)?;
    walk.table.check_filters_of(&walk.head, &mut notes)?;

    let diagnosis = |finding: Finding| {
        let Some(&(offset, bit)) = finding.offset.and_then(|it| notes.flips.get(&it)) else {
            return Ok(Diagnosis { finding, causes: Vec::new(), cure: None });
        };
        let bytes = corrected_byte(&*file, (offset, bit))?;
        let cure = Some(BytePatch { offset, bytes, from: "the checksum" });
        let causes = vec![CorruptionCause::FlippedBit { offset, bit }];
        Ok(Diagnosis { finding: finding.because(""), causes, cure })
    };
    notes.findings.into_iter().map(diagnosis).collect()
}

/// As [`crate::inspect::table::doctor::write_fixed`], for an SSTable of another engine.
///
/// # Errors
/// As [`crate::inspect::table::doctor::write_fixed`].
pub fn write_fixed(
    vfs: &dyn Vfs,
    file: &dyn File,
    changes: &BTreeMap<u64, Vec<u8>>,
    copy: &Path,
) -> Result<u64> {
    write_new(vfs, copy, file.path(), |copy| {
        copy_changed(file, changes, &**copy)?;
        Ok(doctor(Arc::clone(copy))?.iter().filter(|it| it.finding.is_corruption()).count() as u64)
    })
}
