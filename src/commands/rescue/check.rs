//! `check`: verifies the checksums and invariants of a store.

use std::cell::RefCell;
use std::path::Path;

use crate::cli::output::{GREEN, RED, YELLOW};
use crate::cli::terminal_table::{print_wrapped, unclosed_notice};
use crate::cli::{
    ByteString, CliResult, Output, ProgressBar, Status, TextTable, counted, fields, finding,
    plural, size,
};
use crate::commands::args::Args;
use crate::inspect::Code;
use crate::inspect::check::{CheckOptions, CheckReport, check as inspect};
use crate::inspect::coverage::{self, coverage};
use crate::inspect::unclosed::WalEnd;
use crate::runtime::limits::processors;
use crate::session::{Session, Store, foreign};
use crate::shell_command::ShellCommand;
use crate::vfs::os::OsVfs;

/// The maximum number of SSTables read in parallel. The number of processors limits it further.
const THREADS_MAX: usize = 2;

pub(crate) fn check(
    args: &Args,
    with_coverage: bool,
    session: &Session,
    out: &mut Output,
) -> CliResult {
    if let Store::Foreign(files) = session.store() {
        let survey = foreign::survey(&files.open(out)?.store, out)?;
        for found in &survey.findings {
            finding::print(out, found)?;
        }
        let has_unread_wal = survey.findings.iter().any(|it| it.code == Code::WalUnread);
        return end(&survey.report, None, has_unread_wal, out);
    }

    let dir = args.store.dir()?;
    let mut report = check_store(dir, out)?;
    let covered = if with_coverage { Some(report_coverage(dir, &mut report, out)?) } else { None };
    if out.is_terminal()
        && !out.is_json()
        && report.is_sound()
        && let Ok(newest) = WalEnd::of_store(dir)
        && let Some(notice) = unclosed_notice(&newest)
    {
        print_wrapped(out, YELLOW, &notice)?;
    }
    let status = end(&report, covered, /* has_unread_log */ false, out)?;
    if report.corrupt > 0 && !out.is_json() {
        out.hint(format_args!(
            "to see what is lost, without writing anything: {} repair",
            ShellCommand::beach(dir)
        ));
    }
    Ok(status)
}

/// Reports how many bytes of each file are fields, padding, preallocated, torn or unexplained.
fn report_coverage(
    dir: &Path,
    report: &mut CheckReport,
    out: &mut Output,
) -> CliResult<coverage::Bytes> {
    let mut table =
        TextTable::new("file\tbytes\tfield\tpadding\tallocated\ttorn\tother\tunexplained");
    let sum = coverage(&OsVfs, dir, &mut |file, findings| -> CliResult<()> {
        let path = ByteString::of(&file.path);
        let size = file.bytes.total();
        let bytes = &file.bytes;
        out.report(fields!("coverage", path, kind: file.kind, size, ..bytes))?;
        table.row(row(&file.path.file_name().unwrap_or_default().to_string_lossy(), &file.bytes));
        report.corrupt += findings.len() as u64;
        for found in &findings {
            finding::print(out, found)?;
        }
        Ok(())
    })?;
    table.row(row("all", &sum));
    out.table(&table)?;
    Ok(sum)
}

fn row(name: &str, bytes: &coverage::Bytes) -> String {
    let coverage::Bytes { field, padding, preallocated, torn, other, unexplained } = bytes;
    let total = bytes.total();
    format!("{name}\t{total}\t{field}\t{padding}\t{preallocated}\t{torn}\t{other}\t{unexplained}")
}

fn check_store(dir: &Path, out: &mut Output) -> CliResult<CheckReport> {
    with_progress(out.bytes_bar("check", None), |options| {
        inspect(&OsVfs, dir, options, &mut |found| finding::print(out, &found))
    })
}

/// Runs a check with a suitable number of threads and a progress bar.
pub(super) fn with_progress<T>(bar: ProgressBar, check: impl FnOnce(&CheckOptions<'_>) -> T) -> T {
    let bar = RefCell::new(bar);
    let progress = |done, total| bar.borrow_mut().reach(done, Some(total));
    let threads = processors().min(THREADS_MAX);
    check(&CheckOptions { threads, progress: Some(&progress), ..CheckOptions::default() })
}

/// Prints the last line and returns the exit status.
fn end(
    report: &CheckReport,
    covered: Option<coverage::Bytes>,
    has_unread_wal: bool,
    out: &mut Output,
) -> CliResult {
    let mut status = if report.corrupt > 0 { Status::Corruption } else { Status::Done };
    if has_unread_wal {
        status = status.combine(Status::Losses);
    }
    for error in &report.failed {
        out.error(error);
        status = status.combine(Status::of(error));
    }

    let color = if report.is_sound() && !has_unread_wal { GREEN } else { RED };
    out.colored_line(color, &line(report, has_unread_wal), "")?;
    // If some files could not be read, the output is incomplete and has no summary.
    if report.failed.is_empty() {
        let covered = covered.map(|bytes| fields!(size: bytes.total(), ..bytes));
        out.summary(fields!(..report, ..covered))?;
    }
    Ok(status)
}

fn line(report: &CheckReport, has_unread_wal: bool) -> String {
    let read = format!(
        "{}, {}, {}",
        counted(report.files, "file"),
        size(report.bytes),
        counted(report.entries, "entry"),
    );
    let mut line = match report.corrupt {
        0 if report.failed.is_empty() && !has_unread_wal => format!("no corruption: {read}"),
        0 => format!("no corruption in what could be read: {read}"),
        count => format!("corruption: {} in {read}", plural(count, "finding")),
    };
    if report.notices > 0 {
        line += &format!("; {}", plural(report.notices, "notice"));
    }
    if !report.failed.is_empty() {
        line += &format!("; {} could not be read", plural(report.failed.len() as u64, "file"));
    }
    line
}
