//! Rejects fields that look as if they should affect an operation but would be ignored.
//!
//! Ignoring such a field can destroy data: a `del_range` with `"end"` in place of `"to"` would delete the rest of the
//! keyspace. All other unknown fields are accepted, because scripts add their own and later versions may add some.

use serde_json::value::RawValue;

use crate::text::excerpt;
use crate::text::json::RawFields;

/// The fields that each operation takes besides `op` and `keyspace`.
const FIELDS: &[(&str, &[&str])] = &[
    ("put", &["key", "value", "ttl", "expires_ms", "tag"]),
    ("put_if_absent", &["key", "value", "ttl", "expires_ms", "tag"]),
    ("append", &["prefix", "value", "ttl", "expires_ms", "tag"]),
    ("incr", &["key", "by", "ttl", "expires_ms"]),
    ("expect", &["key", "value", "absent"]),
    ("del", &["key"]),
    ("del_range", &["from", "to"]),
];

/// The fields that also have a form with `_b64`.
const BYTE_STRINGS: &[&str] = &["key", "value", "prefix", "from", "to"];

/// Synonyms of each field, in lower case and without underscores or hyphens.
#[rustfmt::skip]
const SYNONYMS: &[(&str, &[&str])] = &[
    ("keyspace", &["in", "db", "database", "namespace"]),
    ("value", &["val"]),
    ("ttl", &["ex", "px", "expire", "expires", "expiry", "expiration", "expiresin", "ttlms", "ttls", "ttlsecs", "ttlseconds"]),
    ("expires_ms", &["expireat", "expiresat", "expirems", "deadline"]),
    ("absent", &["ifabsent", "ifnotexists", "ifequals", "ifeq", "nx", "xx", "expect"]),
    ("from", &["start", "begin"]),
    ("to", &["end", "stop", "until", "upto"]),
];

/// Synonyms that apply to one operation only, as (operation, field, synonyms). A field named by a
/// synonym is rejected, and these words are too common to reject in every operation.
#[rustfmt::skip]
const SYNONYMS_IN_OPERATION: &[(&str, &str, &[&str])] = &[
    ("incr", "by", &["amount", "delta", "increment", "step"]),
    ("del_range", "from", &["after", "first", "min", "lower", "since", "startkey", "fromkey"]),
    ("del_range", "to", &["before", "last", "max", "upper", "limit", "through", "endkey", "tokey"]),
    ("del_range", "prefix", &["match", "pattern"]),
];

/// Field names longer than this many bytes are not checked, because no known field name is nearly
/// this long.
const NAME_SIZE_MAX: usize = 32;

/// Checks the names of all fields. A line whose `"t"` field is a string is BeachDB's own output,
/// and may have any field.
pub(super) fn check(operation: &str, fields: &RawFields<'_>) -> Result<(), String> {
    let Some((_, accepted)) = FIELDS.iter().find(|(name, _)| *name == operation) else {
        return Ok(());
    };
    let is_string = |value: &RawValue| value.get().starts_with('"');
    if fields.get("t").is_some_and(is_string) {
        return Ok(());
    }

    for (name, value) in &fields.0 {
        let plain = name.strip_suffix("_b64").filter(|it| BYTE_STRINGS.contains(it));
        let is_accepted =
            accepted.contains(&plain.unwrap_or(name)) || name == "op" || name == "keyspace";
        if is_accepted || value.get() == "null" || name.len() > NAME_SIZE_MAX {
            continue;
        }

        let Some(meant) = intended_field(name, operation, accepted, fields) else { continue };
        let advice = if meant == "keyspace" || accepted.contains(&meant) {
            format!("did you mean \"{meant}\"?")
        } else if matches!(meant, "absent" | "value") && matches!(operation, "put" | "del") {
            "for a conditional write, add an \"expect\" operation before it".to_owned()
        } else {
            format!("its fields are {}, keyspace", accepted.join(", "))
        };
        return Err(format!("{operation} has no field \"{}\"; {advice}", excerpt(name)));
    }
    Ok(())
}

/// Returns the known field, of any operation, that `name` was probably meant to be.
fn intended_field(
    name: &str,
    operation: &str,
    accepted: &[&'static str],
    fields: &RawFields<'_>,
) -> Option<&'static str> {
    let word = normalized(name);
    let word = word.strip_suffix("b64").or(word.strip_suffix("base64")).unwrap_or(&word);

    let all = FIELDS.iter().flat_map(|(_, names)| *names).chain(&["keyspace"]);
    if let Some(field) = all.copied().find(|field| normalized(field) == word) {
        return Some(field);
    }

    for (only_in, field, synonyms) in SYNONYMS_IN_OPERATION {
        if *only_in == operation && synonyms.contains(&word) {
            return Some(field);
        }
    }
    for (field, synonyms) in SYNONYMS {
        if synonyms.contains(&word) {
            return Some(field);
        }
    }

    // Consider only the fields that the line lacks. If a field is present, a similar name is not a
    // misspelling of it.
    let candidates = accepted.iter().chain(&["keyspace", "absent", "prefix"]).copied();
    let mut missing = candidates.filter(|it| fields.get(it).is_none());
    missing.find(|field| is_misspelling(word, &normalized(field)))
}

fn normalized(name: &str) -> String {
    name.replace(['_', '-', ' '], "").to_lowercase()
}

/// Whether `word` is one edit away from `field`. A short field name is one edit away from many real
/// words (`tag` and `tax`). For such a name, `word` must also consist only of that name's letters.
fn is_misspelling(word: &str, field: &str) -> bool {
    let has_only_its_letters = word.len() > 1 && word.chars().all(|letter| field.contains(letter));
    strsim::osa_distance(word, field) == 1 && (field.len() > 4 || has_only_its_letters)
}

#[cfg(test)]
mod tests {
    use crate::operation::parse_operation;

    const PUT: &str = r#""op":"put","key":"k","value":"v""#;
    const RANGE: &str = r#""op":"del_range","from":"a""#;

    #[test]
    fn a_misplaced_or_misspelt_field_is_refused_with_advice() {
        for (operation, field, advice) in [
            (RANGE, "end", "did you mean \"to\"?"),
            (RANGE, "end_b64", "did you mean \"to\"?"),
            (RANGE, "To", "did you mean \"to\"?"),
            (RANGE, "too", "did you mean \"to\"?"),
            (RANGE, "before", "did you mean \"to\"?"),
            (RANGE, "prefix", "its fields are from, to, keyspace"),
            (RANGE, "prefx", "its fields are"),
            (r#""op":"del_range","to":"b""#, "form", "did you mean \"from\"?"),
            (PUT, "absent", "\"expect\" operation"),
            (PUT, "if-absent", "\"expect\" operation"),
            (PUT, "in", "did you mean \"keyspace\"?"),
            (PUT, "keysapce", "did you mean \"keyspace\"?"),
            (PUT, "tll", "did you mean \"ttl\"?"),
            (PUT, "expiresMs", "did you mean \"expires_ms\"?"),
            (r#""op":"del","key":"k""#, "value", "\"expect\" operation"),
            (
                r#""op":"incr","key":"k""#,
                "value",
                "its fields are key, by, ttl, expires_ms, keyspace",
            ),
            (r#""op":"incr","key":"k""#, "amount", "did you mean \"by\"?"),
            (r#""op":"append","prefix":"p","value":"v""#, "key", "its fields are"),
        ] {
            let line = format!(r#"{{{operation},"{field}":"x"}}"#);
            let why = parse_operation(line.as_bytes()).expect_err(&line);
            assert!(why.contains(&format!("has no field \"{field}\"; ")), "{why}");
            assert!(why.contains(advice), "{line}: {why}");
        }
    }

    #[test]
    fn other_unknown_fields_and_lines_that_beachdb_printed_are_accepted() {
        let unknown =
            ["id", "ts", "note", "tags", "tax", "tel", "form", "amount", "writer", "guess"];
        let lines = unknown.map(|field| format!(r#"{{{PUT},"{field}":"x"}}"#));
        let others = [
            format!(r#"{{{RANGE},"ts":1,"id":2}}"#),
            r#"{"op":"del","key":"k","value":null}"#.to_owned(),
            r#"{"t":"entry","key":"k","value":"v","expires_ms":5,"op":"del"}"#.to_owned(),
            r#"{"op":"commit","keyspace":"users"}"#.to_owned(),
        ];
        for line in lines.into_iter().chain(others) {
            assert!(parse_operation(line.as_bytes()).is_ok(), "{line}");
        }
        assert!(parse_operation(br#"{"t":17,"op":"del","key":"k","value":"v"}"#).is_err());
    }
}
