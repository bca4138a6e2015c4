//! Prints the settings that a store has saved.

use serde::Serialize;
use serde_json::Value;
use strum::VariantArray as _;

use crate::cli::{CliResult, Output, fields};
use crate::{Setting, Settings};

/// Prints the content of a store's `SETTINGS` for `beach-manifest`, if there is any.
pub(super) fn dump_settings(saved: Settings, out: &mut Output) -> CliResult<()> {
    let mut words = Vec::new();
    for &setting in Setting::VARIANTS {
        if let Some(value) = saved.get(setting) {
            out.report(fields!("setting", ..setting: json_fields(setting, &value)))?;
            words.push(format!("{setting}={value}"));
        }
    }
    if !words.is_empty() {
        out.line(format_args!("saved settings: {}", words.join(" ")))?;
    }
    Ok(())
}

/// Returns the name and the value of a setting, for the dump and for `beach config`.
pub(crate) fn json_fields(setting: Setting, value: &str) -> impl Serialize + use<> {
    let value = value.parse::<u64>().map_or_else(|_| Value::from(value), Value::from);
    fields!(name: setting.to_string(), value)
}
