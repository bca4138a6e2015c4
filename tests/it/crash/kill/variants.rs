//! A program's chatter and pace do not change its verdict.
//!
//! Each job has a safe and a faulty form. A generated variant adds log lines and pauses between its
//! steps, puts it behind a wrapper, and lets it exit or live on. Every faulty variant must be caught,
//! and every safe one must pass. `BEACH_VARIANTS=100..200` selects other seeds.

use beachdb::lab::SeededRng;

use crate::support::{TestDir, by_tier, chosen_seeds};

/// In the scripts, `@` stands for a place where a variant may add noise.
struct Job {
    options: &'static str,
    safe: &'static str,
    faulty: &'static str,
}

const JOBS: [Job; 6] = [
    // The job upgrades its settings once.
    Job {
        options: "--setup 'echo v1 > conf' --check 'test -s conf'",
        safe: "@ mkdir -p data; @ if grep -q v1 conf; then echo v2 > new; @ mv new conf; fi; @",
        faulty: "@ mkdir -p data; @ if grep -q v1 conf; then : > conf; @ echo v2 >> conf; fi; @",
    },
    // The check fails until the job has created its file.
    Job {
        options: "--check 'grep -q header db'",
        safe: "@ mkdir -p data; @ [ -e db ] || { echo header > new; @ mv new db; }; @",
        faulty: "@ mkdir -p data; @ [ -e db ] || { : > db; @ echo header >> db; }; @",
    },
    // The faulty step makes the same calls as the harmless steps before it.
    Job {
        options: "--setup 'echo a > f' --check 'test -s f'",
        safe: "@ grep -q d f || { echo b >> f; @ echo c >> f; @ echo d >> f; }; @",
        faulty: "@ grep -q d f || { echo b >> f; @ echo c >> f; @ echo d > f; }; @",
    },
    // The job confirms a write.
    Job {
        options: "--check '! grep -q saved $BEACH_PRINTED || test -s row'",
        safe: "@ mkdir -p data; @ echo 1 >> row; @ echo saved; @",
        faulty: "@ mkdir -p data; @ echo saved; @ echo 1 >> row; @",
    },
    // A stale lock makes the job fail.
    Job {
        options: "--check '! grep -sv up notes'",
        safe: "@ echo up >> notes; @ mkdir -p lock; @ rmdir lock; @",
        faulty: "@ echo up >> notes; @ mkdir lock || exit 1; @ rmdir lock; @",
    },
    // A stale lock makes the job hang.
    Job {
        options: "--check '! grep -s . done'",
        safe: "@ until mkdir -p lock; do @ sleep 0.1; done; @ rmdir lock; : >> done; @",
        faulty: "@ until mkdir lock; do @ sleep 0.1; done; @ rmdir lock; : >> done; @",
    },
];

const NOISES: [&str; 6] =
    ["", "", "echo note;", "echo note >&2;", "sleep 0.15;", "echo a; sleep 0.05; echo b;"];
const WRAPPERS: [&str; 3] = [
    "sh w.sh",
    "sh -c 'echo begin; sh $BEACH_START_DIR/w.sh || exit; echo end'",
    "make -f $PWD/Makefile",
];
const ENDINGS: [&str; 5] = [
    "exit 0",
    "while echo row >> log; do echo tick; sleep 0.02; done",
    "while echo row >> log; do sleep 0.02; done",
    "while sleep 0.05; do echo alive; done",
    "sleep 600",
];

fn check_variant(seed: u64) {
    let mut rng = SeededRng::new(seed, 0);
    let job = &JOBS[seed as usize % JOBS.len()];
    let ending = ENDINGS[seed as usize % ENDINGS.len()];
    // The quick tier does without `make`.
    let wrapper = rng.one_of(&WRAPPERS[..by_tier(2, 3)]);
    let noises = if rng.below(4) == 0 { &NOISES[..1] } else { &NOISES[..] };

    for (steps, status) in [(job.faulty, 7), (job.safe, 0)] {
        let parts: Vec<String> =
            steps.split('@').map(|part| format!("{part}{}", rng.one_of(noises))).collect();
        let script = format!("{} {ending}", parts.concat());
        let yard = TestDir::new();
        yard.write_script(&script);
        yard.sh(r"printf 'all:\n\tsh $(BEACH_START_DIR)/w.sh\n' > Makefile", 0);

        let service = if ending == "exit 0" { "" } else { "--service" };
        let test =
            format!("beach-crash run --dir d --seed {seed} --cycles 3 --wait 3 --pretty {service}");
        yard.sh(&format!("{test} {} -- {wrapper} # {script}", job.options), status);
    }
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn chatter_and_pace_do_not_change_a_verdict() {
    let seeds = chosen_seeds("BEACH_VARIANTS", 0..by_tier(1, 30));

    // The variants mostly wait, so several run at once.
    for group in seeds.chunks(10) {
        std::thread::scope(|scope| {
            for seed in group {
                scope.spawn(|| check_variant(*seed));
            }
        });
    }
}

#[test]
fn a_log_line_does_not_hide_the_rest_of_the_first_start() {
    let script = "mkdir -p data; echo starting; grep -q v2 conf || echo v2 > conf";
    TestDir::new().kill_test(&format!("--dir d --cycles 3 {}", JOBS[0].options), script, 7);
}
