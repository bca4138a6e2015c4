//! The parameters and the headers that change the meaning of a request.
//!
//! The server refuses whatever it does not understand, because a guess would do something unintended.

use std::time::Duration;

use hyper::body::Incoming;
use hyper::header::{CONTENT_ENCODING, CONTENT_RANGE, HeaderMap, TRANSFER_ENCODING};
use hyper::{Request, StatusCode};
use percent_encoding::percent_decode_str;

use super::response::HttpError;
use crate::text::parse_duration;

/// The query parameters.
pub(super) type Query = Vec<(String, Vec<u8>)>;

pub(super) fn decoded(text: &str) -> Vec<u8> {
    percent_decode_str(text).collect()
}

/// Parses a request's query parameters, each of which must be in `known` and may be given once.
pub(super) fn query_of(request: &Request<Incoming>, known: &[&str]) -> Result<Query, HttpError> {
    parse_query(request.uri().query().unwrap_or_default(), known)
}

pub(super) fn parse_query(text: &str, known: &[&str]) -> Result<Query, HttpError> {
    let mut query = Query::new();
    for part in text.split('&').filter(|it| !it.is_empty()) {
        let (name, value) = part.split_once('=').unwrap_or((part, ""));
        if !known.contains(&name) {
            let valid = match known {
                [] => "this path takes no parameters".to_owned(),
                _ => format!("valid parameters: {}", known.join(", ")),
            };
            return Err(HttpError::bad_request(format!("unknown parameter {name:?}; {valid}")));
        }
        if find(&query, name).is_some() {
            return Err(HttpError::bad_request(format!("{name}: the parameter is given twice")));
        }
        query.push((name.to_owned(), decoded(&value.replace('+', " "))));
    }
    Ok(query)
}

/// The value of a parameter, if it is given.
pub(super) fn find<'q>(query: &'q Query, name: &str) -> Option<&'q [u8]> {
    query.iter().find(|(it, _)| it == name).map(|(_, value)| &value[..])
}

/// Parses a parameter as a boolean. It is true if it has no value, and false if it is missing.
pub(super) fn flag_in(query: &Query, name: &str) -> Result<bool, HttpError> {
    match find(query, name).map(<[u8]>::to_ascii_lowercase).as_deref() {
        None | Some(b"false" | b"0") => Ok(false),
        Some(b"" | b"true" | b"1") => Ok(true),
        Some(_) => Err(HttpError::bad_request(format!("{name}: expected true, false, 1 or 0"))),
    }
}

/// Parses a parameter as a duration, if it is given.
pub(super) fn duration_in(query: &Query, name: &str) -> Result<Option<Duration>, HttpError> {
    let Some(text) = find(query, name) else { return Ok(None) };
    match parse_duration(&String::from_utf8_lossy(text)) {
        Ok(duration) => Ok(Some(duration)),
        Err(why) => Err(HttpError::bad_request(format!("{name}: {why}"))),
    }
}

/// The keyspace that a request selects.
pub(super) fn keyspace_in(query: &Query) -> &[u8] {
    find(query, "in").unwrap_or(b"default")
}

/// Fails if the body is compressed, or is only a part of its content.
pub(super) fn check_plain_body(headers: &HeaderMap) -> Result<(), HttpError> {
    if headers.contains_key(CONTENT_RANGE) {
        let what = "Content-Range is not supported: a value can only be replaced as a whole";
        return Err(HttpError::bad_request(what.to_owned()));
    }

    for (name, plain) in [(CONTENT_ENCODING, "identity"), (TRANSFER_ENCODING, "chunked")] {
        if !headers
            .get_all(&name)
            .iter()
            .all(|it| it.as_bytes().eq_ignore_ascii_case(plain.as_bytes()))
        {
            let what = format!("{name}: only {plain} is supported; send the body uncompressed");
            return Err(HttpError::Status(StatusCode::UNSUPPORTED_MEDIA_TYPE, what));
        }
    }
    Ok(())
}
