//! Links the optimised `beach` for a short start-up on Linux. Scripts start it once for each
//! command, so its page faults and shared libraries take more time than its work.
//!
//! Linkers differ, so each group of arguments is used only if a trial program works with it.
#![allow(clippy::disallowed_methods, reason = "the trial program is not part of a store")]

use std::env;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The linker script that places the functions of a short command next to each other.
const FUNCTION_ORDER: &str = "src/bin/startup.ld";

/// The trial program unwinds, because some of the arguments could break that.
const TRIAL: &str = "fn main() { assert!(std::panic::catch_unwind(|| panic!()).is_err()) }";

fn main() {
    println!("cargo::rerun-if-changed={FUNCTION_ORDER}");
    let variable = |name| env::var(name).unwrap_or_default();
    let is_native_linux =
        variable("HOST") == variable("TARGET") && variable("TARGET").ends_with("-linux-gnu");
    if !is_native_linux || variable("PROFILE") != "release" || variable("CARGO_FEATURE_CLI") != "1"
    {
        return;
    }
    let script = Path::new(&variable("CARGO_MANIFEST_DIR")).join(FUNCTION_ORDER);
    let function_order = format!("-T{}", script.display());
    // This links the unwinder into the program, so that it does not load libgcc_s.
    let static_unwinder = ["-Wl,--whole-archive", "-lgcc_eh", "-Wl,--no-whole-archive"];
    // This shrinks the table of relocations from 500 KiB to 5. It needs glibc 2.36.
    let packed_relocations = ["-Wl,-z,pack-relative-relocs"];
    // GNU ld would take many minutes to match the script's patterns.
    let is_from_lld = |program: &Vec<u8>| program.windows(11).any(|it| it == b"Linker: LLD");
    if try_linking(&[]).as_ref().is_some_and(is_from_lld) {
        use_if_they_work(&[&function_order]);
    }
    use_if_they_work(&static_unwinder);
    use_if_they_work(&packed_relocations);
}

fn use_if_they_work(arguments: &[&str]) {
    if try_linking(arguments).is_some() {
        arguments.iter().for_each(|it| println!("cargo::rustc-link-arg-bin=beach={it}"));
    }
}

/// Builds and runs the trial program with these linker arguments, and returns the program's bytes.
/// Returns `None` if either step fails.
fn try_linking(arguments: &[&str]) -> Option<Vec<u8>> {
    let program = PathBuf::from(env::var_os("OUT_DIR")?).join("trial");
    let source = program.with_extension("rs");
    fs::write(&source, TRIAL).ok()?;
    let flags = env::var("CARGO_ENCODED_RUSTFLAGS").unwrap_or_default();
    let mut rustc = Command::new(env::var_os("RUSTC")?);
    rustc.arg(&source).arg("-o").arg(&program);
    rustc.args(flags.split('\x1f').filter(|flag| !flag.is_empty()));
    rustc.args(env::var("RUSTC_LINKER").map(|linker| format!("-Clinker={linker}")));
    rustc.args(arguments.iter().map(|argument| format!("-Clink-arg={argument}")));
    let succeeds = |command: &mut Command| command.output().is_ok_and(|it| it.status.success());
    let works = succeeds(&mut rustc) && succeeds(&mut Command::new(&program));
    fs::read(program).ok().filter(|_| works)
}
