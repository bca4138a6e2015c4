//! Puts the guard's remarks about the program's surroundings into words, for all four tests.

use crate::cli::{CliResult, CommandError, Output, plural};
use crate::crash::tracer::guard::{GuardLog, Remarks};

/// The most files that a sentence names.
const LISTED_MAX: usize = 10;

/// Prints the remarks as a part of a summary.
pub(super) fn print(remarks: &Remarks, out: &mut Output) -> CliResult<()> {
    for sentence in sentences(remarks) {
        out.sentence("", &sentence)?;
    }
    Ok(())
}

/// Reports the remarks of a test that has ended without a summary. They may explain a missing verdict.
pub(super) fn add_to(error: CommandError, log: &GuardLog, out: &mut Output) -> CommandError {
    let mut sentences = sentences(&log.remarks());
    if let CommandError::Vacuous(message) = error {
        sentences.insert(0, message);
        return CommandError::Vacuous(sentences.join("\n  "));
    }
    for sentence in sentences {
        out.hint(sentence);
    }
    error
}

fn sentences(remarks: &Remarks) -> Vec<String> {
    let mut sentences = Vec::new();
    if let Some(source) = &remarks.refused_move {
        sentences.push(format!(
            "a rename or link of {source} failed with EXDEV, as it does where that file lies on another file system; `mv` then copies, which is not atomic, so create a new file beside its target"
        ));
    }
    if remarks.refused_io_uring {
        let sentence =
            "io_uring_setup failed with ENOSYS, so the program was tested without io_uring";
        sentences.push(sentence.to_owned());
    }
    if let Some(program) = &remarks.unprivileged_program {
        sentences.push(format!(
            "{program} could not gain its privileges, because it was traced; if it needs them, run the whole test with the capability CAP_SYS_PTRACE, which root has outside a container, or use `beach-crash run --no-trace`"
        ));
    }

    let left = &remarks.left_outside;
    if !left.is_empty() {
        let (listed, others) = left.split_at(left.len().min(LISTED_MAX));
        let mut names = listed.join(", ");
        if !others.is_empty() {
            names += &format!(", and {}", plural(others.len() as u64, "more file"));
        }
        sentences.push(format!(
            "the program has left these files outside the test's directory: {names}"
        ));
    }
    sentences
}
