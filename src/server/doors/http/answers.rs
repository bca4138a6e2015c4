//! HTTP responses and errors.

use std::io;

use http_body_util::channel::{Channel, Sender};
use http_body_util::{Either, Full};
use hyper::body::Bytes;
use hyper::header::{ALLOW, CONTENT_TYPE, HeaderValue, WWW_AUTHENTICATE};
use hyper::{Response, StatusCode};
use serde::Serialize;

use crate::text::{fields, json};

/// A response whose body is complete, or streamed.
pub(super) type HttpPage = Response<Either<Full<Bytes>, Channel<Bytes, io::Error>>>;

/// Why a request failed.
#[derive(Debug)]
pub(super) enum HttpRefusal {
    /// The event loop's error, which begins with its code.
    Refused(String),
    Wrong(StatusCode, String),
    /// The method is not allowed for this path. Holds the allowed methods.
    Method(&'static str),
}

impl HttpRefusal {
    pub(super) fn wrong(what: String) -> HttpRefusal {
        HttpRefusal::Wrong(StatusCode::BAD_REQUEST, what)
    }

    pub(super) fn unavailable(what: String) -> HttpRefusal {
        HttpRefusal::Wrong(StatusCode::SERVICE_UNAVAILABLE, what)
    }

    pub(super) fn forbidden(what: String) -> HttpRefusal {
        HttpRefusal::Wrong(StatusCode::FORBIDDEN, what)
    }

    /// The reply to a write was lost, so its outcome is unknown.
    pub(super) fn unknown(error: io::Error) -> HttpRefusal {
        let what = format!("the outcome is unknown: {error}");
        HttpRefusal::Wrong(StatusCode::INTERNAL_SERVER_ERROR, what)
    }

    /// Slow clients hold all the memory for requests of this size.
    pub(super) fn crowded() -> HttpRefusal {
        let what = "too many large values are on their way to slow clients; try again";
        HttpRefusal::unavailable(what.to_owned())
    }

    pub(super) fn page(self) -> HttpPage {
        let mut allowed = None;
        let (status, what) = match self {
            HttpRefusal::Wrong(status, what) => (status, what),
            HttpRefusal::Refused(why) => (status_of(&why), why),
            HttpRefusal::Method(methods) => {
                allowed = Some(HeaderValue::from_static(methods));
                let what = format!("this method is not supported here; there are {methods}");
                (StatusCode::METHOD_NOT_ALLOWED, what)
            }
        };
        let mut page = object(status, &fields!("error", error: &what));
        page.headers_mut().extend(allowed.map(|methods| (ALLOW, methods)));
        if status == StatusCode::UNAUTHORIZED {
            let how = HeaderValue::from_static("Basic realm=\"BeachDB\"");
            page.headers_mut().insert(WWW_AUTHENTICATE, how);
        }
        page
    }
}

/// The HTTP status for an error.
fn status_of(why: &str) -> StatusCode {
    match why.split(' ').next().unwrap_or_default() {
        "NOAUTH" | "WRONGPASS" => StatusCode::UNAUTHORIZED,
        "NOPERM" => StatusCode::FORBIDDEN,
        // Nothing was written, and a retry may succeed.
        "MISCONF" | "TRYAGAIN" | "CLUSTERDOWN" => StatusCode::SERVICE_UNAVAILABLE,
        _ if why.starts_with("ERR max number of clients") => StatusCode::SERVICE_UNAVAILABLE,
        _ if why.starts_with("ERR the outcome is unknown") => StatusCode::INTERNAL_SERVER_ERROR,
        _ => StatusCode::BAD_REQUEST,
    }
}

/// A response with a body.
pub(super) fn text(status: StatusCode, kind: &'static str, body: impl Into<Bytes>) -> HttpPage {
    let mut page = Response::new(Either::Left(Full::new(body.into())));
    *page.status_mut() = status;
    page.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    page
}

/// Returns a streaming response, and the sender for its body.
pub(super) fn streamed(kind: &'static str) -> (Sender<Bytes, io::Error>, HttpPage) {
    let (out, body) = Channel::new(4);
    (out, text(StatusCode::OK, kind, "").map(|_| Either::Right(body)))
}

/// A response without a body.
pub(super) fn empty(status: StatusCode) -> HttpPage {
    let mut page = Response::new(Either::Left(Full::default()));
    *page.status_mut() = status;
    page
}

/// A response with one JSON object.
pub(super) fn object(status: StatusCode, fields: &impl Serialize) -> HttpPage {
    text(status, "application/json", json::line(fields))
}
