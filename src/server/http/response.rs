//! HTTP responses and errors.

use std::io;

use http_body_util::channel::{Channel, Sender};
use http_body_util::{Either, Full};
use hyper::body::Bytes;
use hyper::header::{ALLOW, CONTENT_TYPE, HeaderValue, WWW_AUTHENTICATE};
use hyper::{Response, StatusCode};
use serde::Serialize;

use crate::Error;
use crate::error::ErrorClass;
use crate::server::commands::UNDONE;
use crate::server::request_error::{
    OUTCOME_UNKNOWN, TOO_MANY_CLIENTS, TRANSACTION_TOO_LARGE, error_code,
};
use crate::text::{fields, json};

/// A response whose body is complete, or streamed.
pub(super) type HttpResponse = Response<Either<Full<Bytes>, Channel<Bytes, io::Error>>>;

/// Why a request failed.
#[derive(Debug)]
pub(super) enum HttpError {
    /// An error reply from the event loop. It begins with a RESP error code, such as `ERR`.
    Command(String),
    /// An error of the store that this thread has met by itself.
    Store(Error),
    Status(StatusCode, String),
    /// The method is not allowed for this path. Holds the allowed methods.
    MethodNotAllowed(&'static str),
}

impl HttpError {
    pub(super) fn bad_request(what: String) -> HttpError {
        HttpError::Status(StatusCode::BAD_REQUEST, what)
    }

    pub(super) fn unavailable(what: String) -> HttpError {
        HttpError::Status(StatusCode::SERVICE_UNAVAILABLE, what)
    }

    pub(super) fn forbidden(what: String) -> HttpError {
        HttpError::Status(StatusCode::FORBIDDEN, what)
    }

    /// Returns the error for a write whose reply was lost, so that its outcome is unknown.
    pub(super) fn outcome_unknown(error: io::Error) -> HttpError {
        let what = format!("the outcome is unknown: {error}");
        HttpError::Status(StatusCode::INTERNAL_SERVER_ERROR, what)
    }

    /// Returns the error for a request that got no memory, because slow clients hold all the memory
    /// for requests of its size.
    pub(super) fn memory_exhausted() -> HttpError {
        let what =
            "not enough memory: too many large values are in transit for slow clients; try again";
        HttpError::unavailable(what.to_owned())
    }

    /// Returns the status and the message.
    pub(super) fn into_parts(self) -> (StatusCode, String) {
        match self {
            HttpError::Status(status, what) => (status, what),
            HttpError::Command(why) => (status_of(&why), why),
            HttpError::Store(error) => (status_of_error(&error), error.to_string()),
            HttpError::MethodNotAllowed(methods) => {
                let what = format!("method not allowed for this path; allowed methods: {methods}");
                (StatusCode::METHOD_NOT_ALLOWED, what)
            }
        }
    }

    pub(super) fn into_response(self) -> HttpResponse {
        let allowed = match self {
            HttpError::MethodNotAllowed(methods) => Some(HeaderValue::from_static(methods)),
            _ => None,
        };
        let (status, what) = self.into_parts();

        let mut response = object(status, &fields!("error", error: &what));
        if let Some(methods) = allowed {
            response.headers_mut().insert(ALLOW, methods);
        }
        ask_for_login(&mut response);
        response
    }
}

/// Adds the header that makes a browser ask for a password, if the response has the status 401.
pub(super) fn ask_for_login(response: &mut HttpResponse) {
    if response.status() == StatusCode::UNAUTHORIZED {
        let how = HeaderValue::from_static("Basic realm=\"BeachDB\"");
        response.headers_mut().insert(WWW_AUTHENTICATE, how);
    }
}

/// The HTTP status for an error. A transaction that was rolled back gets the status of its cause.
pub(super) fn status_of(why: &str) -> StatusCode {
    if let Some((_, cause)) = why.strip_prefix(UNDONE).and_then(|rest| rest.split_once(": ")) {
        return status_of(cause);
    }

    match error_code(why) {
        "NOAUTH" | "WRONGPASS" => StatusCode::UNAUTHORIZED,
        "NOPERM" => StatusCode::FORBIDDEN,
        // Nothing was written, and a retry may succeed.
        "MISCONF" | "OOM" | "TRYAGAIN" | "CLUSTERDOWN" => StatusCode::SERVICE_UNAVAILABLE,
        _ if why == TOO_MANY_CLIENTS => StatusCode::SERVICE_UNAVAILABLE,
        _ if why == TRANSACTION_TOO_LARGE => StatusCode::PAYLOAD_TOO_LARGE,
        _ if why.starts_with(OUTCOME_UNKNOWN) => StatusCode::INTERNAL_SERVER_ERROR,
        _ => ErrorClass::of_reply(why)
            .map_or(StatusCode::BAD_REQUEST, |(class, _)| status_of_class(class)),
    }
}

fn status_of_error(error: &Error) -> StatusCode {
    match error {
        Error::BeginAgain(_) => StatusCode::GONE,
        // The server is stopping, or is reopening its store.
        Error::Closed => StatusCode::SERVICE_UNAVAILABLE,
        _ => status_of_class(error.class()),
    }
}

fn status_of_class(class: ErrorClass) -> StatusCode {
    match class {
        ErrorClass::Invalid => StatusCode::BAD_REQUEST,
        ErrorClass::Conflict => StatusCode::SERVICE_UNAVAILABLE,
        ErrorClass::Corruption | ErrorClass::Failure => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

impl From<Error> for HttpError {
    fn from(error: Error) -> HttpError {
        match error {
            Error::NotInMemory => HttpError::memory_exhausted(),
            error => HttpError::Store(error),
        }
    }
}

/// A response with a body.
pub(super) fn text(status: StatusCode, kind: &'static str, body: impl Into<Bytes>) -> HttpResponse {
    let mut response = Response::new(Either::Left(Full::new(body.into())));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    response
}

/// Returns a streaming response, and the sender for its body.
pub(super) fn streamed(kind: &'static str) -> (Sender<Bytes, io::Error>, HttpResponse) {
    let (out, body) = Channel::new(4);
    (out, text(StatusCode::OK, kind, "").map(|_| Either::Right(body)))
}

/// A response without a body.
pub(super) fn empty(status: StatusCode) -> HttpResponse {
    let mut response = Response::new(Either::Left(Full::default()));
    *response.status_mut() = status;
    response
}

/// A response with one JSON object.
pub(super) fn object(status: StatusCode, fields: &impl Serialize) -> HttpResponse {
    text(status, "application/json", json::line(fields))
}
