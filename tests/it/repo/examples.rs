//! The programs in `examples`, as users run them.

#[cfg(feature = "server")]
#[allow(dead_code, reason = "its `main`")]
#[path = "../../../examples/service.rs"]
mod service;

use std::path::{Path, PathBuf};

use crate::support::process::Command;

/// Whether a program is newer than all of its sources, which Cargo lists in the file `NAME.d` beside it.
#[allow(clippy::disallowed_methods, reason = "it reads build output, not a store")]
fn is_up_to_date(program: &Path) -> bool {
    let modified = |path: &Path| path.metadata().and_then(|it| it.modified()).ok();
    let Some(built) = modified(program) else { return false };
    let rule = std::fs::read_to_string(program.with_extension("d")).unwrap_or_default();
    let Some((_, sources)) = rule.trim_end().split_once(": ") else { return false };
    // A space within a path is escaped with a backslash.
    let sources = sources.replace("\\ ", "\0");
    let mut sources = sources.split(' ').map(|source| source.replace('\0', " "));
    sources.all(|source| modified(Path::new(&source)).is_some_and(|changed| changed <= built))
}

/// Runs an example and returns its output. `cargo test` builds the examples, but
/// `cargo test --test it` does not, so a stale example is run through Cargo.
fn run(name: &str) -> String {
    let built: PathBuf =
        Path::new(env!("CARGO_BIN_EXE_beach")).with_file_name("examples").join(name);
    let mut command = if is_up_to_date(&built) {
        Command::new(built)
    } else {
        let mut cargo = Command::toolchain(env!("CARGO"));
        cargo.args(["run", "--quiet", "--example", name]);
        let root = Path::new(env!("CARGO_MANIFEST_DIR"));
        cargo.arg("--manifest-path").arg(root.join("Cargo.toml"));
        // Without the repository's compiler flags, Cargo would compile every dependency again.
        let config = Some(root.join(".cargo/config.toml")).filter(|path| path.exists());
        cargo.args(config.iter().flat_map(|path| [Path::new("--config"), path]));
        cargo
    };
    let dir = tempfile::tempdir().expect("a directory");
    command.current_dir(dir.path()).env("TMPDIR", dir.path());
    let output = command.output().expect("it runs");
    assert!(output.status.success(), "{name}: {}", String::from_utf8_lossy(&output.stderr));
    let left = dir.path().read_dir().expect("a directory").map(|entry| entry.expect("a name"));
    let left: Vec<_> = left.map(|entry| entry.file_name()).filter(|name| name != "sand").collect();
    assert!(left.is_empty(), "{name} leaves {left:?}");
    String::from_utf8(output.stdout).expect("text")
}

/// Each example prints the expected output.
#[test]
fn the_examples_run() {
    assert_eq!(
        run("quickstart"),
        "tide is Some(b\"low\")\ncrab = walks sideways\ncastle = standing\n"
    );
    assert_eq!(run("batch"), "1004 operations, 3 log syncs\npebbles/ben = 10\n");
    assert_eq!(
        run("snapshot"),
        "then, as of operation 4:\n  castle = standing\n  moat = dry\n  tide = low\n\
         now:\n  tide = high\n  moat = full\n"
    );
    assert_eq!(run("typed_table"), "1 user\n");
    assert_eq!(run("job_queue"), "1000 done, 0 ready, 0 running\n");
    assert_eq!(
        run("time_series"),
        "latest: [((\"tide\", 4998), 499.8), ((\"tide\", 4996), 499.6)]\n\
         2 ms: 0.2\n0 ms: 0\n-2 ms: -0.2\n-4 ms: -0.4\n\
         at 7 ms: Some(((\"tide\", 6), 0.6))\n\
         2500 readings kept\n"
    );
}

#[cfg(feature = "server")]
#[test]
fn the_example_with_tokio_runs() -> beachdb::Result<()> {
    let dir = tempfile::tempdir().expect("a directory");
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    assert_eq!(runtime.block_on(service::serve(dir.path().to_owned()))?, 100);
    assert_eq!(beachdb::Db::open(dir.path())?.open_keyspace("sessions")?.len()?, 100);
    Ok(())
}
