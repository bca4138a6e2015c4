//! The pages that need no server: the practice store, and a page that examines the user's files.
//! The engine and the command line run as a WebAssembly module in a web worker.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;

use super::{MODULES, PAGE, PRACTICE_ENTRIES, STYLE, bundled, film};

/// The JavaScript modules that run the practice store in the browser. They are bundled before the
/// store page's modules.
const NEARBY: &[(&str, &str)] = modules!("site": "engine" "nearby");

/// The JavaScript modules of `examine.html`. They are bundled after the modules `escape` and `words`.
const EXAMINE: &[(&str, &str)] =
    modules!("site": "engine" "given" "views" "bytes" "saving" "stores" "value" "examine");

/// The content security policy. It forbids scripts to open connections, so the browser itself
/// ensures that no data leaves the computer.
const POLICY: &str = "<meta http-equiv=\"Content-Security-Policy\" content=\"default-src 'none'; \
    script-src 'self' file: 'wasm-unsafe-eval'; worker-src 'self' blob:; style-src 'self' file:; img-src data:; \
    base-uri 'none'; form-action 'none'\">";

/// Returns the names and contents of all files of the site. `module` is the zlib-compressed
/// WebAssembly module.
#[must_use]
pub fn files(module: &[u8]) -> Vec<(&'static str, String)> {
    let charset = "<meta charset=\"utf-8\">";
    let guarded = |page: &str| page.replacen(charset, &format!("{charset}\n{POLICY}"), 1);
    let mode = format!(
        "data-mode=\"practice\" data-entries=\"{PRACTICE_ENTRIES}\" data-disk=\"simulated\""
    );
    let practice = PAGE
        .replacen("data-mode=\"watch\"", &mode, 1)
        .replacen("/page/page.css", "page.css", 1)
        .replacen(
            "<script type=\"module\" src=\"/page/main.js\"></script>",
            "<script src=\"module.js\"></script>\n<script src=\"practice.js\"></script>",
            1,
        );

    // Use classic scripts, because a page opened from a local file may not load ES modules or fetch
    // anything.
    let script = |first: &str, parts: [&[(&str, &str)]; 2]| {
        format!("'use strict';\n{first}{}", bundled(&parts.concat()))
    };
    // Rust's string escapes are also valid in JavaScript.
    let empty_film = format!("const EMPTY_FILM = {:?};\n", film("[]"));
    let packed = BASE64_STANDARD.encode(module);
    let worker = include_str!("site/worker.js");

    let mut files = vec![
        ("index.html", guarded(&practice)),
        ("examine.html", guarded(include_str!("site/examine.html"))),
        ("page.css", STYLE.to_owned()),
        ("examine.css", include_str!("site/examine.css").to_owned()),
        ("practice.js", script(&empty_film, [NEARBY, MODULES])),
        ("examine.js", script("", [&MODULES[..2], EXAMINE])),
        (
            "module.js",
            format!("globalThis.beach = {{worker: () => {{\n{worker}}}, module: '{packed}'}};\n"),
        ),
    ];

    let names: Vec<_> = files.iter().map(|(name, _)| *name).collect();
    files.push((
        "offline.js",
        format!("const FILES = {names:?};\n\n{}", include_str!("site/offline.js")),
    ));
    files
}
