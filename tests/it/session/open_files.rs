//! The commands work under a low limit on open files.

use beachdb::runtime::random::SplitMix64;
use beachdb::{Durability, Options, Result, WriteBatch};

use crate::support::TestDir;
use crate::support::process::Command;

/// The tools cannot raise a hard limit, so here they behave like any program that embeds the
/// library.
#[test]
fn a_store_with_more_sstables_than_open_files_works() -> Result<()> {
    let place = TestDir::new();
    let dir = place.db();
    let (db, mut random) = (Options::new().table_size(4 << 10).open(&dir)?, SplitMix64::new(1));
    for round in 0..2 {
        let mut batch = WriteBatch::new();
        for number in (round..150).step_by(2) {
            let value: Vec<u8> = (0..1000).flat_map(|_| random.next_u64().to_le_bytes()).collect();
            batch.put(format!("k{number:03}"), value);
        }
        db.write(batch, Durability::Buffered)?;
        db.flush()?;
    }
    db.compact_all()?;
    assert!(db.tables().len() > 100, "{} SSTables", db.tables().len());
    db.close()?;
    let script = r#"set -e; ulimit -n 64; export BEACH_DB="$1"
        seq -f 'put k%03.0f- new --if-absent' 0 149 | "$0"
        "$0" check; "$0" du; "$0" put k000 1; "$0" put k149 1; "$0" compact; "$0" scan --count"#;
    let output =
        Command::new("sh").args(["-c", script, env!("CARGO_BIN_EXE_beach")]).arg(&dir).output();
    let output = output.expect("a shell");
    assert!(output.stdout.ends_with(b"\n300\n"), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}
