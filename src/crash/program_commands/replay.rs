//! `beach-crash replay` for the saved test of a program, and the command that a failure prints for it.

use std::path::Path;

use crate::cli::{CliResult, CommandError, Output, args};
use crate::crash::args::CrashArgs;
use crate::crash::tester::kept_states::KeptState;
use crate::crash::tester::saved_test::{Origin, Replayed, SavedTest};
use crate::shell_command::{ShellCommand, quote};

/// The words that end an error, and introduce the command of [`replay_command`].
pub(super) const TO_REPEAT: &str = "to repeat the test, run:";

/// Repeats the test that is saved in `file`, and prints its result as the test itself does.
pub(in crate::crash) fn replay(test: &SavedTest, file: &Path, out: &mut Output) -> CliResult {
    let invalid = || CommandError::Usage(format!("{} holds no test of a program", file.display()));
    // The results of the replay are kept beside the file, so the test needs its real path.
    let file = if cfg!(windows) { std::path::absolute(file) } else { file.canonicalize() }
        .map_err(CommandError::file("find", file))?;
    let current_dir =
        std::env::current_dir().map_err(CommandError::trying("find the current directory"))?;
    let start_dir = test.find_start_dir(&file, &current_dir);
    let parsed = args::parse::<CrashArgs>(test.words_for(&start_dir)).map_err(|_| invalid())?;

    if start_dir != current_dir {
        out.hint(format_args!("the replay uses the scripts in {}", start_dir.display()));
    }
    if let Some(names) = test.unset_variables() {
        out.hint(format_args!("these variables of the original test are not set: {names}"));
    }
    let origin = Origin::Replayed(Replayed { test, file: &file, start_dir: &start_dir });
    super::test(&parsed.args.verb, origin, out).ok_or_else(invalid)?
}

/// Returns the command that repeats a saved test from any directory.
pub(super) fn replay_command(file: &Path) -> String {
    // A name without a directory was found on the PATH, and will be found there again.
    let typed = std::env::args_os().next().unwrap_or_default();
    let has_directory = Path::new(&typed).parent().is_some_and(|dir| !dir.as_os_str().is_empty());
    let program = match std::path::absolute(&typed) {
        Ok(path) if has_directory => quote(path),
        _ => "beach-crash".to_owned(),
    };
    ShellCommand::new(&program).words("replay").path(file).to_string()
}

/// Names a kept state and the files beside it, as in `d.failed/1, and the check's output in d.failed/1.output`.
pub(super) fn where_kept(state: &KeptState) -> String {
    let mut parts = vec![state.path.display().to_string()];
    if let Some(output) = &state.output {
        parts.push(format!("the check's output in {}", output.display()));
    }
    if let Some(log) = &state.server_log {
        parts.push(format!("the server's log in {}", log.display()));
    }
    parts.join(", and ")
}
