//! The environment variables that keep the habits of a program's runtime inside the test.

use std::ffi::OsString;
use std::path::Path;

/// Returns the variables for the program. Its temporary files go to `temporary_dir`, and the caches
/// that cannot be turned off go to `cache_dir`. `java_options` is the user's `JAVA_TOOL_OPTIONS`.
pub(super) fn program_variables(
    temporary_dir: &Path,
    cache_dir: &Path,
    java_options: Option<OsString>,
) -> Vec<(&'static str, OsString)> {
    let temporary = || temporary_dir.as_os_str().to_owned();
    let cache = |name: &str| cache_dir.join(name).into_os_string();

    // Java ignores TMPDIR, and keeps statistics in /tmp. The user's options come last, so they win.
    let mut java = OsString::from("-XX:-UsePerfData \"-Djava.io.tmpdir=");
    java.push(temporary_dir);
    java.push("\" ");
    java.push(java_options.unwrap_or_default());

    vec![
        ("TMPDIR", temporary()),
        ("TMP", temporary()),
        ("TEMP", temporary()),
        // A confirmation that stays in a buffer would hide the loss of its write.
        ("PYTHONUNBUFFERED", "1".into()),
        ("PYTHONDONTWRITEBYTECODE", "1".into()),
        ("JAVA_TOOL_OPTIONS", java),
        ("NODE_DISABLE_COMPILE_CACHE", "1".into()),
        // Some versions of Node.js would hand their file operations to io_uring.
        ("UV_USE_IO_URING", "0".into()),
        ("npm_config_logs_dir", cache("npm")),
        ("npm_config_update_notifier", "false".into()),
        ("GOCACHE", cache("go")),
        ("GOTMPDIR", cache_dir.into()),
        // The `go` command keeps its counters in this directory.
        ("TEST_TELEMETRY_DIR", cache("go-telemetry")),
    ]
}
