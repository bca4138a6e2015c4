//! Fuzzes the parsers for the rows of a browser's storage.

use crate::foreign::chromium::browser_storage;
use crate::foreign::chromium::indexeddb::RecordAge;
use crate::foreign::chromium::rows::RowKey;
use crate::foreign::chromium::rows::scope::{ScopeRow, ScopeState, ScopeTask};
use crate::foreign::chromium::rows::value::Attachment;
use crate::text::{Decoder, json};

/// The prefixes of a record, an index entry, both kinds of metadata and an item of session storage.
const PREFIXES: [&[u8]; 6] =
    [b"", b"\0\x01\x01\x01", b"\0\x01\x01\x1e", b"\0\0\0\0", b"\0\x01\0\0", b"map-1-"];

/// Tries the bytes as a key and as a value. The output is always a single line, and a sort key
/// converts back to its row.
pub(super) fn rows(bytes: &[u8]) {
    let assert_one_line = |text: String| assert!(!text.contains(['\n', '\t']), "{text}");
    for prefix in PREFIXES {
        let key = [prefix, bytes].concat();
        assert_one_line(Decoder::BrowserKey.show(&key).unwrap_or_default());
        if let Some(row) = RowKey::parse(&key)
            && let Some(sort_key) = row.sort_key()
        {
            assert_eq!(RowKey::from_sort_key(&sort_key), Some(row));
            assert_one_line(json::shown(&browser_storage::record_key(row).json));
        }

        let valid_key = [prefix, b"\x01\0"].concat();
        if let Some(value) = browser_storage::row_value(None, &valid_key, bytes, RecordAge::Newest)
        {
            assert_one_line(json::shown_unquoted(&value.json));
        }
    }

    let _ = Attachment::parse_list(bytes);
    let _ = ScopeRow::parse(bytes);
    let _ = ScopeState::parse(bytes);
    let _ = ScopeTask::parse_undo(bytes);
    let _ = ScopeTask::parse_cleanup(bytes);
}
