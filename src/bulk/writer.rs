//! Writes a dump in one of the three formats.

use std::io::{self, Write};

use super::{DUMP_VERSION, INCOMPLETE, Record, RecordSum, Total, csv, ndjson, tsv};
use crate::bulk::args::Format;
use crate::cli::fields;
use crate::text::charset::BOM;

/// Adapts a dump to a spreadsheet or a terminal. Every style loads to the same records.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct DumpStyle {
    /// Whether the dump starts with a byte order mark.
    pub has_bom: bool,
    /// Whether to escape the cells that a spreadsheet would run as formulas.
    pub escapes_formulas: bool,
    /// Whether to escape keyspace names and, in CSV, to use Base64 for text that contains control
    /// characters.
    pub is_for_terminal: bool,
}

/// A dump that is being written.
pub(crate) struct DumpWriter {
    format: Format,
    style: DumpStyle,
    checksum: RecordSum,
    /// The buffer in which each line is assembled.
    line: Vec<u8>,
}

impl DumpWriter {
    /// Writes the header.
    pub(crate) fn start(
        format: Format,
        style: DumpStyle,
        out: &mut dyn Write,
    ) -> io::Result<DumpWriter> {
        if style.has_bom {
            out.write_all(BOM.as_bytes())?;
        }
        let mut line = Vec::new();
        match format {
            Format::Ndjson => {
                ndjson::write(out, &mut line, fields!("dump", version: DUMP_VERSION))?
            }
            Format::Tsv => writeln!(out, "#beach-dump version={DUMP_VERSION}")?,
            Format::Csv => csv::write_header(out, style)?,
        }
        Ok(DumpWriter { format, style, checksum: RecordSum::default(), line })
    }

    /// Writes one record.
    pub(crate) fn record(&mut self, record: &Record, out: &mut dyn Write) -> io::Result<()> {
        self.checksum.add(record);
        match self.format {
            Format::Ndjson => ndjson::write_record(out, &mut self.line, record),
            Format::Tsv => tsv::write_record(out, &mut self.line, record, self.style),
            Format::Csv => csv::write_record(out, &mut self.line, record, self.style),
        }
    }

    /// Ends a dump that has failed. The other formats show that by their missing end line.
    pub(crate) fn abandon(&self, out: &mut dyn Write) -> io::Result<()> {
        if self.format == Format::Csv {
            csv::write_incomplete(out, self.style)?;
        }
        Ok(())
    }

    /// Writes the end line, if the format has one.
    pub(crate) fn finish(
        &self,
        is_complete: bool,
        stale: Option<bool>,
        out: &mut dyn Write,
    ) -> io::Result<Total> {
        let total = self.checksum.total();
        let records = total.records;
        let crc32 = format!("{:08x}", total.crc32);
        match self.format {
            Format::Ndjson => {
                let summary = fields!("summary", records, crc32, stale, complete: is_complete);
                ndjson::write(out, &mut Vec::new(), summary)?;
            }
            Format::Tsv if is_complete => writeln!(out, "#end records={records} crc32={crc32}")?,
            Format::Tsv => writeln!(out, "#end records={records} crc32={crc32} {INCOMPLETE}")?,
            Format::Csv if is_complete => {}
            Format::Csv => csv::write_incomplete(out, self.style)?,
        }
        Ok(total)
    }
}
