//! Rules that every job must follow, regardless of the picker that chose it.

use super::super::slice::{BOTTOM, KeySpan};
use crate::engine::compaction::{Action, Job, TreeShape};
use crate::format::table::TableMeta;
use crate::types::{FileNumber, Level};

/// Describes the first rule that the job violates in this tree, if any.
pub(super) fn violation(shape: &TreeShape<'_>, job: &Job) -> Option<String> {
    let output = usize::from(job.output.0);
    if job.inputs.is_empty() {
        return Some("it has no inputs".to_owned());
    }
    if let Some(problem) = check_inputs(shape, job) {
        return Some(problem);
    }
    if job.action == Action::Drop {
        return None;
    }
    if job.inputs.iter().any(|(level, _)| level.0 > job.output.0) {
        return Some("an input is deeper than the output".to_owned());
    }
    if let Some(problem) = check_older_data(shape, job, output) {
        return Some(problem);
    }

    if output == 0 {
        return check_adjacent(shape, job);
    }
    match job.action {
        Action::Merge => check_output_span(shape, job, output),
        _ => check_move(shape, job),
    }
}

fn is_input(job: &Job, level: usize, table: &TableMeta) -> bool {
    job.inputs.contains(&(Level(level as u8), table.number))
}

/// Checks that an entry moves through or into a level only if no older data remains there in its
/// key span.
fn check_older_data(shape: &TreeShape<'_>, job: &Job, output: usize) -> Option<String> {
    for level in 0..output {
        for (at, table) in shape.levels[level].iter().enumerate() {
            if !is_input(job, level, table) {
                continue;
            }
            let span = KeySpan::of(table);
            let stays_in_span = |level: usize, older: &TableMeta| {
                !is_input(job, level, older) && KeySpan::of(older).overlaps(&span)
            };

            if level == 0 {
                for older in &shape.levels[0][at + 1..] {
                    if stays_in_span(0, older) {
                        return Some(format!("{} leaves {} behind", table.number, older.number));
                    }
                }
            }
            for (deeper, tables) in shape.levels[..=output].iter().enumerate().skip(level + 1) {
                for older in tables {
                    if stays_in_span(deeper, older) {
                        return Some(format!("{} jumps over {}", table.number, older.number));
                    }
                }
            }
        }
    }
    None
}

/// Checks that all inputs exist and are listed once each, in order.
fn check_inputs(shape: &TreeShape<'_>, job: &Job) -> Option<String> {
    let place = |(level, number): &(Level, FileNumber)| {
        let tables = &shape.levels[usize::from(level.0)];
        tables.iter().position(|table| table.number == *number).map(|at| (level.0, at))
    };
    let places: Vec<_> = job.inputs.iter().map(place).collect();
    if places.iter().any(Option::is_none) {
        return Some("an input is not in the tree".to_owned());
    }
    if !places.windows(2).all(|two| two[0] < two[1]) {
        return Some("the inputs are not in order".to_owned());
    }
    None
}

/// Checks that a merge within L0 has at least two runs, and that they are adjacent in age.
fn check_adjacent(shape: &TreeShape<'_>, job: &Job) -> Option<String> {
    let taken: Vec<usize> = (0..shape.levels[0].len())
        .filter(|&at| job.inputs.contains(&(Level(0), shape.levels[0][at].number)))
        .collect();
    let neighbours = taken.windows(2).all(|two| two[0] + 1 == two[1]) && taken.len() > 1;
    (!neighbours || job.action != Action::Merge).then(|| "runs are not neighbours".to_owned())
}

/// Checks that no other SSTable of the output level remains within the key span of the inputs,
/// because the output may cover all of that span. The inputs from that level are therefore
/// adjacent.
fn check_output_span(shape: &TreeShape<'_>, job: &Job, output: usize) -> Option<String> {
    let inputs = (0..=output).flat_map(|level| {
        let tables = shape.levels[level].iter().copied();
        tables.filter(move |table| is_input(job, level, table))
    });
    let span = KeySpan::around(inputs)?;
    let mut left = shape.levels[output].iter();
    let left =
        left.find(|table| !is_input(job, output, table) && KeySpan::of(table).overlaps(&span));
    left.map(|table| format!("{} stays amid the output", table.number))
}

/// Checks that moved SSTables go to a deeper level and do not overlap each other.
fn check_move(shape: &TreeShape<'_>, job: &Job) -> Option<String> {
    let find = |&(level, number): &(Level, FileNumber)| {
        let mut tables = shape.levels[usize::from(level.0)].iter();
        tables.find(|table| table.number == number).copied()
    };
    let mut spans: Vec<KeySpan<'_>> = job.inputs.iter().filter_map(find).map(KeySpan::of).collect();
    spans.sort_by_key(|span| span.from);

    let output = usize::from(job.output.0).min(BOTTOM);
    if job.inputs.iter().any(|(level, _)| usize::from(level.0) >= output) {
        return Some("a table moves nowhere".to_owned());
    }
    if !spans.windows(2).all(|two| two[0].to < two[1].from) {
        return Some("moved tables overlap".to_owned());
    }
    None
}
