//! Formats the values of a browser's storage, whose format depends on their keys, and counts the
//! IndexedDB records that could not be decoded.

use std::borrow::Cow;
use std::cell::Cell;
use std::rc::Rc;

use serde_json::value::RawValue;

use super::DataFormat;
use crate::Keyspace;
use crate::cli::{CliResult, Decoder, Output, Status, ValueDecoder, plural};
use crate::foreign::chromium::browser_storage;
use crate::foreign::chromium::indexeddb::{IndexedDb, RecordAge, RecordHistory, RowKey};
use crate::inspect::find::VersionFate;
use crate::inspect::versions::KeyVersion;
use crate::text::encode::printable;
use crate::text::json;

/// The state for decoding the rows of an IndexedDB.
#[derive(Default)]
pub(super) struct RowDecoding {
    db: Option<Rc<IndexedDb>>,
    history: RecordHistory,
    /// The age of the version that is being printed.
    age: RecordAge,
    undecoded_count: Cell<u64>,
}

impl DataFormat {
    /// Whether `--decode chromium` was given.
    pub(crate) fn decodes_browser_storage(&self) -> bool {
        self.options.decode == Some(Decoder::Value(ValueDecoder::Chromium))
    }

    /// Declares that the following rows belong to this IndexedDB.
    pub(crate) fn set_indexeddb(&mut self, db: Rc<IndexedDb>) {
        self.rows.db = Some(db);
    }

    /// A command that also lists older versions must call this before it prints each version.
    pub(crate) fn begin_version(&mut self, version: &KeyVersion<'_>, fate: VersionFate) {
        let RowDecoding { db: Some(db), history, age, .. } = &mut self.rows else { return };
        if let Some(row) = RowKey::parse(Keyspace::split(version.key).1) {
            *age = history.classify(&db.recovery, row, version, fate).0;
        }
    }

    /// Like [`DataFormat::decoded`], for the value of a known user key.
    pub(crate) fn decoded_of(&self, key: &[u8], value: &[u8]) -> Option<Box<RawValue>> {
        if !self.decodes_browser_storage() {
            return self.decoded(value);
        }
        let decoded =
            browser_storage::row_value(self.rows.db.as_deref(), key, value, self.rows.age.clone())?;
        self.count_record(decoded.is_complete);
        Some(decoded.json)
    }

    /// Like [`DataFormat::value`], for the value of a known user key.
    pub(crate) fn value_of(&self, key: &[u8], value: &[u8]) -> String {
        // With JSON output the text is discarded, so its placeholders must not be counted.
        if !self.decodes_browser_storage() || self.options.json {
            return self.value(value);
        }
        self.decoded_of(key, value)
            .map_or_else(|| self.encode(value), |it| json::shown_unquoted(&it))
    }

    /// Like [`DataFormat::value_into`], for the value of a known user key.
    pub(crate) fn value_of_into(&self, line: &mut Vec<u8>, key: &[u8], value: &[u8]) {
        if self.decodes_browser_storage() {
            line.extend_from_slice(printable(&self.value_of(key, value)).as_bytes());
        } else {
            self.value_into(line, value);
        }
    }

    /// Counts a printed record unless it was decoded completely.
    pub(crate) fn count_record(&self, is_complete: bool) {
        self.rows.undecoded_count.update(|count| count + u64::from(!is_complete));
    }

    /// The number of printed records that contain a placeholder, if there are any.
    pub(crate) fn undecoded_count(&self) -> Option<u64> {
        Some(self.rows.undecoded_count.get()).filter(|count| *count > 0)
    }

    /// Returns a value without escapes: its decoded text if `--decode` applies, or else its bytes.
    pub(crate) fn plain_value<'v>(&self, key: &[u8], value: &'v [u8]) -> Cow<'v, [u8]> {
        unescaped(self.decoded_of(key, value), self.options.decode).unwrap_or(Cow::Borrowed(value))
    }

    /// Like [`DataFormat::plain_value`], for a key.
    pub(crate) fn plain_key<'k>(&self, key: &'k [u8]) -> Cow<'k, [u8]> {
        unescaped(self.decoded_key(key), self.key_decoder()).unwrap_or(Cow::Borrowed(key))
    }
}

/// Returns decoded JSON as text. A string loses its quotes, unless the stored bytes were JSON too.
fn unescaped<'b>(json: Option<Box<RawValue>>, decoder: Option<Decoder>) -> Option<Cow<'b, [u8]>> {
    let json = json?;
    let is_stored_json = decoder == Some(Decoder::Value(ValueDecoder::Json));
    let text = if is_stored_json { None } else { json::as_string(&json) };
    Some(Cow::Owned(text.unwrap_or_else(|| json.get().to_owned()).into_bytes()))
}

impl Output {
    /// Warns about undecoded and uncommitted data after a command, and returns the final status.
    pub(crate) fn end_decoding(&mut self, mut status: Status) -> CliResult {
        let mut warnings = Vec::new();
        if let Some(count) = self.data.undecoded_count() {
            let records = plural(count, "record");
            warnings.push(format!(
                "could not fully decode {records}; each \"Undecoded\" placeholder gives the reason"
            ));
        }
        let open_count = self.data.rows.db.as_ref().map_or(0, |db| db.recovery.open_count());
        if open_count > 0 {
            let transactions = plural(open_count, "uncommitted transaction");
            warnings.push(format!("the stored rows include the changes of {transactions}; `scan --records` shows only committed data"));
        }

        for warning in warnings {
            self.warn(warning);
            status = status.combine(Status::Losses);
        }
        Ok(status)
    }
}
