//! Describes other engines' wide columns and blob references for the terminal views.

use crate::cli::{Output, plural};
use crate::foreign::store::parts::{
    BlobHandle, ForeignKind, StoredColumn, blob_reference, stored_columns,
};

/// Returns the text for a stored value. A value that cannot be decoded is shown as it is stored.
pub(super) fn describe(out: &Output, kind: ForeignKind, key: &[u8], value: &[u8]) -> String {
    let column = |column: StoredColumn<'_>| {
        let name = if column.name.is_empty() {
            "(default)".to_owned()
        } else {
            out.data.encode(column.name)
        };
        let value =
            if column.is_blob { blob(out, column.value)? } else { out.data.value(column.value) };
        Some(format!("{name}={value}"))
    };

    let described = match kind {
        ForeignKind::Blob => blob(out, value),
        ForeignKind::Columns => stored_columns(value)
            .ok()
            .and_then(|all| all.into_iter().map(column).collect::<Option<Vec<_>>>())
            .map(|all| all.join(", ")),
        _ => None,
    };
    described.unwrap_or_else(|| out.data.value_of(key, value))
}

fn blob(out: &Output, reference: &[u8]) -> Option<String> {
    if let Some(BlobHandle { reference, size, block, value }) = BlobHandle::decode(reference) {
        let size = plural(size, "byte");
        return Some(format!(
            "({size} in blob reference {reference}, block {block}, value {value})"
        ));
    }
    let reference = blob_reference(reference).ok()?;
    Some(match reference.place {
        Some(it) => {
            format!("({} in {:06}.blob at {:#x})", plural(it.size, "byte"), it.file, it.offset)
        }
        None => out.data.value(reference.inline),
    })
}
