//! `dump`: exports a store as NDJSON, TSV or CSV.

use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use clap::ValueEnum as _;

use crate::bulk::args::Format;
use crate::bulk::{DumpStyle, DumpWriter, Record};
use crate::cli::range::{self, KeyFilter};
use crate::cli::{CliResult, CommandError, Output, ProgressBar, ShutdownGuard, Status, fields};
use crate::commands::args::{Args, DumpArgs};
use crate::commands::atomic_file::{AtomicFile, NewPermissions};
use crate::session::pairs::PairSource;
use crate::session::{Session, Store};
use crate::{Error, Keyspace};

/// The progress bar moves after this many records.
const PROGRESS_STEP: u64 = 1000;

/// A spreadsheet turns a cell such as `007` into a number, and only a comparison shows that.
const EDITING_HINT: &str = "to edit it in a spreadsheet, import all columns as text, and review the result with `beach diff STORE FILE`";

/// Writes the whole store, a keyspace or a range of keys as text.
pub(crate) fn dump(
    args: &Args,
    options: &DumpArgs,
    session: &Session,
    out: &mut Output,
) -> CliResult {
    let path = options.out.as_deref().filter(|path| *path != Path::new("-"));
    let format = options.format.or_else(|| format_of_extension(path?)).unwrap_or_default();
    if args.common.json && format != Format::Ndjson {
        return Err(CommandError::Usage("--json works only with --format ndjson".to_owned()));
    }
    let is_for_terminal = path.is_none() && out.is_terminal();
    let style = DumpStyle {
        has_bom: options.bom,
        escapes_formulas: options.escapes != Some(false),
        is_for_terminal,
    };
    let filter = KeyFilter::new(&args.common, &options.keys)?;
    range::hint_if_empty(&filter.range, out);

    let export = Export { args, path, format, style, filter };
    let store = match session.store() {
        Store::Native(store) => store,
        Store::Foreign(files) => return export.run(files.open(out)?, out),
    };
    match store.pairs(out) {
        // In `dump out.csv`, the argument was meant as the file.
        Err(CommandError::Engine(error @ Error::NoStore { .. })) if !args.store.dir()?.exists() => {
            let what = format!(
                "{error}; `dump DIR` reads the store DIR, and `dump -o FILE` writes a file"
            );
            Err(CommandError::trying("export")(io::Error::other(what)))
        }
        opened => export.run(opened?, out),
    }
}

/// The dump that a command line asks for.
struct Export<'a> {
    args: &'a Args,
    path: Option<&'a Path>,
    format: Format,
    style: DumpStyle,
    filter: KeyFilter,
}

impl Export<'_> {
    fn run(self, mut source: impl PairSource, out: &mut Output) -> CliResult {
        let Export { args, path, format, style, filter } = self;
        let keyspaces = match args.store.keyspace {
            // With `--in`, omit the keyspace name, so that the records can be loaded into any keyspace.
            Some(_) => vec![(None, source.selected_keyspace()?)],
            None => {
                let all = source.all_keyspaces()?.into_iter();
                all.map(|(name, it)| ((it != Keyspace::DEFAULT).then_some(name), it)).collect()
            }
        };

        let destination = Destination::open(path, args.store.dir()?)?;
        let mut exporter = Exporter::start(destination, format, style, out)?;
        match exporter.write_all(source, keyspaces, &filter, out) {
            Ok(status) => {
                exporter.finish(status == Status::Done, out)?;
                if format == Format::Csv {
                    out.hint(EDITING_HINT);
                }
                Ok(status)
            }
            Err(failure) => {
                // The first failure is the one to report, and it may have been a failed write.
                let _ = exporter.destination.write(out, |stream| exporter.writer.abandon(stream));
                Err(failure)
            }
        }
    }
}

fn format_of_extension(path: &Path) -> Option<Format> {
    Format::from_str(path.extension()?.to_str()?, /* ignore_case */ true).ok()
}

/// Where a dump is written.
enum Destination {
    Stdout,
    File {
        file: BufWriter<AtomicFile>,
        path: PathBuf,
        /// Defers a signal until the temporary file has been removed.
        signals: Option<ShutdownGuard>,
    },
}

impl Destination {
    fn open(path: Option<&Path>, store: &Path) -> CliResult<Destination> {
        let Some(path) = path else { return Ok(Destination::Stdout) };
        if cfg!(target_family = "wasm") {
            return Err(CommandError::needs_the_program());
        }
        if is_in_directory(path, store) {
            let path = path.display();
            let what = format!("{path} is in the store's directory; write the dump elsewhere");
            return Err(CommandError::Usage(what));
        }

        // A write to a named pipe can block, and a signal must then end the command at once.
        let signals = (path.is_file() || !path.exists()).then(ShutdownGuard::begin);
        let file = AtomicFile::create(path, NewPermissions::OfStore(store));
        let file = file.map_err(CommandError::file("write", path))?;
        let file = BufWriter::with_capacity(64 << 10, file);
        Ok(Destination::File { file, path: path.to_owned(), signals })
    }

    /// Calls `write` with the stream of the dump.
    fn write<T>(
        &mut self,
        out: &mut Output,
        write: impl FnOnce(&mut dyn Write) -> io::Result<T>,
    ) -> CliResult<T> {
        match self {
            Destination::Stdout => write(out).map_err(CommandError::output),
            Destination::File { file, path, signals } => {
                if let Some(signals) = signals {
                    signals.check()?;
                }
                write(file).map_err(|error| CommandError::file("write", path)(error))
            }
        }
    }
}

/// Whether a file, which need not exist, is directly in `dir`.
pub(crate) fn is_in_directory(file: &Path, dir: &Path) -> bool {
    let resolved = file.canonicalize().or_else(|_| std::path::absolute(file));
    let parent = resolved.ok().and_then(|it| it.parent()?.canonicalize().ok());
    parent.is_some() && parent == dir.canonicalize().ok()
}

/// A dump that is being written.
struct Exporter {
    destination: Destination,
    writer: DumpWriter,
    progress: ProgressBar,
    count: u64,
}

impl Exporter {
    fn start(
        mut destination: Destination,
        format: Format,
        style: DumpStyle,
        out: &mut Output,
    ) -> CliResult<Exporter> {
        let progress = out.count_bar("dump", None);
        let writer = destination.write(out, |stream| DumpWriter::start(format, style, stream))?;
        Ok(Exporter { destination, writer, progress, count: 0 })
    }

    /// Writes the selected records of these keyspaces, each with the name that goes with it.
    fn write_all(
        &mut self,
        mut source: impl PairSource,
        keyspaces: Vec<(Option<String>, Keyspace)>,
        filter: &KeyFilter,
        out: &mut Output,
    ) -> CliResult {
        for (name, keyspace) in keyspaces {
            let mut record = Record { keyspace: name, ..Record::default() };
            let range = filter.range.clone();
            source.visit_pairs(
                keyspace,
                range,
                /* is_reverse */ false,
                out,
                |key, value, attributes, out| {
                    if filter.matches(key) {
                        key.clone_into(&mut record.key);
                        value.clone_into(&mut record.value);
                        record.attributes = attributes;
                        self.write(&record, out)?;
                    }
                    Ok(true)
                },
            )?;
        }
        source.end(out)
    }

    fn write(&mut self, record: &Record, out: &mut Output) -> CliResult<()> {
        self.count += 1;
        if self.count.is_multiple_of(PROGRESS_STEP) {
            self.progress.set(self.count);
        }
        self.destination.write(out, |stream| self.writer.record(record, stream))
    }

    fn finish(mut self, is_complete: bool, out: &mut Output) -> CliResult<()> {
        let stale = out.source.stale;
        let total =
            self.destination.write(out, |stream| self.writer.finish(is_complete, stale, stream))?;
        if let Destination::File { file, path, signals: _signals } = self.destination {
            let file = file.into_inner().map_err(io::IntoInnerError::into_error);
            file.and_then(AtomicFile::commit).map_err(CommandError::file("write", &path))?;
            let crc32 = format!("{:08x}", total.crc32);
            out.report(
                fields!("summary", records: total.records, crc32, stale, complete: is_complete),
            )?;
        }
        out.flush_stdout()?;
        drop(self.progress);
        out.hint(total);
        Ok(())
    }
}
