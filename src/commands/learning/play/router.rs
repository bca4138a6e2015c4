//! Routes each request to the learner's practice store, or to the store of one run of a lesson.
//!
//! Invariant: no lesson touches the learner's store, so no navigation can change the learner's keys.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use hyper::body::Incoming;
use hyper::{Method, Request, Response, StatusCode};
use parking_lot::Mutex;

use super::proxy::{Practice, Writer};
use crate::cli::{CliResult, fields};
use crate::commands::serving::demo_server::{Body, error_response, full, run_to_completion};
use crate::text::json;
use crate::web_ui::live::practice::{DEMO_PREFIX, InitialContent, SHOP};

/// A page discards a lesson's store as soon as it has recorded the lesson. Beyond this many stores, the oldest one is
/// taken to belong to a page that was closed.
const LESSONS_MAX: usize = 8;

/// How often the stores' processes are checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Debug)]
pub(super) struct Router {
    learner: Arc<Practice>,
    /// The stores of the lessons, by their numbers.
    lessons: Mutex<BTreeMap<u64, Arc<Practice>>>,
    lessons_begun: AtomicU64,
}

impl Router {
    pub(super) fn new() -> CliResult<Router> {
        let learner = Practice::begin(SHOP)?;
        Ok(Router { learner, lessons: Mutex::default(), lessons_begun: AtomicU64::new(0) })
    }

    /// Restarts each store whose process has ended. This never returns.
    pub(super) async fn supervise(self: Arc<Router>) {
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let lessons: Vec<_> = self.lessons.lock().values().cloned().collect();
            for practice in lessons.iter().chain([&self.learner]) {
                practice.restart_if_ended().await;
            }
        }
    }

    /// Handles a request from the web UI.
    pub(super) async fn handle_request(
        self: Arc<Router>,
        mut request: Request<Incoming>,
    ) -> io::Result<Response<Body>> {
        let uri = request.uri().clone();
        let address = uri.path_and_query().map_or("/", |it| it.as_str());
        if request.method() == Method::POST && uri.path() == "/lessons" {
            let content = InitialContent::from_query(uri.query().unwrap_or_default());
            return run_to_completion(async move { self.begin_lesson(content).await }).await;
        }
        if let Some(rest) = address.strip_prefix(DEMO_PREFIX) {
            *request.uri_mut() = rest.parse().map_err(io::Error::other)?;
            return Arc::clone(&self.learner).handle_request(request, Writer::Demo).await;
        }
        let Some((number, rest)) = address.strip_prefix("/lessons/").and_then(split_number) else {
            return Arc::clone(&self.learner).handle_request(request, Writer::User).await;
        };

        if request.method() == Method::DELETE && rest == "/" {
            self.end_lesson(number).await;
            return Ok(Response::new(full("")));
        }
        let Some(lesson) = self.lessons.lock().get(&number).cloned() else {
            let why = "the lesson's store was discarded".to_owned();
            return Ok(error_response(StatusCode::GONE, why));
        };
        *request.uri_mut() = rest.parse().map_err(io::Error::other)?;
        lesson.handle_request(request, Writer::User).await
    }

    /// Creates a lesson's store, and answers with the path that leads to it.
    async fn begin_lesson(&self, content: InitialContent) -> io::Result<Response<Body>> {
        let begun = tokio::task::spawn_blocking(move || Practice::begin(content)).await?;
        let lesson = begun.map_err(|error| io::Error::other(error.to_string()))?;
        let number = self.lessons_begun.fetch_add(1, Ordering::Relaxed);
        let abandoned = {
            let mut lessons = self.lessons.lock();
            lessons.insert(number, lesson);
            if lessons.len() > LESSONS_MAX { lessons.pop_first() } else { None }
        };
        if let Some((_, abandoned)) = abandoned {
            abandoned.discard().await;
        }
        Ok(Response::new(full(json::line(&fields!(path: format!("/lessons/{number}"))))))
    }

    async fn end_lesson(&self, number: u64) {
        let lesson = self.lessons.lock().remove(&number);
        if let Some(lesson) = lesson {
            lesson.discard().await;
        }
    }
}

/// Splits `7/v1/events` into 7 and `/v1/events`.
fn split_number(address: &str) -> Option<(u64, &str)> {
    let (digits, rest) = address.split_at(address.find('/')?);
    Some((digits.parse().ok()?, rest))
}
