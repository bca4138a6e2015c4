//! Explains the bytes of SSTables: `--layout`, `--hex`, `--block`, `at`.

use std::path::{Path, PathBuf};

use crate::cli::{ByteString, CliResult, CommandError, Status, fields, finding};
use crate::dump::Dump;
use crate::dump::finding_text::{affected_keys, verdict};
use crate::dump::hex_dump::HexLayout;
use crate::dump::table_files::TableFile;
use crate::inspect::FileWindow;
use crate::inspect::region::{Purpose, Region};
use crate::inspect::table::{self, BytePlace, PartBytes, PartName};

/// Lists every field of every SSTable. With `hex`, the list shows the bytes as they are stored.
pub(super) fn layout(mut dump: Dump<'_>, paths: &[PathBuf], hex: Option<HexLayout>) -> CliResult {
    let mut regions = 0;
    let mut unexplained = 0;
    dump.tables(paths, |dump, table| {
        let file = table.native(if hex.is_some() { "--hex" } else { "--layout" })?;
        let mut part = String::new();
        let mut is_intact = true;
        header(dump, file.path(), file.size()?)?;
        let mut window = FileWindow::growing(file, file.size()?);
        table::layout(file, /* unpack */ hex.is_none(), &mut |region| {
            if !region.is_packed {
                regions += 1;
                if region.purpose == Purpose::Unexplained {
                    unexplained += region.size;
                    is_intact = false;
                    dump.add_status(Status::Corruption);
                }
            }

            if dump.out.is_json() {
                return dump.out.report(fields!("region", packed: region.is_packed, ..region));
            }
            if part != region.part {
                part.clone_from(&region.part);
                dump.out.line(&part)?;
            }
            match hex {
                Some(hex) => hex.print_from_file(&mut window, &region, dump.out),
                None => dump.out.line(region_line(&region)),
            }
        })?;

        let totals = table::read_table(
            file,
            /* with_entries */ false,
            &mut |item| dump.finding(item.finding()),
        )?;
        dump.report_corrupt_file(file.path(), totals.corrupt);
        Ok(is_intact && totals.corrupt == 0)
    })?;
    dump.end(fields!(regions, unexplained_bytes: unexplained))
}

fn header(dump: &mut Dump<'_>, path: &Path, size: u64) -> CliResult<()> {
    dump.out.report(fields!("header", path: ByteString::of(path), kind: "table", size))?;
    dump.out.line(format!("{}: table, {size} bytes", path.display()))
}

fn region_line(region: &Region) -> String {
    let Region { offset, size, name, value, is_packed, .. } = region;
    // Mark offsets in decompressed content with `+`, because they are not file offsets.
    let (indent, mark) = if *is_packed { ("      ", "+") } else { ("  ", "") };
    let mut line = format!("{indent}{mark}{offset:#010x} {size:>8} {name}");
    if !value.is_empty() {
        line += &format!(": {value}");
    }
    line
}

/// Runs `--block`: shows the named part, such as a data block or the footer, of each SSTable.
pub(super) fn block(
    mut dump: Dump<'_>,
    paths: &[PathBuf],
    name: PartName,
    hex: Option<HexLayout>,
) -> CliResult {
    let mut missing = 0;
    dump.tables(paths, |dump, table| {
        let file = table.native("--block")?;
        let Some(part) = table::part(file, name)? else {
            missing += 1;
            dump.out.error(format!("no {name} found in {}", file.path().display()));
            return Ok(true);
        };
        if dump.out.is_json() {
            report_part(dump, &part)?;
        } else {
            dump.out.sentence("", &format!("{}: {}", file.path().display(), heading(&part)))?;
            text_part(dump, &part, hex)?;
        }
        Ok(part.finding.is_none())
    })?;

    if missing > 0 {
        dump.add_status(Status::Negative);
    }
    dump.end(fields!(missing))
}

fn heading(part: &PartBytes) -> String {
    let verdict = part.finding.as_ref().map_or("checksum ok".to_owned(), verdict);
    format!("{} at {:#x}, {} bytes, {verdict}", part.name, part.handle.offset, part.bytes.len())
}

fn report_part(dump: &mut Dump<'_>, part: &PartBytes) -> CliResult<()> {
    dump.out.report(fields!(
        "part",
        name: part.name.to_string(),
        offset: part.handle.offset,
        size: part.bytes.len(),
        checksum: if part.finding.is_some() { "bad" } else { "ok" },
    ))?;
    dump.finding(part.finding.as_ref())?;
    let packed = part.content.iter().flat_map(|(_, regions)| regions);
    for region in part.regions.iter().chain(packed) {
        let hex = hex::encode(part.bytes_of(region));
        dump.out.report(fields!("region", ..region, packed: region.is_packed, hex))?;
    }
    Ok(())
}

fn text_part(dump: &mut Dump<'_>, part: &PartBytes, hex: Option<HexLayout>) -> CliResult<()> {
    if let Some((offset, bit)) = part.flipped {
        let note = "the fields are shown with the bit corrected, the bytes as stored";
        dump.out
            .sentence("  ", &format!("bit {bit} of the byte at {offset:#x} is flipped: {note}"))?;
    }
    for region in &part.regions {
        region_text(dump, part, region, hex)?;
    }
    let Some((content, regions)) = &part.content else { return Ok(()) };
    dump.out.line(format!("  unpacked, {} bytes:", content.len()))?;
    for region in regions {
        region_text(dump, part, region, hex)?;
    }
    Ok(())
}

fn region_text(
    dump: &mut Dump<'_>,
    part: &PartBytes,
    region: &Region,
    hex: Option<HexLayout>,
) -> CliResult<()> {
    match hex {
        Some(hex) => hex.print(region, part.bytes_of(region), dump.out),
        None => dump.out.line(region_line(region)),
    }
}

/// Runs `beach-sstDump at`: shows the part and field that the byte at `offset` belongs to.
pub(super) fn at(dump: &mut Dump<'_>, path: &Path, offset: u64) -> CliResult {
    let table = TableFile::open(path)?;
    let file = table.native("`at`")?;
    let Some(place) = table::at(file, offset)? else {
        let size = file.size()?;
        let text = format!(
            "offset {offset:#x} is past the end of {}, which has only {size} bytes",
            path.display()
        );
        return Err(CommandError::Usage(text));
    };
    if dump.out.is_json() {
        report_byte(dump, &place)?;
        dump.finding(place.finding.as_ref())?;
        dump.out.summary(())?;
    } else {
        place_text(dump, path, &place)?;
    }
    Ok(place.finding.as_ref().map_or(Status::Done, finding::status))
}

fn report_byte<'p>(dump: &mut Dump<'_>, place: &'p BytePlace) -> CliResult<()> {
    let Region { offset, size, purpose, part, name, value, .. } = &place.region;
    let packed = place.packed.as_ref().map(|(lz4, content)| {
        let field = |Region { offset, size, name, value, .. }: &'p Region| {
            fields!(offset, size, name, value)
        };
        fields!(
            lz4,
            content_offset: content.start,
            content_size: content.end - content.start,
            fields: place.fields.iter().map(field).collect::<Vec<_>>(),
        )
    });
    let entry =
        place.entry.as_ref().map(|(entry, key)| fields!(entry, key, ..trailer: key.trailer));

    dump.out.report(fields!(
        "byte",
        offset: place.offset,
        byte: place.byte,
        part,
        name,
        value,
        purpose,
        field_offset: offset,
        field_size: size,
        ..packed,
        ..entry,
    ))
}

fn place_text(dump: &mut Dump<'_>, path: &Path, place: &BytePlace) -> CliResult<()> {
    let BytePlace { offset, byte, region, .. } = place;
    dump.out.line(format!("{}@{offset:#x}: {byte:#04x}", path.display()))?;
    dump.out.line(format!("  part   {}", region.part))?;
    let within = match region.size {
        1 => String::new(),
        size => format!(", byte {} of {size} from {:#x}", offset - region.offset, region.offset),
    };
    dump.out.line(format!("  field  {}{within}", region.name))?;
    if !region.value.is_empty() {
        dump.out.line(format!("  value  {}", region.value))?;
    }

    if let Some((what, content)) = &place.packed {
        let start = content.start;
        let size = content.end - content.start;
        dump.out.line(format!("  lz4    {what}, for {size} bytes of content from +{start:#x}"))?;
    }
    for field in &place.fields {
        dump.out.line(region_line(field))?;
    }
    if let Some((entry, key)) = &place.entry {
        let key = dump.key(key);
        dump.out.line(format!("  entry  {entry}, {key}"))?;
    }
    if let Some(found) = &place.finding {
        let keys = affected_keys(dump, found);
        dump.out.line(format!("  {}{keys}", verdict(found)))?;
    }
    Ok(())
}
