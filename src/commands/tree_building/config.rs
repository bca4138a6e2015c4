//! `config`: shows and changes the settings that a store has saved.

use strum::VariantArray as _;

use crate::cli::{CliResult, CommandError, Output, Status, fields, size};
use crate::commands::args::Args;
use crate::commands::args::compression::zstd_warning;
use crate::dump::settings::json_fields;
use crate::inspect::CLUSTER_LOG;
use crate::session::{Ending, IfMissing, Opening, Session, Writer};
use crate::{Clock, Db, Options, Setting, Settings};

/// Saves the changes, which have the form `NAME=VALUE`. Without changes, it shows the settings.
pub(crate) fn config(
    args: &Args,
    changes: &[String],
    session: &Session,
    out: &mut Output,
) -> CliResult {
    if changes.is_empty() {
        return show(session, out);
    }

    // Check the changes first, so that a mistake creates no store.
    let mut changed = Settings::default();
    for change in changes {
        changed.apply(change).map_err(CommandError::Usage)?;
    }
    if let Some(warning) = changed.bottom_compression.and_then(zstd_warning) {
        out.warn(warning);
    }

    let awaits_restart = save(args, changes, session, out)?;
    confirm(changes, changed, out);
    if awaits_restart {
        out.warn("a server has the store open; the change takes effect when the server restarts");
    }
    out.end(Status::Done, fields!(changes: changes.len(), awaits_restart))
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

/// Saves the changes. Returns whether a server has saved them, which goes on with its old settings.
fn save(args: &Args, changes: &[String], session: &Session, out: &mut Output) -> CliResult<bool> {
    // Saving settings writes no key, so it is safe in the store of a stopped cluster member.
    let is_member = args.store.dir()?.join(CLUSTER_LOG).exists();
    let set =
        |options: Options| options.clock(if is_member { Clock::Written } else { Clock::System });
    let opening = Opening::new(IfMissing::Create).with_options(&set);

    let mut changes_format = false;
    let awaits_restart = session.write(opening, out, |writer, _| match writer {
        Writer::Local(db) => {
            db.save_settings(|settings| settings.apply_all(changes))?;
            let compression = db.settings()?.bottom_compression.unwrap_or_default();
            changes_format = compression != db.bottom_compression();
            Ok(false)
        }
        #[cfg(all(feature = "server", unix))]
        Writer::Served(server) => server.save_settings(changes).map(|()| true),
    })?;
    session.close(Ending::Maintained)?;

    if changes_format {
        // Opening the store moves the new compression to the manifest, where older programs see it. A
        // server that has started meanwhile has done so too.
        session.write(opening, out, |_, _| Ok(()))?;
        session.close(Ending::Maintained)?;
    }
    Ok(awaits_restart)
}

fn show(session: &Session, out: &mut Output) -> CliResult {
    let saved = session.native().read(out, Db::settings)?;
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
