//! `config`: shows and changes the settings that a store has saved.

use std::rc::Rc;

use strum::VariantArray as _;

use crate::cli::args::compression::zstd_warning;
use crate::cli::{Args, CliResult, CommandError, Output, Status, fields, size};
use crate::dump::settings::json_fields;
use crate::inspect::CLUSTER_LOG;
use crate::session::{self, Session};
use crate::{Clock, Db, Options, Setting, Settings};

/// Saves the changes, which have the form `NAME=VALUE`. Without changes, it shows the settings.
pub(crate) fn config(
    args: &Args,
    changes: &[String],
    session: &Session,
    out: &mut Output,
) -> CliResult {
    if changes.is_empty() {
        return show(args, session, out);
    }

    // Check the changes first, so that a mistake creates no store.
    let mut changed = Settings::default();
    for change in changes {
        changed.apply(change).map_err(CommandError::Usage)?;
    }
    if let Some(warning) = changed.bottom_compression.and_then(zstd_warning) {
        out.warn(warning);
    }

    #[cfg(all(feature = "server", unix))]
    if session::remote::RemoteStore::save_settings(args, changes)? {
        confirm(changes, changed, out);
        out.warn("a server has the store open; the change takes effect when the server restarts");
        return out.end(Status::Done, fields!(changes: changes.len(), awaits_restart: true));
    }
    save(args, changes, out)?;
    confirm(changes, changed, out);
    out.end(Status::Done, fields!(changes: changes.len(), awaits_restart: false))
}

/// Says what was saved, so that a size without its unit is noticed.
fn confirm(changes: &[String], changed: Settings, out: &mut Output) {
    for &setting in Setting::VARIANTS {
        if let Some(value) = changed.get(setting) {
            out.hint(format_args!("saved {setting} = {}", display(setting, &value)));
        } else if changes.iter().any(|change| change.starts_with(&format!("{setting}="))) {
            out.hint(format_args!("{setting} has its default again"));
        }
    }
}

fn save(args: &Args, changes: &[String], out: &mut Output) -> CliResult<()> {
    // Saving settings writes no key, so it is safe in the store of a stopped cluster member.
    let dir = args.store.dir()?;
    let is_member = dir.join(CLUSTER_LOG).exists();
    let set =
        |options: Options| options.clock(if is_member { Clock::Written } else { Clock::System });
    let db = session::lock_and_open(args, /* create */ true, set)?;
    session::report_recovery(db.recovery(), dir, out);
    db.save_settings(|settings| settings.apply_all(changes))?;

    let compression = db.settings()?.bottom_compression.unwrap_or_default();
    let changes_format = compression != db.bottom_compression();
    db.close()?;

    if changes_format {
        // Opening the store moves the new compression to the manifest, where older programs see it.
        session::lock_and_open(args, /* create */ false, set)?.close()?;
    }
    Ok(())
}

fn show(args: &Args, session: &Session, out: &mut Output) -> CliResult {
    let saved = session::read(args, session, out, |db: Rc<Db>| db.settings())?;
    let effective = saved.or(Options::default_settings());

    let mut saved_count = 0;
    for &setting in Setting::VARIANTS {
        let value = effective.get(setting).unwrap_or_default();
        let is_saved = saved.get(setting).is_some();
        saved_count += u64::from(is_saved);

        out.report(fields!("setting", ..setting: json_fields(setting, &value), saved: is_saved))?;
        let name = setting.to_string();
        let value = display(setting, &value);
        if is_saved {
            out.line(format_args!("{name:<12} {value}"))?;
        } else {
            out.line(format_args!("{name:<12} {value:<8} (default)"))?;
        }
    }
    out.end(Status::Done, fields!(saved: saved_count))
}

/// Returns a value as people read it. A size gets a unit.
fn display(setting: Setting, value: &str) -> String {
    let is_size = matches!(
        setting,
        Setting::Memtable | Setting::TableSize | Setting::BlockSize | Setting::OldLogs
    );
    match value.parse() {
        Ok(bytes) if is_size => size(bytes).replace(".0 ", " "),
        _ => value.to_owned(),
    }
}
