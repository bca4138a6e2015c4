//! The WebAssembly module for browsers. `web_ui/page/site/worker.js` calls one of two functions.
//! [`command`] runs the command line on the files that the user gave to the page. [`request`]
//! answers requests to a practice store, as the server of `beach play` would.
#![allow(non_camel_case_types, reason = "`json::fields` names the type of each field after it")]
#![expect(unsafe_code, reason = "calls of and by the script around the module")]

mod power_loss;
mod practice;

use std::cell::RefCell;
use std::ffi::OsString;
use std::io::Write;
use std::process::ExitCode;

use crate::cli::Status;
use crate::sys::streams::{stderr, stdout};
use crate::text::json::{fields, line};
use crate::{Error, commands, dump};
use practice::PracticeStore;

#[link(wasm_import_module = "host")]
unsafe extern "C" {
    /// Copies the argument of the current call to `into`. JavaScript has already passed its size.
    fn argument(into: *mut u8);
}

/// Installs the panic hook and returns the argument of the current call.
fn read_argument(size: usize) -> String {
    std::panic::set_hook(Box::new(|panic| drop(writeln!(stderr(), "error: {panic}"))));
    let mut bytes = vec![0; size];
    // SAFETY: the JavaScript caller writes `size` bytes, which is the length of the buffer.
    unsafe { argument(bytes.as_mut_ptr()) };
    String::from_utf8_lossy(&bytes).into_owned()
}

/// Runs a command line, split into words as by a shell, and returns its exit status.
#[unsafe(no_mangle)]
extern "C" fn command(size: usize) -> u8 {
    let words = crate::text::words::split(&read_argument(size)).unwrap_or_default();
    let words: Vec<_> =
        words.into_iter().map(|word| String::from_utf8_lossy(&word).into_owned()).collect();
    let program = words.first().cloned().unwrap_or_default();
    let words = words.into_iter().map(OsString::from);
    let ended = match program.as_str() {
        "beach" => commands::run(words),
        "beach-walDump" => dump::wal(words),
        "beach-sstDump" => dump::table(words),
        "beach-manifest" => dump::manifest(words),
        _ => {
            let wanted = "beach, beach-walDump, beach-sstDump or beach-manifest, and all quotes must be closed";
            let _ = writeln!(stderr(), "error: the command must begin with {wanted}");
            Status::Usage.code().into()
        }
    };
    // `ExitCode` has no accessor for its number, so find it by comparison.
    (0..u8::MAX).find(|code| ExitCode::from(*code) == ended).unwrap_or(u8::MAX)
}

thread_local! {
    static STORE: RefCell<Option<PracticeStore>> = const { RefCell::new(None) };
}

/// Handles the request `METHOD ADDRESS BODY`, whose body is in hexadecimal. Writes the response
/// body to standard output and returns the HTTP status.
#[unsafe(no_mangle)]
extern "C" fn request(size: usize) -> u16 {
    let request = read_argument(size);
    let mut parts = request.splitn(3, ' ');
    let method = parts.next().unwrap_or_default();
    let address = parts.next().unwrap_or_default();
    let body = hex::decode(parts.next().unwrap_or_default()).unwrap_or_default();

    let answer = STORE.with_borrow_mut(|store| match store {
        Some(store) => store.handle_request(method, address, &body),
        None => store.insert(PracticeStore::first()?).handle_request(method, address, &body),
    });

    let (status, body) = match answer {
        Ok(Some(body)) => (200, body),
        Ok(None) => (404, line(&fields!(error: "there is no such key"))),
        Err(Error::InvalidArgument(error)) => (400, line(&fields!(error))),
        Err(error) => (500, line(&fields!(error: error.to_string()))),
    };
    // Writing to the web page cannot fail, so the result can be ignored.
    let _ = stdout().write_all(&body);
    status
}
