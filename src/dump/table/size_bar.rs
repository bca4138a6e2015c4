//! Draws the bar that shows how an SSTable's bytes are divided among its parts.

use super::summary::TableSummary;
use crate::cli::output::{BLUE, CYAN, DIM, MAGENTA, PLAIN, Style};
use crate::cli::{CliResult, Output, size};

/// The name, color and symbol of each part. The symbols differ, so that the bar can
/// be read without color.
const PARTS: [(&str, Style, &str); 4] = [
    ("data blocks", BLUE, "█"),
    ("index", CYAN, "▓"),
    ("Bloom filter", MAGENTA, "▒"),
    ("other", DIM, "░"),
];

/// The maximum width of the bar, in terminal columns.
const WIDTH_MAX: usize = 100;

/// Prints the bar and its legend.
pub(super) fn print(out: &mut Output, summary: &TableSummary) -> CliResult<()> {
    // A corrupt SSTable may record parts that are larger than the file.
    let mut left = summary.size;
    let sizes =
        [summary.data_size, summary.index_size, summary.filter_size, u64::MAX].map(|part| {
            let part = part.min(left);
            left -= part;
            part
        });

    let widths = widths(sizes, out.view_width().min(WIDTH_MAX));
    let runs: Vec<String> =
        PARTS.iter().zip(widths).map(|((_, _, symbol), width)| symbol.repeat(width)).collect();
    let bar: Vec<_> =
        PARTS.iter().zip(&runs).map(|((_, color, _), run)| (*color, run.as_str())).collect();
    out.spans(&bar)?;

    for ((name, color, symbol), part) in PARTS.into_iter().zip(sizes) {
        if part == 0 {
            continue;
        }
        let percent = part as f64 * 100.0 / summary.size as f64;
        let text = format!(" {name:<12}{:>11}{percent:>7.1} %", size(part));
        out.spans(&[(color, symbol), (PLAIN, text.as_str())])?;
    }
    Ok(())
}

/// Divides `width` columns in proportion to the sizes. Each nonempty part gets at least one column.
fn widths(sizes: [u64; 4], width: usize) -> [usize; 4] {
    let total = sizes.iter().sum::<u64>().max(1) as f64;
    let mut widths = sizes.map(|size| {
        let share = (size as f64 / total * width as f64).round() as usize;
        share.max(usize::from(size > 0))
    });
    // The widest part absorbs the rounding error.
    let used: usize = widths.iter().sum();
    if used > 0
        && let Some(widest) = widths.iter_mut().max()
    {
        *widest = (*widest + width).saturating_sub(used);
    }
    widths
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bar_fills_its_width_and_shows_every_nonempty_part() {
        assert_eq!(widths([50, 25, 0, 25], 80), [40, 20, 0, 20]);
        assert_eq!(widths([1 << 40, 1, 1, 1], 80), [77, 1, 1, 1]);
        assert_eq!(widths([0; 4], 80), [0; 4]);
    }
}
