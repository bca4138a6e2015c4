//! Keeps the habits of a program's runtime, such as its caches, out of the test.

use std::env;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

/// Returns the variables for the program. Its temporary files go to `temporary_dir`, and the logs that
/// cannot be turned off go to `exempt_dir`.
pub(super) fn program_variables(
    temporary_dir: &Path,
    exempt_dir: &Path,
) -> Vec<(&'static str, OsString)> {
    let temporary = || temporary_dir.as_os_str().to_owned();
    let exempt = |name: &str| exempt_dir.join(name).into_os_string();

    // Java ignores TMPDIR, and keeps statistics in /tmp. The user's options come last, so they win.
    let mut java = OsString::from("-XX:-UsePerfData \"-Djava.io.tmpdir=");
    java.push(temporary_dir);
    java.push("\" ");
    java.push(env::var_os("JAVA_TOOL_OPTIONS").unwrap_or_default());

    // The leak checker of AddressSanitizer attaches with ptrace, and a thread can have only one tracer.
    let mut leak_checker = env::var_os("LSAN_OPTIONS").unwrap_or_default();
    leak_checker.push(":detect_leaks=0");

    vec![
        ("TMPDIR", temporary()),
        ("TMP", temporary()),
        ("TEMP", temporary()),
        // A confirmation that stays in a buffer would hide the loss of its write.
        ("PYTHONUNBUFFERED", "1".into()),
        ("PYTHONDONTWRITEBYTECODE", "1".into()),
        ("JAVA_TOOL_OPTIONS", java),
        ("LSAN_OPTIONS", leak_checker),
        ("NODE_DISABLE_COMPILE_CACHE", "1".into()),
        ("npm_config_logs_dir", exempt("npm")),
        ("npm_config_update_notifier", "false".into()),
        // The `go` command keeps its counters in this directory.
        ("TEST_TELEMETRY_DIR", exempt("go-telemetry")),
    ]
}

/// Returns the user's cache directories, and the files in which Cargo notes the use of its own cache.
pub(super) fn caches() -> Vec<PathBuf> {
    let named = |variable: &str| env::var_os(variable).map(PathBuf::from);
    let named = |variable: &str| named(variable).filter(|path| path.is_absolute());
    let in_home = |name: &str| Some(env::home_dir()?.join(name));

    let mut caches = Vec::from_iter(named("XDG_CACHE_HOME").or_else(|| in_home(".cache")));
    caches.extend(named("GOCACHE"));
    if let Some(cargo) = named("CARGO_HOME").or_else(|| in_home(".cargo")) {
        caches.extend([".global-cache", ".global-cache-journal"].map(|name| cargo.join(name)));
        caches.extend([".package-cache", ".package-cache-mutate"].map(|name| cargo.join(name)));
    }
    caches
}
