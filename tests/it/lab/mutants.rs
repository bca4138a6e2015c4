//! Checks that the list of mutants (deliberate bugs) matches the engine's source.
#![allow(clippy::disallowed_methods, reason = "these tests read the sources, not a store")]

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use beachdb::lab::mutants::{MUTANTS, Mutant, insert_mutants};

use crate::cli::schema::assert_valid;
use crate::crash::run_beach_crash;
use crate::support::RunResult;

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// The code that each mutant changes exists exactly once, in an existing file: otherwise the mutant
/// would have no effect, and could not be detected.
#[test]
fn every_mutant_finds_its_code() {
    let files: BTreeSet<&str> = MUTANTS.iter().flat_map(Mutant::files).collect();
    for file in files {
        let source = fs::read_to_string(root().join("src").join(file)).expect(file);
        let infected = insert_mutants(file, &source).unwrap_or_else(|wrong| panic!("{wrong}"));
        let here = MUTANTS.iter().filter(|mutant| mutant.files().any(|other| other == file));
        for Mutant { name, .. } in here {
            assert!(infected.contains(&format!("crate::mutant(\"{name}\")")), "{name} in {file}");
        }
    }
}

/// The name is checked before anything is built.
#[test]
fn an_unknown_mutant_is_refused() {
    let RunResult { code, err, .. } =
        run_beach_crash(Path::new("."), &["mutants", "--only", "no_such_bug"]);
    assert_eq!(code, 2);
    assert!(err.contains("no_such_bug"), "{err}");
}

/// Every build can list the mutants.
#[test]
fn the_mutants_are_listed() {
    let RunResult { code, out, err, .. } =
        run_beach_crash(Path::new("."), &["mutants", "--list", "--json"]);
    assert_eq!((code, err.as_str()), (0, ""));
    assert_valid("crash-mutants", &out);
    assert_eq!(out.lines().count(), MUTANTS.len() + 1);
    let RunResult { code, out, .. } =
        run_beach_crash(Path::new("."), &["mutants", "--list", "--only", "no_mix"]);
    assert_eq!(code, 0);
    assert!(out.contains("no_mix") && !out.contains("no_poison"), "{out}");
}
