//! The times and sequence numbers that one command prints can be given to the next, in any time zone.

use std::sync::Arc;

use beachdb::Options;
use beachdb::runtime::Runtime;
use beachdb::runtime::inline::InlineRuntime;
use beachdb::runtime::random::SplitMix64;

use crate::cli::schema::assert_valid;
use crate::commands::shell;
use crate::support::{TestDir, by_tier};

/// Each history begins at 22:13 UTC on day 318, and lasts two hours. At 23:00 UTC, daylight saving
/// time ends in the first two zones, and begins in the third.
const ZONES: [&str; 5] =
    ["WST5WDT,J60,J318/19", "EST-9EDT,J60,J319/9", "WST5WDT,J318/18,J350", "IST-5:30", "UTC"];

const KEY: &str = "cart:1";

/// The effect of a write on [`KEY`]. A put's value is its sequence number.
#[derive(Clone, Copy, PartialEq)]
enum Effect {
    Put,
    Delete,
    RangeDelete,
    Nothing,
}

/// Writes every five minutes. The effect of sequence number `n` has the index `n - 1`.
fn generate(place: &TestDir, seed: u64) -> beachdb::Result<Vec<Effect>> {
    let runtime = InlineRuntime::new(seed);
    let db = Options::new().runtime(Arc::new(runtime.clone())).open(place.path("s"))?;
    let mut random = SplitMix64::new(seed);
    let mut effects = Vec::new();
    for seqno in 1..=24 {
        runtime.sleep_us(300_000_000);
        effects.push(match random.below(8) {
            0..3 => db.put(KEY, seqno.to_string()).map(|_| Effect::Put)?,
            3 => db.delete(KEY).map(|_| Effect::Delete)?,
            4 | 5 => db.delete_range("cart:".."cart;").map(|_| Effect::RangeDelete)?,
            6 => db.delete_range(KEY.."d").map(|_| Effect::RangeDelete)?,
            _ => db.delete_range("a"..KEY).map(|_| Effect::Nothing)?,
        });
        if random.below(4) == 0 {
            db.flush()?;
        }
    }
    db.close()?;
    Ok(effects)
}

/// Returns the date and time in a line of a terminal view.
fn time_in(line: &str) -> Option<String> {
    let words = line[line.find("2023-")?..].split_whitespace();
    Some(words.take(2).collect::<Vec<_>>().join(" "))
}

fn first_number(line: &str) -> Option<usize> {
    line.split_whitespace().next()?.parse().ok()
}

/// For each removed value, rewinds to the time that `find` shows for its removal.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn the_removal_that_find_shows_leads_back_to_the_value() -> beachdb::Result<()> {
    let mut ambiguous_count = 0;
    for (seed, zone) in (0..by_tier(5, 50)).zip(ZONES.iter().cycle()) {
        let place = TestDir::new();
        let effects = generate(&place, seed)?;
        let run = |script: &str| shell(&place, &format!("export TZ={zone}; {script}")).expect(0);
        let view = run("beach find cart:1 --values --pretty");
        let found = run("beach find cart:1 --json");
        let row = |seqno| view.text().lines().skip_while(move |it| first_number(it) != Some(seqno));
        assert_valid("find", found.text());

        for version in found.objects().iter().filter(|it| it["kind"] == "put") {
            let seqno = version["seqno"].as_u64().expect("a number") as usize;
            let removal = (seqno + 1..=effects.len()).find(|it| effects[it - 1] != Effect::Nothing);
            assert_eq!(version["removed_by"], serde_json::json!(removal), "{seed}: {version}");
            let Some(removal) = removal else { continue };

            let next_line = row(seqno).nth(1).expect("a line");
            let is_range = effects[removal - 1] == Effect::RangeDelete;
            assert_eq!(next_line.contains("deleted by range delete"), is_range, "{}", view.text());
            let line = if is_range { next_line } else { row(removal).next().expect("a row") };
            let time = time_in(line).expect("a time");
            ambiguous_count += usize::from(time.len() > "2023-11-14 22:13:20+".len());

            let ops = run(&format!("beach-walDump --pretty --since '{time}' --until '{time}'"));
            let has_row = |line: &str| line.contains(&format!(" {removal}  {time}"));
            assert!(ops.text().lines().any(has_row), "{zone} {time}: {}", ops.text());

            let rewind = format!("beach rewind cart:1 --to-time '{time}'");
            run(&format!("{rewind} | beach apply; beach get cart:1"))
                .prints(format!("{seqno}\n"))
                .stderr_has(&format!("the target time is {time}"));
        }

        let edits = run("beach-manifest --pretty");
        for time in edits.text().lines().filter_map(time_in) {
            let selected =
                run(&format!("beach-manifest --pretty --since '{time}' --until '{time}'"));
            assert!(selected.text().contains(&time), "{zone} {time}: {}", selected.text());
        }
    }
    assert!(ambiguous_count > 5, "{ambiguous_count}");
    Ok(())
}
