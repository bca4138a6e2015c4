//! Names the public paths in `beachdb::lab` and `beachdb::crash`. The parent module chooses between them as `root`.

use super::root::{
    Config, Cycle, Duty, EarlyEnd, FAILPOINTS, Report, SeededDice, StreamKind, armed, run,
    tiny_options, verify_kept, work,
};

fields! { Config: dir kind seed cycles duration_ms failpoints remove_dir worker }
fields! { Cycle: cycle killed acknowledged in_flight replayed_bytes reopen_us failpoint }
fields! { Duty: dir bank readers vfs closing }
members! { Duty: new }
variants! { EarlyEnd: Violation { 0 1 } Engine { 0 } Process { 0 } }
fields! { Report:
    cycles kills kills_while_opening kills_while_closing kills_in_flight closed stores operations
    snapshots checkpoints checkpoints_again recoveries reopen_p50_us reopen_max_us edits fired
}
members! { SeededDice: below new }
signatures! { SeededDice:
    fn one_of[T: Clone](this: &mut SeededDice, all: &[T]) -> T;
}
variants! { StreamKind: Workload Bank Crowd }
members! { StreamKind: name }

mod artifact {
    use super::super::root::artifact::{Artifact, Trial};

    fields! { Artifact: setup cause broken }
    members! { Artifact: from_json regression_test replay to_json }
    variants! { Trial:
        Power { crashes } Faults { fault } Damage { case } Repair { case } Metamorphic { variant }
        Mixed
    }
    members! { Trial: failed name }
}

#[cfg(feature = "cli")]
mod cli {
    use super::super::root::cli::run;
}

mod crowd {
    use super::super::root::crowd::{CrowdCounts, run};

    fields! { CrowdCounts: runs acknowledged failed shared snapshots }
}

mod damage {
    use super::super::root::damage::{
        DamageAnswers, DamageCounts, FILES, HARMS, run, setup, sweep,
    };

    fields! { DamageAnswers: damages must_refuse refused on_read as_tail harmless earlier }
    members! { DamageCounts: rows sum }
}

mod faults {
    use super::super::root::faults::{FaultCounts, PLACES, WAYS, run, run_at_random, sweep};

    fields! { FaultCounts: runs injected told poisoned unknown silent unnoticed }
}

mod history {
    use beachdb::Options;
    use beachdb::runtime::inline::InlineRuntime;
    use beachdb::vfs::Vfs;

    use super::super::root::history::{ALPHABET, HistoryStep, KeyChange, Setup, Shape, key_bytes};

    variants! { HistoryStep:
        Write { changes sync } Ingest { changes meanwhile } Sync Flush Compact { from to }
        WaitForCompactions Background BackgroundStep { worker } Snapshot Iterate Release Refresh
        Reopen Drop Kill Checkpoint Inspect Settle { held } Together { threads }
    }
    members! { HistoryStep: COMPACT_ALL delete put }
    fields! { KeyChange: key size ms to }
    members! { KeyChange: time }
    signatures! { KeyChange:
        fn delete_range(from: impl Into<String>, to: impl Into<String>) -> KeyChange;
        fn expiring(key: impl Into<String>, size: u64, ms: u64) -> KeyChange;
        fn new(key: impl Into<String>, size: Option<u64>) -> KeyChange;
    }
    fields! { Setup: seed shape steps }
    members! { Setup: churning exhaustive exhaustive_count layered mixed seeded }
    fields! { Shape: strategy memtable_size table_size manifest_size log_size compressed }
    members! { Shape: forgets options }
    signatures! { Shape:
        fn on(this: &Shape, vfs: impl Vfs + 'static, runtime: &InlineRuntime) -> Options;
    }
}

mod hostile {
    use super::super::root::hostile::{FuzzTarget, TARGETS, run};
}

#[cfg(feature = "server")]
mod linear {
    use super::super::root::linear::{ClientAction, KeyAction, is_linear};

    fields! { ClientAction: client began ended action }
    variants! { KeyAction: Read { 0 } Write { 0 } WriteNew { 0 1 } Increment { 0 } }
}

mod metamorphic {
    use super::super::root::metamorphic::{VARIANTS, compare, run, variant};
}

mod minimize {
    use super::super::root::minimize::{Fails, Minimized, minimize, minimize_with};

    fields! { Minimized: artifact tried }
}

mod mixed {
    use super::super::root::mixed::{MixedCounts, again, run};

    fields! { MixedCounts: histories steps happened }
}

mod mutants {
    use super::super::root::mutants::{
        CAMPAIGNS, Campaign, MUTANTS, Mutant, RULES, SIMULATION, infect,
    };

    fields! { Campaign: name words is_long }
    members! { Campaign: concerns }
    fields! { Mutant: name rule what source quick }
    members! { Mutant: files named }
}

mod oracle {
    use super::super::root::oracle::{
        Batch, Broken, OpEffect, Oracle, Pairs, content_of, failing, first_difference,
        get_past_errors, scan_to_error,
    };

    fields! { Broken: expected found }
    signatures! { Broken:
        fn new(expected: impl Into<String>, found: impl Into<String>) -> Broken;
    }
    variants! { OpEffect: Value { 0 } Expiring { 0 1 } Deleted DeletedUpTo { 0 } }
    members! { Oracle:
        acknowledge acknowledge_at acknowledged all_durable batches_of check check_shown content due
        durable expires hash ingested issue issue_ingest issued keep_first keys lose_power new
        now_ms ops withdraw wrote
    }
}

mod player {
    use beachdb::vfs::sim::SimVfs;

    use super::super::root::player::{
        DIR, Happened, Player, StoreFiles, live_tables, store_files, table_files,
    };

    fields! { Happened:
        flushes compactions rollovers checkpoints merges dropped_shadowed dropped_tombstones
        refreshes late_iterators
    }
    fields! { Player: vfs runtime oracle }
    members! { Player: check db finish held_count let_go new open step }
    signatures! { Player:
        fn watch(this: &mut Player, on_disk: impl Fn(&SimVfs, u64) + 'static);
    }
}

mod power {
    use super::super::root::power::{
        CheckedImages, Crash, PowerCounts, crash_everywhere, crash_once,
    };

    fields! { Crash: op plan }
    fields! { PowerCounts:
        histories states distinct kills recoveries_crashed unclean torn_tails lost_batches
        unknown_kept refused orphans happened
    }
}

mod repair {
    use super::super::root::repair::{RepairCounts, run, sweep};

    fields! { RepairCounts: rounds unnoticed whole reported rebuilt exact }
}
