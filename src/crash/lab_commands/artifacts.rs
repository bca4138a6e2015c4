//! `beach-crash replay`, `minimize` and `list`: recorded failures.
#![allow(clippy::disallowed_methods, reason = "artifacts are a user's files, not part of a store")]

use std::fmt::Display;
use std::fs;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use xxhash_rust::xxh3::xxh3_64;

use crate::cli::{ByteString, CliResult, CommandError, Output, Status, TextTable, fields, plural};
use crate::crash::args::ArtifactArgs;
use crate::crash::tester::{KEPT_STATES_INDEX, saved_test};
use crate::lab::campaigns::artifact::Artifact;
use crate::lab::campaigns::minimize;
use crate::lab::model::oracle::Violation;
use crate::lab::{self, EarlyEnd};
use crate::runtime::threads::ThreadRuntime;
use crate::shell_command::ShellCommand;

/// The prefix of artifact file names.
const PREFIX: &str = "beach-crash-";

/// The file name of the artifact that `run` and `bank` write into the test directory.
const KILL_ARTIFACT: &str = "artifact.json";

/// Writes an artifact to a new file in a directory, and returns its path.
pub(super) fn write(dir: &Path, artifact: &Artifact) -> CliResult<PathBuf> {
    let json = artifact.to_json();
    let text = format!("{json:#}\n");
    // The name is derived from the content: the same failure gives the same file.
    let name =
        format!("{PREFIX}{}-{:08x}.json", artifact.cause.name(), xxh3_64(text.as_bytes()) as u32);
    let path = dir.join(name);
    fs::create_dir_all(dir)
        .and_then(|()| fs::write(&path, text))
        .map_err(CommandError::file("write", &path))?;
    Ok(path)
}

fn read(path: &Path) -> CliResult<Value> {
    let results =
        [path, parent_dir(path)].into_iter().find(|it| it.join(KEPT_STATES_INDEX).exists());
    if let Some(results) = results
        && path.is_dir()
    {
        let list = ShellCommand::new("beach-crash list").path(results);
        let why = format!("it holds kept data; to find the file of its test, run: {list}");
        return Err(invalid_artifact(path, why));
    }
    if !path.exists() && parent_dir(path).extension().is_some_and(|it| it == "failed") {
        return Err(CommandError::Usage(format!(
            "{} does not exist; each test replaces the results of the previous test in its directory, so repeat the original command",
            path.display()
        )));
    }

    let text = fs::read_to_string(path).map_err(CommandError::file("read", path))?;
    serde_json::from_str(&text).map_err(|error| invalid_artifact(path, error))
}

fn invalid_artifact(path: &Path, why: impl Display) -> CommandError {
    CommandError::Usage(format!("{} is not an artifact: {why}", path.display()))
}

fn parse(path: &Path) -> CliResult<Artifact> {
    Artifact::from_json(&read(path)?).map_err(|why| invalid_artifact(path, why))
}

/// Reproduces a failure. The exit status is 7 if it still fails.
pub(crate) fn replay(args: &ArtifactArgs, out: &mut Output) -> CliResult {
    let json = read(&args.artifact)?;
    if json["kind"] == saved_test::KIND {
        let test =
            serde_json::from_value(json).map_err(|why| invalid_artifact(&args.artifact, why))?;
        return crate::crash::program_commands::replay::replay(&test, &args.artifact, out);
    }
    if is_kill_artifact(&json) {
        return replay_kills(&json, parent_dir(&args.artifact), out);
    }

    let artifact = parse(&args.artifact)?;
    let broken = artifact.replay().err();
    let kind = artifact.cause.name();
    let steps = artifact.setup.steps.len();
    out.line(format_args!("{kind}, {}: {}", plural(steps as u64, "step"), artifact.cause))?;
    match &broken {
        Some(broken) => {
            out.line(format_args!("expected {}", broken.expected))?;
            out.line(format_args!("found    {}", broken.found))?;
        }
        None => out.line("it no longer fails")?,
    }
    report(kind, &artifact.cause.to_string(), steps, broken, out)
}

/// Reports the result of a replay as NDJSON, and returns its status.
fn report(
    kind: &str,
    cause: &str,
    steps: usize,
    broken: Option<Violation>,
    out: &mut Output,
) -> CliResult {
    let violations = u64::from(broken.is_some());
    out.report(fields!("replay", kind, cause, steps, ..broken))?;
    out.end(if violations > 0 { Status::Violated } else { Status::Done }, fields!(violations))
}

/// Rechecks the directory that a failed kill test left.
fn replay_kills(json: &Value, dir: &Path, out: &mut Output) -> CliResult {
    let verified = lab::verify_kept(json, dir, &ThreadRuntime::default());
    let broken = violation(verified, "check the store")?.map(|(_, broken)| broken);
    let kind = json["kind"].as_str().unwrap_or_default();
    let cause = format!("seed {}, cycle {}", json["seed"], json["cycle"]);
    let verdict =
        broken.as_ref().map_or("the store holds what it should".into(), Violation::to_string);
    out.line(format_args!("{kind}, {cause}: {verdict}"))?;
    report(kind, &cause, 0, broken, out)
}

/// Returns the violation and its cycle, if there is one. Any other failure becomes an error, with
/// `what` as the attempted action.
pub(super) fn violation(
    ended: Result<(), EarlyEnd>,
    what: &str,
) -> CliResult<Option<(u64, Violation)>> {
    match ended {
        Ok(()) => Ok(None),
        Err(EarlyEnd::Violation(cycle, broken)) => Ok(Some((cycle, broken))),
        Err(EarlyEnd::Engine(error)) => Err(error.into()),
        Err(EarlyEnd::Process(error)) => Err(CommandError::trying(what)(error)),
    }
}

/// Returns a file's parent directory. For an artifact of `run` or `bank`, this is the test
/// directory.
fn parent_dir(path: &Path) -> &Path {
    path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

fn is_kill_artifact(json: &Value) -> bool {
    matches!(json["kind"].as_str(), Some("run" | "bank"))
}

/// Shrinks a failure and prints a test for it.
pub(crate) fn minimize(args: &ArtifactArgs, out: &mut Output) -> CliResult {
    let json = read(&args.artifact)?;
    if is_kill_artifact(&json) || json["kind"] == saved_test::KIND {
        return Err(CommandError::Usage(
            "cannot minimize a run with real processes, because it is not reproducible; beach-crash replay \
             repeats it, or rechecks the store that it left"
                .to_owned(),
        ));
    }

    let artifact = parse(&args.artifact)?;
    let Some(small) = minimize::minimize(&artifact) else {
        out.error("the artifact no longer fails, so there is nothing to shrink");
        return Ok(Status::Negative);
    };
    let path = write(parent_dir(&args.artifact), &small.artifact)?;

    let steps_before = artifact.setup.steps.len();
    let steps = small.artifact.setup.steps.len();
    let tried = small.tried;
    let test = small.artifact.regression_test();
    out.line(format_args!(
        "// {steps_before} steps reduced to {steps}, after {tried} histories; in {}",
        path.display()
    ))?;
    for step in &small.artifact.setup.steps {
        out.line(format_args!("//   {}", json!(step)))?;
    }
    out.line(&test)?;

    let path = ByteString::of(&path);
    let cause = small.artifact.cause.to_string();
    out.report(fields!("minimized", path, steps_before, steps, tried, cause, test))?;
    out.end(Status::Done, fields!(steps))
}

/// Prints a summary of each artifact.
pub(crate) fn list(paths: &[PathBuf], out: &mut Output) -> CliResult {
    let mut table = TextTable::new("artifact\tkind\tsteps\twhat\texpected\tfound");
    let mut artifacts = 0;
    for path in files(paths)? {
        let value = read(&path)?;
        let steps = value["setup"]["steps"].as_array().map_or(0, Vec::len);
        let what = match Artifact::from_json(&value) {
            Ok(artifact) => artifact.cause.to_string(),
            Err(_) if value["kind"] == saved_test::KIND => {
                format!("a test in {}", value["dir"].as_str().unwrap_or_default())
            }
            Err(_) => format!("seed {}, cycle {}", value["seed"], value["cycle"]),
        };
        let [kind, expected, found] =
            ["kind", "expected", "found"].map(|name| value[name].as_str().unwrap_or_default());
        table.row(format_args!("{}\t{kind}\t{steps}\t{what}\t{expected}\t{found}", path.display()));
        let path = ByteString::of(&path);
        out.report(fields!("artifact", path, kind, steps, what, expected, found))?;
        artifacts += 1;
    }

    if artifacts > 0 {
        out.table(&table)?;
    }
    out.end(if artifacts == 0 { Status::Negative } else { Status::Done }, fields!(artifacts))
}

/// Expands each directory in `paths` to the artifacts in it. Other paths are kept as they are.
fn files(paths: &[PathBuf]) -> CliResult<Vec<PathBuf>> {
    let is_ours =
        |name: &str| name == KILL_ARTIFACT || (name.starts_with(PREFIX) && name.ends_with(".json"));
    let mut files = Vec::new();
    for path in paths {
        if !path.is_dir() {
            files.push(path.clone());
            continue;
        }
        let entries = fs::read_dir(path).and_then(|entries| entries.collect::<Result<Vec<_>, _>>());
        let names = entries.map_err(CommandError::file("list", path))?;
        let mut names: Vec<_> = names.iter().map(fs::DirEntry::file_name).collect();
        names.retain(|name| name.to_str().is_some_and(is_ours));
        names.sort();
        files.extend(names.iter().map(|name| path.join(name)));
    }
    Ok(files)
}
