//! Refuses a field that its operation does not have.
//!
//! Ignoring a field can destroy data: a `del_range` with `"end"` in place of `"to"` would delete the rest of the
//! keyspace.

use crate::text::excerpt;
use crate::text::json::RawFields;

/// The fields that each operation takes besides `op` and `keyspace`.
const FIELDS: &[(&str, &[&str])] = &[
    ("put", &["key", "value", "ttl", "expires_ms", "tag"]),
    ("put_if_absent", &["key", "value", "ttl", "expires_ms", "tag"]),
    ("del", &["key"]),
    ("del_range", &["from", "to"]),
    ("append", &["prefix", "value", "ttl", "expires_ms", "tag"]),
    ("incr", &["key", "by", "ttl", "expires_ms"]),
    ("expect", &["key", "value", "absent"]),
    // The change feed writes the first four fields, and an undo file the last two.
    ("commit", &["partial", "append_counters", "seq", "position", "summary", "crc32"]),
];

/// The fields of every operation. A crash test reads `writer`, and `rewind` prints `guess`.
const COMMON: &[&str] = &["op", "keyspace", "writer", "guess"];

/// The fields that also have a form with `_b64`.
const BYTE_STRINGS: &[&str] = &["key", "value", "prefix", "from", "to", "old", "new", "path"];

/// The fields with which `--json` describes a key. Only a line with the field `t` may have them, so
/// that a script can turn any listing into operations by adding `op`.
#[rustfmt::skip]
const PRINTED: &[&str] = &[
    "t", "value", "expires_ms", "tag", "to", "keyspace_name", "decoded", "decoded_key", "is_default", "raft",
    "old", "new", "old_expires_ms", "old_tag",
    "seqno", "kind", "family", "prepared", "timestamp", "columns", "blob", "value_size",
    "fate", "removed_by", "deleted_by", "dead", "written",
    "path", "level", "offset", "size", "block", "entry", "origin", "job", "created", "created_ms",
];

/// Checks that the operation exists, and that it has each of these fields.
pub(super) fn check(operation: &str, fields: &RawFields<'_>) -> Result<(), String> {
    let Some((_, own)) = FIELDS.iter().find(|(name, _)| *name == operation) else {
        let known = FIELDS.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(", ");
        let operation = excerpt(operation);
        return Err(format!("unknown operation \"{operation}\"; valid operations are {known}"));
    };
    let is_printed = fields.get("t").is_some_and(|kind| kind.get().starts_with('"'));

    for (name, value) in &fields.0 {
        let plain =
            name.strip_suffix("_b64").filter(|it| BYTE_STRINGS.contains(it)).unwrap_or(name);
        // A table of mixed operations has null in the columns of the other operations.
        let is_unused_column =
            || value.get() == "null" && FIELDS.iter().any(|(_, names)| names.contains(&plain));
        let is_valid = own.contains(&plain)
            || COMMON.contains(&plain)
            || (is_printed && PRINTED.contains(&plain))
            || is_unused_column();
        if !is_valid {
            let name = excerpt(name);
            let own = own.join(", ");
            return Err(format!(
                "{operation} has no field \"{name}\"; its fields are {own}, keyspace"
            ));
        }
    }
    Ok(())
}

/// Whether a line of a program's output is an object that merely has a field `op`, as the lines of a log can.
///
/// Any other line is an operation or a faulty one. A crash test must refuse the latter, because it would
/// otherwise take that write for a loss.
pub(crate) fn is_log_line(line: &[u8]) -> bool {
    let Ok(fields) = RawFields::parse(line) else { return false };
    let Ok(Some(operation)) = fields.text("op") else { return true };
    if check(&operation, &fields).is_ok() {
        return false;
    }

    let names = || fields.0.iter().map(|(name, _)| name.strip_suffix("_b64").unwrap_or(name));
    let has = |wanted: &str| names().any(|name| name == wanted);
    let is_known =
        |name: &str| COMMON.contains(&name) || FIELDS.iter().any(|(_, own)| own.contains(&name));
    let is_write = match &*operation {
        "put" | "put_if_absent" => has("key") && has("value"),
        "del" | "incr" => has("key"),
        "del_range" => has("from") || has("to"),
        // The name may be wrong, as in `{"op":"delete","key":"a"}`.
        _ => has("key") && names().all(is_known),
    };
    !is_write
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_log_line_differs_from_an_operation_and_from_a_faulty_one() {
        for (line, is_log) in [
            (r#"{"level":"info","op":"startup"}"#, true),
            (r#"{"op":"startup"}"#, true),
            (r#"{"level":"info","op":"commit"}"#, true),
            (r#"{"level":"info","op":"put","key":"a","ms":3}"#, true),
            (r#"{"level":"info","op":"get","key":"a"}"#, true),
            (r#"{"op":7}"#, true),
            (r#"{"request":{"op":"put"}}"#, true),
            (r#"{"op":"commit"}"#, false),
            (r#"{"op":"put","key":"a"}"#, false),
            (r#"{"op":"put","key":"a","value":"1","id":3}"#, false),
            (r#"{"op":"del","key_b64":"YQ==","id":3}"#, false),
            (r#"{"op":"delete","key":"a"}"#, false),
            (r#"{"op":"put","key":"a"b"}"#, false),
        ] {
            assert_eq!(super::is_log_line(line.as_bytes()), is_log, "{line}");
        }
    }

    use crate::operation::parse_operation;

    const PUT: &str = r#""op":"put","key":"k","value":"v""#;
    const RANGE: &str = r#""op":"del_range","from":"a""#;

    #[test]
    fn an_unknown_field_is_refused_with_the_valid_ones() {
        for (operation, field, valid) in [
            (RANGE, "range_end", "from, to, keyspace"),
            (RANGE, "To", "from, to, keyspace"),
            (RANGE, "prefix", "from, to, keyspace"),
            (PUT, "id", "key, value, ttl, expires_ms, tag, keyspace"),
            (PUT, "ttl_b64", "key, value"),
            (PUT, "seqno", "key, value"),
            (r#""op":"del","key":"k""#, "value", "key, keyspace"),
            (r#""t":"entry","op":"del","key":"k""#, "if_value", "key, keyspace"),
            (r#""op":"incr","key":"k""#, "count", "key, by"),
            (r#""op":"commit""#, "unless", "partial"),
        ] {
            let line = format!(r#"{{{operation},"{field}":"x"}}"#);
            let why = parse_operation(line.as_bytes()).expect_err(&line);
            assert!(
                why.contains(&format!("no field \"{field}\"; its fields are {valid}")),
                "{why}"
            );
        }
        assert!(parse_operation(br#"{"op":"del","key":"k","if_value":null}"#).is_err());
        assert!(parse_operation(br#"{"t":17,"op":"del","key":"k"}"#).is_err());
    }

    #[test]
    fn null_in_another_operations_field_and_the_marks_of_beachdb_are_accepted() {
        for line in [
            r#"{"op":"del","key":"k","value":null,"by":null}"#,
            r#"{"op":"del","key":"k","writer":"a","guess":true}"#,
            r#"{"op":"commit","keyspace":"users"}"#,
        ] {
            assert!(parse_operation(line.as_bytes()).is_ok(), "{line}");
        }
    }

    /// The schemas list every field that a command can print.
    #[test]
    fn every_printed_line_about_a_key_can_become_an_operation() {
        for (schema, kind) in [
            (include_str!("../../docs/json/scan.schema.json"), "entry"),
            (include_str!("../../docs/json/dump.schema.json"), "entry"),
            (include_str!("../../docs/json/get.schema.json"), "value"),
            (include_str!("../../docs/json/find.schema.json"), "found"),
            (include_str!("../../docs/json/diff.schema.json"), "changed"),
            (include_str!("../../docs/json/rewind.schema.json"), "op"),
            (include_str!("../../docs/json/wal.schema.json"), "op"),
            (include_str!("../../docs/json/wal-foreign.schema.json"), "op"),
            (include_str!("../../docs/json/sstDump.schema.json"), "entry"),
            (include_str!("../../docs/json/sstDump-get.schema.json"), "version"),
        ] {
            let schema: serde_json::Value = serde_json::from_str(schema).unwrap();
            let mut line = schema["$defs"][kind]["properties"].clone();
            line["t"] = kind.into();
            let line = line.to_string();
            let fields = super::RawFields::parse(line.as_bytes()).unwrap();
            assert_eq!(super::check("del", &fields), Ok(()), "{kind}");
        }
    }
}
