//! Tests of the search: the causes that it reports, and the cases in which it gives no verdict.

use std::convert::Infallible;

use super::builder::{OLD, file, record, repeated};
use crate::crash::states::{
    Cause, CauseKind, Checker, DiskModel, DiskState, NoVerdict, Record, SearchReport, search,
};

const REJECTION: &str = "the data is wrong";

/// Passes the bytes of the file `data` and the number of printed lines to `accepts`.
struct DataChecker<F> {
    accepts: F,
    /// The time is over after this many further checks.
    checks_left: u64,
    has_spare_time: bool,
    found: Vec<Cause>,
}

impl<F: FnMut(&[u8], usize) -> bool> Checker for DataChecker<F> {
    type Error = Infallible;

    fn check(&mut self, disk: &DiskState, printed: &[u8]) -> Result<Option<String>, Infallible> {
        self.checks_left = self.checks_left.saturating_sub(1);
        let line_count = String::from_utf8_lossy(printed).lines().count();
        let is_accepted = (self.accepts)(&file(disk, "data").unwrap_or_default(), line_count);
        Ok((!is_accepted).then(|| REJECTION.to_owned()))
    }

    fn is_late(&self) -> bool {
        self.checks_left == 0
    }

    fn has_spare_time(&self) -> bool {
        self.has_spare_time
    }

    fn found(&mut self, cause: &Cause, disk: &DiskState, printed: &[u8]) -> Result<(), Infallible> {
        assert!(self.check(disk, printed)?.is_some(), "the state of a cause must fail");
        self.found.push(cause.clone());
        Ok(())
    }
}

fn search_within(
    checked_max: u64,
    record: &Record,
    accepts: impl FnMut(&[u8], usize) -> bool,
) -> Result<SearchReport, NoVerdict> {
    search_with(checked_max, /* has_spare_time */ false, record, accepts)
}

pub(super) fn search_with(
    checked_max: u64,
    has_spare_time: bool,
    record: &Record,
    accepts: impl FnMut(&[u8], usize) -> bool,
) -> Result<SearchReport, NoVerdict> {
    let mut checker =
        DataChecker { accepts, checks_left: checked_max, has_spare_time, found: Vec::new() };
    let Ok(result) = search(record, &mut checker);
    let report = result?;
    assert_eq!(report.causes, checker.found);
    Ok(report)
}

/// The kind, the model and the number of places of each cause.
fn causes(
    record: &Record,
    accepts: impl FnMut(&[u8], usize) -> bool,
) -> Vec<(CauseKind, DiskModel, usize)> {
    let report = search_within(u64::MAX, record, accepts).expect("a verdict");
    assert_eq!((report.unchecked_ext4, report.unchecked_posix), (0, 0));
    assert!(report.causes.iter().all(|cause| cause.rejection == REJECTION));
    report.causes.iter().map(|cause| (cause.kind, cause.model, cause.places)).collect()
}

/// Saves three versions of `data` through the file `new`. Each is one byte longer than the last.
fn replacing(steps: &str) -> Record {
    let save = |n: usize| format!("create new; write new 0 {}; {steps}; print saved {n}", 11 + n);
    record("data:10", &repeated(3, save))
}

fn has_saved_version(data: &[u8], saved: usize) -> bool {
    data.len() >= 10 + saved && !data.contains(&0)
}

#[test]
fn a_correct_program_has_no_cause() {
    let record = replacing("fsync new; rename new data; fsync .");
    assert!(causes(&record, has_saved_version).is_empty());
}

#[test]
fn a_missing_directory_sync_is_one_cause_for_all_like_places() {
    let record = replacing("fsync new; rename new data");
    let kind = CauseKind::MissingSync { lost: 3, harm: 4 };
    assert_eq!(causes(&record, has_saved_version), [(kind, DiskModel::Ext4, 3)]);
    assert_eq!(record.calls[3].sync_path(), ".");
}

#[test]
fn a_missing_sync_before_a_replacing_rename_matters_on_ext4_too() {
    let record = replacing("rename new data; fsync .");
    let kind = CauseKind::MissingSync { lost: 1, harm: 2 };
    assert_eq!(causes(&record, has_saved_version), [(kind, DiskModel::Ext4, 3)]);
    assert_eq!(record.calls[1].sync_path(), "new");
}

#[test]
fn a_program_without_any_sync_gets_each_missing_sync_once() {
    let expected = [
        (CauseKind::MissingSync { lost: 1, harm: 2 }, DiskModel::Ext4, 3),
        (CauseKind::MissingSync { lost: 2, harm: 3 }, DiskModel::Ext4, 3),
    ];
    assert_eq!(causes(&replacing("rename new data"), has_saved_version), expected);
}

/// Only the third of five appends is synced. The first starts at offset 0, and is still like the rest.
#[test]
fn advice_counts_only_the_places_that_lack_the_sync() {
    let sync = |n: usize| if n == 2 { "fsync data; " } else { "" };
    let script = repeated(5, |n| format!("write data {} 10; {}print saved", n * 10, sync(n)));
    let found = causes(&record("data:0", &script), |data, saved| data.len() >= saved * 10);
    assert_eq!(found, [(CauseKind::MissingSync { lost: 0, harm: 1 }, DiskModel::Ext4, 4)]);
}

#[test]
fn a_header_that_overtakes_an_append_is_a_missing_sync_on_ext4() {
    let record = record("data:4096", "write data 4096 10; write data 0 1; fsync data");
    let found = causes(&record, |data, _| data[0] != 2 || data.len() > 4096);
    assert_eq!(found, [(CauseKind::MissingSync { lost: 0, harm: 1 }, DiskModel::Ext4, 1)]);
}

/// The check trusts every record that has its full size.
#[test]
fn a_torn_append_is_one_cause_for_all_appends() {
    let script = repeated(3, |n| format!("write data {} 600; fsync data; print saved", n * 600));
    let found = causes(&record("data:0", &script), |data, saved| {
        let whole = &data[..data.len() - data.len() % 600];
        whole.len() >= saved * 600 && !whole.contains(&0)
    });
    assert_eq!(found, [(CauseKind::TornWrite { call: 0, is_append: true }, DiskModel::Ext4, 3)]);
}

/// The file is complete at only one cut in five, so a search that skips cuts can miss the gap's end.
#[test]
fn a_gap_ends_at_the_call_that_closes_it() {
    let writes = repeated(4, |n| format!("write data {} 10", n * 10));
    let script = repeated(6, |_| format!("truncate data 0; {writes}"));
    let found = causes(&record("data:40", &script), |data, _| data.len() == 40);
    assert_eq!(found, [(CauseKind::Gap { after: 0, before: 4 }, DiskModel::Ext4, 6)]);
}

#[test]
fn a_check_that_changes_its_answer_gives_no_verdict() {
    let record = record("data:10", "truncate data 0; write data 0 10");
    let mut has_failed = false;
    let result = search_within(u64::MAX, &record, |data, _| {
        // The check rejects an empty file only the first time.
        if data.is_empty() && !has_failed {
            has_failed = true;
            return false;
        }
        true
    });
    assert_eq!(result.err(), Some(NoVerdict::Unstable(REJECTION.to_owned())));
}

#[test]
fn a_check_that_rejects_the_first_or_the_last_state_gives_no_verdict() {
    let record = record("data:10", "truncate data 0");
    let first = search_within(u64::MAX, &record, |data, _| data.is_empty());
    assert_eq!(first.err(), Some(NoVerdict::RejectsFirstState(REJECTION.to_owned())));
    let last = search_within(u64::MAX, &record, |data, _| !data.is_empty());
    assert_eq!(last.err(), Some(NoVerdict::RejectsLastState(REJECTION.to_owned())));
}

#[test]
fn a_search_that_runs_out_of_time_counts_the_unchecked_states() {
    let record = replacing("fsync new; rename new data; fsync .");
    let [early, later] = [4, 8].map(|checked_max| {
        search_within(checked_max, &record, has_saved_version).expect("a verdict")
    });
    assert_eq!((early.checked, later.checked), (4, 8));
    assert!(early.unchecked_ext4 > later.unchecked_ext4 && later.unchecked_ext4 > 0);
    assert!(early.unchecked_posix > 0 && early.unchecked_posix == later.unchecked_posix);
}

/// The time ends at each check in turn. Once a state has failed, it is reported in every case.
#[test]
fn no_check_begins_after_the_time_even_while_a_failure_is_explained() {
    let creates = repeated(6, |n| format!("create {}", "x".repeat(n + 1)));
    let record = record("data:10", &format!("truncate data 0; {creates}; write data 0 10"));

    let mut kinds = Vec::new();
    for checked_max in 3..12 {
        let report =
            search_within(checked_max, &record, |data, _| !data.is_empty()).expect("a verdict");
        assert!(report.checked <= checked_max, "{report:?}");
        if let Some(cause) = report.causes.first() {
            kinds.push(cause.kind);
        }
    }

    kinds.dedup();
    assert_eq!(
        kinds,
        [CauseKind::Unexplained { lost: None, last: 0 }, CauseKind::Gap { after: 0, before: 7 }]
    );
}

/// The reader ignores an empty file and a file of zeros, but trusts the start of a partial one.
#[test]
fn a_write_can_still_be_torn_after_later_calls() {
    let record = record("other:0", "create new; write new 0 9000; rename new data; fsync .");
    let found = causes(&record, |data, _| data.first() != Some(&2) || data == [2; 9000]);
    assert_eq!(found, [(CauseKind::MissingSync { lost: 1, harm: 2 }, DiskModel::Ext4, 1)]);
}

/// The recorder lists stores by their offsets, so the header comes first whatever the program did.
#[test]
fn stores_that_were_found_together_have_no_order() {
    let record = record("data:12288", "store data 0 4; store data 8192 4; msync data 0 12288");
    let found = causes(&record, |data, _| data[0] != 1 || data[8192] == 2);
    assert_eq!(found, [(CauseKind::UnorderedStores { lost: 1, kept: 0 }, DiskModel::Ext4, 1)]);
}

/// Each record has its own page, and the first byte of the file holds the number of the last one.
#[test]
fn the_unordered_stores_of_a_file_are_one_cause() {
    let append = |n: usize| format!("store data 0 1; store data {} 1; print saved", (n + 1) * 4096);
    let found = causes(&record("data:32768", &repeated(6, append)), |data, saved| {
        let count = if data[0] == OLD { 0 } else { usize::from(data[0]) / 3 + 1 };
        count >= saved && (count == 0 || data[count * 4096] != OLD)
    });
    let unordered = found.iter().filter(|it| matches!(it.0, CauseKind::UnorderedStores { .. }));
    assert_eq!(unordered.count(), 1, "{found:?}");
}

fn synced_appends(count: usize, size: usize) -> Record {
    let append = |n: usize| format!("write data {} {size}; fsync data; print saved", n * size);
    record("data:0", &repeated(count, append))
}

/// Only the 41st and the 82nd append cross a block boundary of ext4.
#[test]
fn an_append_that_crosses_a_block_boundary_is_selected() {
    let found = causes(&synced_appends(100, 100), |data, saved| {
        data.len() % 100 == 0 && data.len() >= saved * 100
    });
    assert_eq!(
        found,
        [(CauseKind::TornWrite { call: 120, is_append: true }, DiskModel::Ext4, 100)]
    );
}

/// The check rejects zeros only in the seventh record, which looks like every other one.
#[test]
fn the_spare_time_goes_to_the_calls_that_the_selection_skips() {
    let record = synced_appends(12, 10);
    let search = |has_spare_time| {
        let accepts =
            |data: &[u8], saved: usize| data.len() >= saved * 10 && data.get(60) != Some(&0);
        search_with(u64::MAX, has_spare_time, &record, accepts).expect("a verdict")
    };

    let selected = search(false);
    assert_eq!((selected.causes.len(), selected.searched_calls_ext4), (0, 0));
    let all = search(true);
    assert_eq!(all.causes[0].kind, CauseKind::TornWrite { call: 18, is_append: true });
    assert_eq!(all.searched_calls_ext4, 36);
}

#[test]
fn a_cause_is_cleared_for_ext4_only_after_all_its_states() {
    let record = synced_appends(3, 600);
    for has_spare_time in [false, true] {
        let report =
            search_with(u64::MAX, has_spare_time, &record, |data, _| data.len() % 600 == 0);
        let cause = &report.expect("a verdict").causes[0];
        assert_eq!((cause.model, cause.is_ext4_searched), (DiskModel::Posix, has_spare_time));
    }
}

#[test]
fn a_gap_does_not_hide_a_missing_sync() {
    let record = record("data:10", "truncate data 0; write data 0 20; print saved");
    let found = causes(&record, |data, saved| data == [2; 20] || (saved == 0 && data.len() == 10));
    let expected = [
        (CauseKind::Gap { after: 0, before: 1 }, DiskModel::Ext4, 1),
        (CauseKind::MissingSync { lost: 1, harm: 2 }, DiskModel::Ext4, 1),
    ];
    assert_eq!(found[..2], expected);
}
