//! `dump`: exports a store as NDJSON, TSV or CSV.

use super::pairs::PairSource;
use super::range;
use super::store_kind::StoreKind;
use crate::Keyspace;
use crate::cli::args::DumpArgs;
use crate::cli::bulk::{DumpStyle, DumpWriter, Format, Record};
use crate::cli::{Args, CliResult, CommandError, Output, ProgressBar, plural};
use crate::inspect::versions::KeyRange;

/// The progress bar moves after this many records.
const PROGRESS_STEP: u64 = 1000;

/// Writes the whole store, a keyspace or a range of keys as text.
pub(super) fn dump(
    args: &Args,
    options: &DumpArgs,
    kind: &StoreKind,
    out: &mut Output,
) -> CliResult {
    let (format, has_bom) = (options.format, options.bom);
    if args.common.json && format != Format::Ndjson {
        return Err(CommandError::Usage("--json works only with --format ndjson".to_owned()));
    }
    let style = DumpStyle { is_for_spreadsheet: has_bom, is_for_terminal: out.is_terminal() };
    let range = range::of(args, &options.range, options.prefix.as_ref())?;
    let mut source = PairSource::open(args, kind, out)?;
    let keyspaces = match args.store.keyspace {
        // With `--in`, omit the keyspace name, so that the records can be loaded into any keyspace.
        Some(_) => vec![(None, source.selected_keyspace(args)?)],
        None if range != KeyRange::default() => {
            if source.keyspaces()?.iter().any(|(_, it)| *it != Keyspace::DEFAULT) {
                out.hint("this dump has only keys of the default keyspace; --in selects another");
            }
            vec![(None, Keyspace::DEFAULT)]
        }
        None => (source.keyspaces()?.into_iter())
            .map(|(name, it)| (Some(name).filter(|_| it != Keyspace::DEFAULT), it))
            .collect(),
    };
    let mut exporter = Exporter::start(format, style, out)?;
    for (name, keyspace) in keyspaces {
        warn_if_unknown(args, keyspace, out);
        let mut record = Record { keyspace: name, ..Record::default() };
        source.for_each((keyspace, range.clone()), false, out, |key, value, attributes, out| {
            key.clone_into(&mut record.key);
            value.clone_into(&mut record.value);
            record.attributes = attributes;
            exporter.write(&record, out).map(|()| true)
        })?;
    }
    // The dump of a corrupt foreign store also gets a valid end line, so that it can be loaded.
    exporter.finish(out)?;
    source.end(out)
}

/// Warns if the keyspace of `--in` does not exist. A misspelt name gives a valid but empty dump, so
/// the warning is printed even with `-q`.
fn warn_if_unknown(args: &Args, keyspace: Keyspace, out: &mut Output) {
    if let Some(name) = args.store.keyspace.as_ref().filter(|_| keyspace == Keyspace::NONEXISTENT) {
        out.warn(format_args!("the dump is empty, because the store has no keyspace {name}"));
    }
}

/// A dump that is being written to standard output.
struct Exporter {
    writer: DumpWriter,
    progress: ProgressBar,
    count: u64,
}

impl Exporter {
    fn start(format: Format, style: DumpStyle, out: &mut Output) -> CliResult<Exporter> {
        let progress = out.count_bar("dump", None);
        let writer = DumpWriter::start(format, style, out).map_err(CommandError::output)?;
        Ok(Exporter { writer, progress, count: 0 })
    }

    fn write(&mut self, record: &Record, out: &mut Output) -> CliResult<()> {
        self.count += 1;
        if self.count.is_multiple_of(PROGRESS_STEP) {
            self.progress.set(self.count);
        }
        self.writer.record(record, out).map_err(CommandError::output)
    }

    fn finish(self, out: &mut Output) -> CliResult<()> {
        let total = self.writer.finish(out).map_err(CommandError::output)?;
        out.flush_stdout()?;
        drop(self.progress);
        if let count @ 1.. = self.writer.formulas() {
            out.warn(format_args!(
                "a spreadsheet would run {} of this dump as a formula; add --bom for a dump that is safe to open there",
                plural(count, "cell")
            ));
        }
        out.hint(total);
        Ok(())
    }
}
