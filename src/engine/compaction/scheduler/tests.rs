//! The scheduler's rules as tables. Each row is a rule, a situation and the expected decisions.

use super::*;
use crate::engine::compaction::Action;
use crate::engine::compaction::picker::bottom::TableFacts;
use crate::engine::read::clock::ReadPoint;
use crate::format::key::{InternalKey, Trailer};
use crate::format::table::Handle;
use crate::types::{FileId, FileNumber, Level, ValueKind};
use Fact::*;

const TABLE_SIZE: u64 = 1 << 20;
const SECOND_US: u64 = 1_000_000;
const NOW_US: u64 = 1000 * SECOND_US;
const NOW_MS: u64 = 5_000_000;

/// One way in which a situation differs from an idle store, which has one large SSTable in L6, and
/// its next check for garbage in 30 seconds.
#[derive(Clone, Copy)]
enum Fact {
    /// L0 has this many runs, which were written after seqno 100. Four make a merge due.
    Runs(u64),
    /// L6 has small SSTables that can be joined.
    SmallTables,
    /// Half of the values in those SSTables expire in a second.
    SmallTablesExpire,
    WrongCompression,
    /// The last check for garbage has chosen the large SSTable.
    Planned,
    CheckIsDue,
    NoGarbage,
    NeedsFlush,
    Doubled,
    /// The last survey is out of date in this many seconds, because values expire.
    ExpiresIn(u64),
    /// A snapshot still sees the values that have expired.
    OldSnapshot,
    Fifo,

    Paused,
    /// A job has failed, and the next may start in five seconds.
    Failed,
    Manual,
    /// A caller waits for the writes up to this seqno.
    Waiter(u64),
    AutoCompactOff,
    /// A caller asks for the next job.
    Step,
    /// A caller asks for the merge of this level into the next.
    MergeDown(u8),
    Closing,
    /// The closing handle has loaded data.
    Settles,
    /// The closing handle has rewritten as much as it may.
    BudgetUsed,

    DiskWasFull,
    /// The next attempt to free space may begin in two seconds.
    FreeingPaused,
    /// The attempt's survey has chosen the large SSTable, of which a quarter is live.
    Surveyed,
    FreeSpace(u64),
}

/// A rule, its situation, and the decisions that follow each other while nothing else changes.
type Row = (&'static str, &'static [Fact], &'static [&'static str]);

#[rustfmt::skip]
#[test]
fn the_work_has_an_order_of_priorities() {
    check(&[
        ("a pause stops everything", &[Paused, DiskWasFull, Manual, Runs(4)], &["postpone"]),
        ("a full disk comes first", &[DiskWasFull, Manual, Planned, Runs(4)], &["check"]),
        ("a manual compaction is next", &[Manual, Planned, Runs(4)], &["serve: manual"]),
        ("the plan precedes a merge", &[Planned, Runs(4)], &["merge: deleted", "merge: runs in L0"]),
        ("a merge precedes a join", &[Runs(4), SmallTables], &["merge: runs in L0"]),
        ("a join precedes a check", &[SmallTables, CheckIsDue], &["merge: small tables"]),
        ("a check precedes recompression", &[CheckIsDue, WrongCompression], &["check", "merge: recompression"]),
        ("an idle store sleeps until its check", &[], &["rest 30 s"]),
        ("a failed job delays all jobs", &[Failed, Manual, Runs(4)], &["postpone 5 s"]),
        ("a manual compaction ends when nothing is left", &[Manual], &["end request"]),
        ("FIFO never rewrites", &[Fifo, Manual, Runs(4)], &["end request"]),
        ("FIFO never recompresses or joins", &[Fifo, WrongCompression, SmallTables], &["rest 30 s"]),
        ("SSTables that expire soon are not joined", &[SmallTables, SmallTablesExpire], &["rest 30 s"]),
    ]);
}

#[rustfmt::skip]
#[test]
fn garbage_is_checked_when_it_may_have_grown() {
    check(&[
        ("a check comes once a minute", &[CheckIsDue], &["check", "rest 60 s"]),
        ("a store without garbage needs none", &[CheckIsDue, NoGarbage], &["rest"]),
        ("unless the last check asked for a flush", &[CheckIsDue, NoGarbage, NeedsFlush], &["check"]),
        ("a rewrite is followed by a check", &[Planned], &["merge: deleted", "check", "rest 60 s"]),
        ("a doubled store is checked before it merges", &[Doubled, Runs(4)], &["check", "merge: runs in L0"]),
        ("the worker wakes when many values expire", &[ExpiresIn(10)], &["rest 10 s"]),
        ("and then checks", &[ExpiresIn(0)], &["check"]),
        ("it polls while a snapshot keeps them", &[ExpiresIn(0), OldSnapshot], &["rest 1 s"]),
    ]);
}

#[rustfmt::skip]
#[test]
fn a_caller_waits_only_for_the_work_of_its_own_writes() {
    check(&[
        ("its merge runs", &[Waiter(200), Runs(4)], &["merge: runs in L0"]),
        ("later writes are left out", &[Waiter(100), Runs(4)], &["end request"]),
        ("so is their garbage", &[Waiter(0), Planned], &["end request"]),
        ("a check that is due runs", &[Waiter(200), CheckIsDue], &["check", "end request"]),
        ("growth and expiry add no check", &[Waiter(200), Doubled, ExpiresIn(0)], &["end request"]),
        ("recompression runs", &[Waiter(200), WrongCompression], &["merge: recompression"]),
    ]);
}

#[rustfmt::skip]
#[test]
fn without_automatic_compactions_only_requested_jobs_run() {
    check(&[
        ("no upkeep runs", &[AutoCompactOff, Runs(4), Planned, SmallTables, CheckIsDue, WrongCompression], &["rest"]),
        ("a caller does not wait", &[AutoCompactOff, Waiter(200), Runs(4)], &["end request"]),
        ("a manual compaction runs", &[AutoCompactOff, Manual, Runs(4)], &["serve: manual"]),
        ("a full disk is freed", &[AutoCompactOff, DiskWasFull], &["check"]),
        ("a step is the next job", &[AutoCompactOff, Step, Runs(4), SmallTables], &["serve: runs in L0"]),
        ("a step may need a check", &[AutoCompactOff, Step, CheckIsDue], &["check", "end request"]),
        ("a step may reclaim", &[AutoCompactOff, Step, Planned], &["serve: deleted"]),
        ("a level merges although it is not due", &[MergeDown(0), Runs(1)], &["serve: manual"]),
        ("an empty level has no job", &[MergeDown(3), Runs(1)], &["end request"]),
        ("FIFO merges no level", &[Fifo, MergeDown(0), Runs(1)], &["end request"]),
    ]);
}

#[rustfmt::skip]
#[test]
fn a_closing_handle_does_a_limited_amount_of_work() {
    check(&[
        ("nothing runs until close waits", &[Closing, Runs(4), Planned, CheckIsDue], &["rest"]),
        ("except a manual compaction", &[Closing, Manual, Runs(4)], &["serve: manual"]),
        ("one merge runs", &[Closing, Waiter(200), Runs(4)], &["merge: runs in L0", "end request"]),
        ("more run above eight runs", &[Closing, Waiter(200), Runs(8)], &["merge: runs in L0", "merge: runs in L0"]),
        ("all run after a load", &[Closing, Settles, Waiter(200), Runs(4)], &["merge: runs in L0", "merge: runs in L0"]),
        ("a merge must fit on the disk", &[Closing, Waiter(200), Runs(8), FreeSpace(1)], &["end request"]),
        ("a join too", &[Closing, Waiter(200), SmallTables, FreeSpace(1)], &["end request"]),
        ("a rewrite need not", &[Closing, Waiter(200), Planned, FreeSpace(1)], &["merge: deleted"]),
        ("a join runs within the budget", &[Closing, Waiter(200), SmallTables], &["merge: small tables"]),
        ("the budget ends both", &[Closing, BudgetUsed, Waiter(200), Planned, SmallTables], &["end request"]),
        ("recompression never runs", &[Closing, Waiter(200), WrongCompression], &["end request"]),
    ]);
}

#[rustfmt::skip]
#[test]
fn on_a_full_disk_only_work_that_frees_space_runs() {
    check(&[
        ("an attempt begins with a survey", &[DiskWasFull, Runs(4)], &["check"]),
        ("a failed job does not delay it", &[DiskWasFull, Failed], &["check"]),
        ("a closing handle makes it too", &[DiskWasFull, Closing], &["check"]),
        ("each plan is followed by a survey", &[DiskWasFull, Surveyed], &["merge: deleted", "check"]),
        ("the output must fit", &[DiskWasFull, Surveyed, FreeSpace(TABLE_SIZE / 8)], &["end freeing"]),
        ("the input need not", &[DiskWasFull, Surveyed, FreeSpace(TABLE_SIZE / 2)], &["merge: deleted"]),
        ("other jobs run between two attempts", &[DiskWasFull, FreeingPaused, Runs(4)], &["merge: runs in L0"]),
        ("the worker wakes for the next attempt", &[DiskWasFull, FreeingPaused], &["rest 2 s"]),
        ("even before a retry", &[DiskWasFull, FreeingPaused, Failed], &["postpone 2 s"]),
    ]);
}

#[track_caller]
fn check(rows: &[Row]) {
    let mut wrong = Vec::new();
    for (rule, facts, expected) in rows {
        let mut store = Store::idle();
        for fact in *facts {
            store.add(*fact);
        }
        let found: Vec<String> = expected.iter().map(|_| describe(&store.decide())).collect();
        if found != *expected {
            wrong.push(format!("{rule}: expected {expected:?}, found {found:?}"));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

fn describe(decision: &Decision) -> String {
    let length =
        |us: &Option<u64>| us.map(|us| format!(" {} s", us / SECOND_US)).unwrap_or_default();
    match decision {
        Decision::Run(Pick::Job(job)) if job.action == Action::Merge => {
            format!("merge: {}", job.cause)
        }
        Decision::Run(Pick::CheckGarbage | Pick::SurveyFullDisk) => "check".to_owned(),
        Decision::Run(other) => format!("{other:?}"),
        Decision::EndFreeing => "end freeing".to_owned(),
        Decision::Serve(job) => format!("serve: {}", job.cause),
        Decision::EndRequest => "end request".to_owned(),
        Decision::Postpone(us) => format!("postpone{}", length(us)),
        Decision::Rest(us) => format!("rest{}", length(us)),
    }
}

/// The data behind a situation.
#[derive(Default)]
struct Store {
    schedule: Schedule,
    levels: [Vec<TableMeta>; Level::COUNT],
    facts: KnownFacts,
    strategy: Strategy,
    may_have_garbage: bool,
    is_paused: bool,
    has_manual: bool,
    is_auto_compact_off: bool,
    wanted: Option<WantedJob>,
    awaited_upto: Option<SeqNo>,
    free_space: u64,
    horizon: Option<ReaderHorizon>,
}

impl Store {
    fn idle() -> Store {
        let mut store = Store {
            strategy: Strategy::Leveled,
            may_have_garbage: true,
            free_space: u64::MAX,
            ..Store::default()
        };
        store.add_table(Level::MAX, 1, *b"am", TABLE_SIZE);
        store.schedule.garbage.check_at_us = NOW_US + 30 * SECOND_US;
        store
    }

    /// Adds an SSTable with these first and last keys. Its number is also its only seqno.
    fn add_table(&mut self, level: Level, number: u64, keys: [u8; 2], size: u64) {
        let seqno = SeqNo(number);
        let [smallest, largest] = keys.map(|key| InternalKey {
            user: vec![key],
            trailer: Trailer::new(seqno, ValueKind::Put),
        });
        let nowhere = Handle { offset: 0, size: 0 };
        self.facts.insert(FileNumber(number), TableFacts::default());
        self.levels[usize::from(level.0)].push(TableMeta {
            number: FileNumber(number),
            id: FileId(number),
            size,
            smallest,
            largest,
            min_seqno: seqno,
            max_seqno: seqno,
            entries: 1000,
            tombstones: 0,
            raw_bytes: size,
            filter: nowhere,
            properties: nowhere,
            index: nowhere,
            ranges: Default::default(),
            expiry: Default::default(),
        });
    }

    fn add(&mut self, fact: Fact) {
        let large_table = || TableSample {
            number: FileNumber(1),
            size: TABLE_SIZE,
            hidden: 3.0,
            live: 1.0,
            ..TableSample::default()
        };
        let schedule = &mut self.schedule;
        match fact {
            Runs(count) => {
                for number in (101..101 + count).rev() {
                    self.add_table(Level(0), number, *b"am", TABLE_SIZE / 8);
                }
            }
            SmallTables => {
                for key in b'n'..=b'z' {
                    self.add_table(Level::MAX, u64::from(key - b'a'), [key, key], 1000);
                }
            }
            SmallTablesExpire => {
                for table in &mut self.levels[Level::COUNT - 1][1..] {
                    table.expiry.half_ms = NOW_MS + 1000;
                }
            }
            WrongCompression => {
                let facts = TableFacts { has_other_compression: true, ..TableFacts::default() };
                self.facts.insert(FileNumber(1), facts);
            }
            Planned => schedule.garbage.plan = vec![large_table()],
            CheckIsDue => schedule.garbage.check_at_us = NOW_US,
            NoGarbage => self.may_have_garbage = false,
            NeedsFlush => schedule.garbage.needs_flush = true,
            Doubled => schedule.garbage.has_doubled = true,
            ExpiresIn(seconds) => {
                schedule.garbage.next_expiry_ms = NOW_MS + seconds * 1000;
                self.horizon = Some(ReaderHorizon::new(Vec::new(), NOW_MS));
            }
            OldSnapshot => {
                let snapshot = ReadPoint { seqno: SeqNo(1), now_ms: 0 };
                self.horizon = Some(ReaderHorizon::new(vec![snapshot], NOW_MS));
            }
            Fifo => self.strategy = Strategy::Fifo { size_max: u64::MAX },

            Paused => self.is_paused = true,
            Failed => schedule.retry_at_us = NOW_US + 5 * SECOND_US,
            Manual => self.has_manual = true,
            Waiter(upto) => self.awaited_upto = Some(SeqNo(upto)),
            AutoCompactOff => self.is_auto_compact_off = true,
            Step => self.wanted = Some(WantedJob::Next),
            MergeDown(level) => {
                self.wanted =
                    Some(WantedJob::MergeDown { level: Level(level), from: None, to: None });
            }
            Settles => schedule.settles_at_close = true,
            Closing => {
                schedule.closing = Some(ClosingWork { has_merged: false, reclaimed_bytes: 0 })
            }
            BudgetUsed => {
                let reclaimed_bytes = CLOSING_RECLAIM_TABLES * TABLE_SIZE;
                schedule.closing = Some(ClosingWork { has_merged: false, reclaimed_bytes });
            }

            DiskWasFull => schedule.freeing = Freeing::Due,
            FreeingPaused => schedule.free_space_from_us = NOW_US + 2 * SECOND_US,
            Surveyed => {
                schedule.freeing =
                    Freeing::Running { upto: SeqNo(200), plan: Some(vec![large_table()]) };
            }
            FreeSpace(size) => self.free_space = size,
        }
    }

    fn decide(&mut self) -> Decision {
        let levels = self.levels.each_ref().map(|tables| tables.iter().collect());
        let manual = ManualTarget {
            from: None,
            to: None,
            upto: SeqNo(200),
            first_new_file: FileNumber(200),
            horizon: &ReaderHorizon::default(),
        };
        let must_free = self.schedule.until_freeing(NOW_US) == Some(0);
        let mut timeline = Timeline::default();
        timeline.mark(SeqNo(1), NOW_MS - 60_000);
        timeline.end_at(SeqNo(200));

        let seen = Observed {
            shape: TreeShape { levels, ..TreeShape::default() },
            size: self.levels.iter().flatten().map(|table| table.size).sum(),
            timeline: &timeline,
            facts: &self.facts,
            may_have_garbage: self.may_have_garbage,
            strategy: self.strategy,
            limits: PickerInputs {
                memtable_size: TABLE_SIZE,
                table_size: TABLE_SIZE,
                oldest_snapshot: SeqNo::MAX,
                is_awaited: false,
            },
            reclaims_space: true,
            auto_compacts: !self.is_auto_compact_off,
            is_paused: self.is_paused,
            request: (self.has_manual.then_some(Requested::Range(manual)))
                .or(self.wanted.as_ref().map(Requested::Job))
                .or(self.awaited_upto.map(Requested::DueJobs)),
            deletes_upto: must_free.then_some(SeqNo(200)),
            opened_at: SeqNo(100),
            free_space: self.free_space,
            horizon: self.horizon.as_ref(),
            now_us: NOW_US,
            now_ms: NOW_MS,
        };
        decide(&mut self.schedule, seen)
    }
}
