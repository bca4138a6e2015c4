//! Compares the search with brute force, on seeded programs that have bugs or none.

use std::collections::BTreeSet;

use super::builder::{file, record};
use super::causes::search_with;
use super::rules_of;
use crate::crash::states::image::{CrashState, ImageBuilder, Tear};
use crate::crash::states::model::Rules;
use crate::crash::states::{DiskModel, PAGE_SIZE, Record};
use crate::lab::SeededRng;
use crate::support::by_tier;

const SAVE_COUNT: usize = 14;

/// A program that saves records of one size in the file `data`, and the recovery that reads them.
#[derive(Debug)]
struct Program {
    /// Whether each save replaces the file, instead of appending to it.
    replaces: bool,
    record_size: usize,
    /// The save that lacks a sync, and which of its syncs that is.
    missing_sync: Option<(usize, usize)>,
    /// Whether recovery rejects a log whose last record is incomplete, unless it is all zeros.
    is_strict: bool,
}

impl Program {
    fn generate(seed: u64) -> Program {
        let mut rng = SeededRng::new(seed, 0);
        let missing_sync = (rng.below(SAVE_COUNT as u64) as usize, rng.below(2) as usize);
        Program {
            replaces: rng.below(3) == 0,
            record_size: rng.one_of(&[100, 350, 1024, 1500, 9000]),
            missing_sync: (rng.below(2) == 0).then_some(missing_sync),
            is_strict: rng.below(2) == 0,
        }
    }

    fn record(&self) -> Record {
        let size = self.record_size;
        let mut script = Vec::new();
        for save in 0..SAVE_COUNT {
            let sync = |number: usize, path: &str| {
                (self.missing_sync != Some((save, number))).then(|| format!("fsync {path}"))
            };
            if self.replaces {
                script.push(format!("create new; write new 0 {}", (save + 1) * size));
                script.extend(sync(0, "new"));
                script.push("rename new data".to_owned());
                script.extend(sync(1, "."));
            } else {
                script.push(format!("write data {} {size}", save * size));
                script.extend(sync(0, "data"));
            }
            script.push("print saved".to_owned());
        }
        record("data:0", &script.join("; "))
    }

    fn accepts(&self, data: &[u8], saved: usize) -> bool {
        let is_whole = |record: &&[u8]| record.len() == self.record_size && !record.contains(&0);
        let count = data.chunks(self.record_size).take_while(is_whole).count();
        let rest = &data[count * self.record_size..];
        count >= saved && (!self.is_strict || rest.iter().all(|byte| *byte == 0))
    }
}

/// Returns each way in which a write can be on the disk as a prefix or a suffix of whole blocks.
fn all_tears(rules: &Rules, call: usize) -> Vec<Tear> {
    let written = &rules.written[call];
    let mut tears = Vec::new();
    for boundary in written.clone().filter(|at| *at == written.start || at % PAGE_SIZE == 0) {
        let head = written.start..boundary;
        let tail = boundary..written.end;
        for (kept, size) in [(head.clone(), boundary), (head, written.end), (tail, written.end)] {
            let kept = Vec::from_iter((!kept.is_empty()).then_some(kept));
            tears.push(Tear { call, kept, size: Some(size) });
        }
    }
    tears
}

/// Tries every cut, every subset of its pending changes, and every tear of a lost write.
fn fails_by_brute_force(program: &Program, record: &Record) -> bool {
    let rules = rules_of(record, DiskModel::Ext4);
    let images = ImageBuilder::new(record);
    for cut in 0..=record.calls.len() {
        let saved = (0..cut).filter(|index| record.printed_line(*index).is_some()).count();
        let pending: Vec<usize> = (0..cut).filter(|index| rules.is_pending(*index, cut)).collect();
        for subset in 0..1usize << pending.len() {
            let chosen: BTreeSet<usize> = (0..pending.len())
                .filter(|bit| subset >> bit & 1 == 1)
                .map(|bit| pending[bit])
                .collect();
            let lost = rules.lost(0, cut, |index| chosen.contains(&index));
            let tears = chosen.iter().flat_map(|call| all_tears(&rules, *call));
            for tears in tears.map(|tear| vec![tear]).chain([Vec::new()]) {
                let disk = images.build(&CrashState { cut, lost: lost.clone(), tears }, &rules);
                if !program.accepts(&file(&disk, "data").unwrap_or_default(), saved) {
                    return true;
                }
            }
        }
    }
    false
}

#[test]
fn the_search_finds_a_bug_exactly_when_brute_force_does() {
    let mut verdicts = BTreeSet::new();
    for seed in 0..by_tier(8, 150) {
        let program = Program::generate(seed);
        let record = program.record();
        let accepts = |data: &[u8], saved: usize| program.accepts(data, saved);
        let report = search_with(u64::MAX, /* has_spare_time */ true, &record, accepts);
        let causes = report.expect("a verdict").causes;

        let is_found = causes.iter().any(|cause| cause.model == DiskModel::Ext4);
        assert_eq!(is_found, fails_by_brute_force(&program, &record), "seed {seed}: {program:?}");
        verdicts.insert(is_found);
    }
    assert_eq!(verdicts.len(), 2, "the programs must include broken and correct ones");
}
