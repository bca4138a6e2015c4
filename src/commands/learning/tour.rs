//! `tour`: follows two keys through an LSM tree, and explains each term on the way.
//!
//! The tour runs the commands that it shows, so their output, the kill and the flipped bit are real.
//! Only the power loss is simulated. Every tour prints the same text, except for times, checksums and
//! the directory.
#![allow(
    clippy::disallowed_methods,
    reason = "the tour writes its input file, and corrupts a copy of the closed store"
)]

mod guide;
mod writer;

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::cli::scratch::{self, ScratchDir};
use crate::cli::{CliResult, CommandError, Output, ShutdownGuard, Status, fields};
use crate::commands::inspection::lsm;
use crate::session::Session;
use crate::shell_command::{ShellCommand, quote};
use crate::sys::streams::unbuffered_stdin;
use crate::vfs::sim::{CrashPlan, SimVfs};
use crate::{Db, Durability, Options, WriteBatch};
use guide::Guide;

/// The Unicode character database. It is embedded in the program, so the tour needs no other files.
const DATA: &str = include_str!("../../../fixtures/data/UnicodeData.txt");

/// The number of writes that are acknowledged before the writing process is killed.
const ACKED: u64 = 100;

/// The name of the store, unless `--dir` names one.
const STORE_NAME: &str = "shop";

/// Builds a store, uses it, breaks it, and explains what happens.
pub(crate) fn tour(
    dir: Option<&Path>,
    pauses: bool,
    session: &Session,
    out: &mut Output,
) -> CliResult {
    if pauses && session.is_script() {
        let what = "standard input is the script itself, so --pause cannot wait for Enter";
        return Err(CommandError::Usage(what.to_owned()));
    }
    if let Some(dir) = dir {
        crate::vfs::expect_parent(dir)?;
    }
    if let Some(dir) = dir.filter(|dir| scratch::is_non_empty(dir)) {
        let what =
            format!("{} is not empty; the tour needs a new or empty directory", dir.display());
        return Err(CommandError::Usage(what));
    }

    let keyboard = pauses.then(unbuffered_stdin);
    let keyboard = keyboard.transpose().map_err(CommandError::trying("read standard input"))?;
    let store = match dir {
        Some(dir) => std::path::absolute(dir).map_err(CommandError::file("find", dir))?,
        None => PathBuf::from(STORE_NAME),
    };
    let shutdown = ShutdownGuard::begin();
    let scratch = ScratchDir::create("tour")?;
    let mut guide = Guide {
        out,
        shutdown,
        work_dir: scratch.path(),
        store: &store,
        step: 0,
        keyboard,
        is_in_session: false,
    };

    wal(&mut guide)?;
    let after_power_loss = power_loss(&mut guide)?;
    flush(&mut guide)?;
    tombstone(&mut guide)?;
    compaction(&mut guide)?;
    manifest(&mut guide)?;
    load(&mut guide)?;
    let after_kill = kill(&mut guide)?;
    let after_flip = flipped_bit(&mut guide)?;
    recap(&mut guide, dir)?;

    let status = after_power_loss.combine(after_kill).combine(after_flip);
    guide.out.end(status, fields!(verdict: if status == Status::Done { "kept" } else { "lost" }))
}

fn wal(guide: &mut Guide<'_>) -> CliResult<()> {
    guide.title("A write goes to a log first")?;
    guide.say(
        "BeachDB stores keys and their values in a directory, called a store. The variable \
         BEACH_DB names it. This tour follows two keys, tide and crab, through the store's files. \
         The store first appends each write to the end of one file, the write-ahead log (WAL). An \
         append is quick, and cannot harm older data.",
    )?;
    guide.show(&format!("export BEACH_DB={}", quote(guide.store)), "")?;
    guide.run("beach put tide low")?;
    guide.run("beach put crab sideways")?;
    guide.run("beach-walDump")?;
    guide.say(
        "Each write gets the next sequence number (seqno), so a higher number is newer. A batch is a \
         group of writes that succeed or fail together. Here, each batch (─) has one write.",
    )
}

fn power_loss(guide: &mut Guide<'_>) -> CliResult {
    guide.title("fsync makes a write survive a power loss")?;
    guide.say(
        "Bytes that a program writes to a file first wait in the operating system's memory. The \
         system call fsync forces them to the disk. The tour now makes the same write twice, in a \
         separate store on a simulated disk, and simulates a power loss after it. The first put \
         skips the fsync:",
    )?;
    show_power_loss(guide, "beach put gull hungry --no-sync", Durability::Buffered)?;
    guide.say("The put had succeeded, but its bytes never reached the disk. Now with fsync:")?;
    if !show_power_loss(guide, "beach put gull hungry", Durability::Sync)? {
        guide.say("AN ACKNOWLEDGED WRITE IS MISSING")?;
        return Ok(Status::Corruption);
    }

    guide.say("That is why a put fsyncs the WAL before it reports success.")?;
    Ok(Status::Done)
}

/// Shows a put, a simulated power loss and a get. Returns whether the write has survived.
fn show_power_loss(guide: &mut Guide<'_>, put: &str, durability: Durability) -> CliResult<bool> {
    let open = |disk: SimVfs| Options::default().vfs(Arc::new(disk)).open(STORE_NAME);
    let disk = SimVfs::new();
    let db = open(disk.clone())?;
    let mut batch = WriteBatch::new();
    batch.put("gull", "hungry");
    db.write(batch, durability)?;

    let value = open(disk.crash(&CrashPlan::LOSE_ALL))?.get("gull")?;
    let answer = match &value {
        Some(value) => String::from_utf8_lossy(value),
        None => "not found: gull".into(),
    };
    guide.show(put, "-- simulated power loss --")?;
    guide.show("beach get gull", &answer)?;
    Ok(value.is_some())
}

fn flush(guide: &mut Guide<'_>) -> CliResult<()> {
    guide.title("The memtable becomes an SSTable")?;
    guide.say(
        "A log is slow to search, so the store also keeps its recent writes in the memtable, a \
         sorted table in memory. Each beach command rebuilds the memtable from the WAL when it \
         starts. When the memtable is full, a flush saves it as an SSTable (sorted string table), \
         a sorted file that never changes. You can also ask for a flush:",
    )?;
    guide.run("beach flush")?;
    guide.run("beach-sstDump --entries")?;
    guide.say(
        "crab now comes before tide, so a read can find a key without reading the whole file. The \
         store has begun a new WAL, and no longer needs the old one. SSTables lie in levels from \
         L0 to L6. A read searches L0 first, so the newest version of a key must lie above its \
         older ones.",
    )
}

fn tombstone(guide: &mut Guide<'_>) -> CliResult<()> {
    guide.title("A change or a delete is one more write")?;
    guide.say(
        "An SSTable never changes, so a new value goes into a newer one. A delete writes a \
         tombstone (del), a marker that hides the older values of its key.",
    )?;
    guide.run("beach put tide high")?;
    guide.run("beach del crab")?;
    guide.run("beach flush")?;
    guide.run("beach-sstDump --entries")?;
    guide.say(
        "A read looks in the memtable, and then in the SSTables from newest to oldest. It stops at \
         the first entry for its key, although \"low\" and \"sideways\" are still on the disk.",
    )?;
    guide.run("beach get tide")?;
    guide.run_for_status("beach get crab")?;
    Ok(())
}

fn compaction(guide: &mut Guide<'_>) -> CliResult<()> {
    guide.title("A compaction merges the SSTables")?;
    guide.say(
        "Each flush adds an SSTable that reads must check, and hidden values waste space. A \
         compaction merges SSTables into new ones in a deeper level, and leaves out the entries \
         that no read can see. The store does that by itself in the background, but you can ask \
         for it too.",
    )?;
    guide.run("beach compact")?;
    guide.run("beach-sstDump --entries")?;
    guide.say(
        "Only the newest tide is left, in the deepest level, L6. The tombstone is gone too, \
         because no older crab remains for it to hide.",
    )
}

fn manifest(guide: &mut Guide<'_>) -> CliResult<()> {
    guide.title("The manifest lists the files")?;
    guide.say(
        "The manifest is a log of the files that have joined or left the store. After a crash, it \
         says which files count, so a half-written SSTable does no harm. Each row is one change, \
         and \"rotate\" means that the store began a new WAL. The \"tree\" is the set of SSTables \
         in their levels.",
    )?;
    guide.run("beach-manifest --quiet")
}

fn load(guide: &mut Guide<'_>) -> CliResult<()> {
    let path = guide.work_dir.join("unicode.tsv");
    fs::write(&path, character_names()).map_err(CommandError::file("write", &path))?;

    guide.title("Real data takes the same path")?;
    guide.say(
        "The tour has written the file unicode.tsv, with the code and the name of each character \
         in the Unicode character database. The codes become keys.",
    )?;
    guide.run("beach load --key code --value name unicode.tsv")?;
    guide.run("beach flush")?;
    guide.run("beach get 1F3D6")?;
    guide.run("beach-sstDump --quiet")?;
    guide.say("The new SSTable has no older versions to hide, so it went straight to L6.")?;

    if guide.out.is_json() {
        let db = Db::open(guide.work_dir.join(guide.store))?;
        lsm::report_tables(&db, guide.out)?;
        db.close()?;
    }
    Ok(())
}

/// Returns a TSV file with the code point and the name of each character.
fn character_names() -> String {
    let mut text = "code\tname\n".to_owned();
    for line in DATA.lines() {
        let fields: Vec<&str> = line.splitn(3, ';').take(2).collect();
        text += &fields.join("\t");
        text.push('\n');
    }
    text
}

fn kill(guide: &mut Guide<'_>) -> CliResult {
    guide.title("Acknowledged writes survive a kill")?;
    guide.say(&format!(
        "The tour now starts a second process, and sends it puts of the keys crash:0000, \
         crash:0001 and so on. After it has acknowledged {ACKED} of them, the tour ends it with a \
         real kill -9. Its memtable is lost, but the next command rebuilds it from the WAL, and \
         counts the keys. That is called recovery."
    ))?;

    let store = guide.work_dir.join(guide.store);
    writer::write_and_kill(&store, ACKED, &guide.shutdown)?;
    let event = format!("-- killed after {ACKED} acknowledged puts --");
    guide.show("beach apply --batch 1 --ack", &event)?;
    guide.run("beach scan --prefix crash:00 --count")?;

    let db = Db::open(&store)?;
    let has_all_writes = writer::has_first(&db, ACKED)?;
    db.close()?;
    if !has_all_writes {
        guide.say("ACKNOWLEDGED WRITES ARE MISSING")?;
        return Ok(Status::Corruption);
    }
    guide.say(
        "Every acknowledged write is there. A kill would have spared them even without fsync, \
         because the operating system keeps running and still writes its memory to the disk. Only \
         a power loss needs the fsync.",
    )?;
    Ok(Status::Done)
}

fn flipped_bit(guide: &mut Guide<'_>) -> CliResult {
    guide.title("A checksum catches a flipped bit")?;
    guide.say(
        "A disk can return wrong bytes, which is called corruption. Each part of a file therefore \
         has a checksum, a number that is computed from its bytes. The tour copies the store to \
         the directory broken, and flips one bit of an SSTable there, so that tide becomes tile.",
    )?;

    copy_with_flipped_bit(&guide.work_dir.join(guide.store), &guide.work_dir.join("broken"))?;
    let status = guide.run_for_status("beach --db broken get tide")?;
    if status != Some(Status::Corruption.code().into()) {
        guide.say("A FLIPPED BIT WENT UNNOTICED")?;
        return Ok(Status::Corruption);
    }
    guide.say(
        "The stored checksum no longer matches, so the store names the file and the position in \
         it, instead of giving a wrong answer.",
    )?;
    Ok(Status::Done)
}

/// Copies a closed store, and turns the first `tide` in each of its SSTables into `tile`.
fn copy_with_flipped_bit(store: &Path, copy: &Path) -> CliResult<()> {
    let failed = CommandError::file("create", copy);
    fs::create_dir(copy).map_err(&failed)?;
    for entry in fs::read_dir(store).map_err(&failed)? {
        let name = PathBuf::from(entry.map_err(&failed)?.file_name());
        let mut bytes = fs::read(store.join(&name)).map_err(&failed)?;
        if name.extension().is_some_and(|it| it == "sst")
            && let Some(start) = bytes.windows(4).position(|it| it == b"tide")
        {
            bytes[start + 2] = b'l';
        }
        fs::write(copy.join(name), bytes).map_err(&failed)?;
    }
    Ok(())
}

/// `kept` is the directory of the store, if the store outlasts the tour.
fn recap(guide: &mut Guide<'_>, kept: Option<&Path>) -> CliResult<()> {
    guide.title("Recap")?;
    for sentence in [
        "A write goes to the WAL and the memtable, and fsync makes it safe.",
        "A flush turns the memtable into an SSTable, which never changes.",
        "Newer values and tombstones hide older values, until a compaction drops them.",
        "The manifest records which files count.",
        "This design is a log-structured merge tree, or LSM tree. Try these next:",
    ] {
        guide.say(sentence)?;
    }

    let first = if cfg!(all(feature = "server", unix)) {
        ("beach play", "watch these steps in your browser")
    } else {
        ("beach tour --pause", "take this tour one step at a time")
    };
    let prompt = ShellCommand::beach(kept.unwrap_or(Path::new(STORE_NAME))).to_string();
    for (command, purpose) in [
        first,
        ("beach-crash run", "kill a store many times, and verify its data"),
        (&prompt, "open a prompt, and try your own commands"),
    ] {
        guide.show(&format!("{command:18}  # {purpose}"), "")?;
    }

    // Without pauses, the earlier steps have scrolled off the screen.
    if guide.out.is_terminal() && !guide.out.is_json() && guide.keyboard.is_none() {
        guide.say(
            "The tour began further up. To take it one step at a time, run: beach tour --pause",
        )?;
    }
    Ok(())
}
