//! The web UI, which shows a running store or replays a manifest. It consists of static files and
//! has no build step.
//!
//! ```text
//! events ── player ── state ── scene ── draw
//! ```
//!
//! Invariant: the rendering depends only on the events, whether they are live, recorded, or taken
//! from a manifest.

/// The number of entries at which the memtable of a practice store is full.
#[cfg(any(all(feature = "server", unix), feature = "browser", feature = "site"))]
pub(crate) const PRACTICE_ENTRIES: u64 = 4;

const PAGE: &str = include_str!("page/page.html");
const STYLE: &str = include_str!("page/page.css");

/// The cluster page, which shares texts and styles with the store page.
#[cfg(all(feature = "server", unix))]
const CLUSTER: &str = include_str!("page/cluster.html");
#[cfg(all(feature = "server", unix))]
const CLUSTER_STYLE: &str = include_str!("page/cluster.css");

macro_rules! modules {
    ($folder:literal: $($name:literal)*) => {
        &[$(($name, include_str!(concat!($folder, "/", $name, ".js")))),*]
    };
}

#[cfg(feature = "site")]
pub mod site;

/// The JavaScript modules, each listed after the modules that it imports.
const MODULES: &[(&str, &str)] = modules!("page":
    "escape" "words" "axis" "labels" "values" "state" "reads" "scene" "draw" "gauges" "panels" "timeline" "player" "film"
    "store" "parts" "practice" "lessons" "lesson_steps" "lesson" "lesson_view" "plug" "keyboard" "keys" "tabs" "main"
);

/// The additional modules of the cluster page.
#[cfg(all(feature = "server", unix))]
const CLUSTER_MODULES: &[(&str, &str)] = modules!("page": "news" "cluster");

/// The content security policy for pages from a server: they may access only that server.
#[cfg(all(feature = "server", unix))]
pub(crate) const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; \
    img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// What users can do on the page.
#[cfg(all(feature = "server", unix))]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PageMode {
    /// Get keys.
    Watch,
    /// Get keys, because the user's role allows no more.
    Reader,
    /// Put and delete keys as well.
    Write,
    /// Get, put and delete keys, and kill the store. The store exists only for practice, and its
    /// memtable holds this many entries.
    Practice(u64),
    /// Watch and control the servers of a cluster, instead of a store.
    Cluster,
}

/// Returns the HTML of the front page for this mode.
#[cfg(all(feature = "server", unix))]
pub(crate) fn front(mode: PageMode) -> String {
    let mode = match mode {
        PageMode::Watch => return PAGE.to_owned(),
        PageMode::Reader => {
            return PAGE.replacen("without <code>--page write</code>", "for this user", 1);
        }
        PageMode::Cluster => return CLUSTER.to_owned(),
        PageMode::Write => "data-mode=\"write\"".to_owned(),
        PageMode::Practice(entries) => format!("data-mode=\"practice\" data-entries=\"{entries}\""),
    };
    PAGE.replacen("data-mode=\"watch\"", &mode, 1)
}

/// An empty replay page, into which the web UI inserts the events that it has recorded.
#[cfg(all(feature = "server", unix))]
static EMPTY_FILM: std::sync::LazyLock<String> = std::sync::LazyLock::new(|| film("[]"));

/// Returns the content type and the content of a file below `/page/`.
#[cfg(all(feature = "server", unix))]
pub(crate) fn file(name: &str) -> Option<(&'static str, &'static str)> {
    match name {
        "page.css" => return Some(("text/css", STYLE)),
        "cluster.css" => return Some(("text/css", CLUSTER_STYLE)),
        "film.html" => return Some(("text/html", &EMPTY_FILM)),
        _ => {}
    }
    let name = name.strip_suffix(".js")?;
    let &(_, source) = MODULES.iter().chain(CLUSTER_MODULES).find(|(it, _)| *it == name)?;
    Some(("text/javascript", source))
}

/// Returns a self-contained HTML page that replays `events`, a JSON array, without a server.
pub(crate) fn film(events: &str) -> String {
    // Escape `<`, so that a key in the events cannot close the `<script>` element.
    let events = events.replace('<', "\\u003c");
    let parts = [
        ("data-mode=\"watch\"", "data-mode=\"film\"".to_owned()),
        ("<meta charset=\"utf-8\">", format!("<meta charset=\"utf-8\">\n{FILM_POLICY}")),
        ("<link rel=\"stylesheet\" href=\"/page/page.css\">", format!("<style>{STYLE}</style>")),
        (
            "<script type=\"module\" src=\"/page/main.js\"></script>",
            format!(
                "<script id=\"film\" type=\"application/json\">{events}</script>\n<script type=\"module\">{}</script>",
                bundled(MODULES)
            ),
        ),
    ];

    // Search for placeholders only in the template, not in the inserted content.
    let mut page = String::new();
    let mut rest = PAGE;
    for (mark, content) in parts {
        let (before, after) = rest.split_once(mark).unwrap_or((rest, ""));
        page.push_str(before);
        page.push_str(&content);
        rest = after;
    }
    page + rest
}

const FILM_POLICY: &str = "<meta http-equiv=\"Content-Security-Policy\" content=\"default-src 'none'; \
    style-src 'unsafe-inline'; script-src 'unsafe-inline'; img-src data:\">";

/// Bundles modules into one script. Each module becomes a function that returns its exports.
fn bundled(modules: &[(&str, &str)]) -> String {
    let mut script = String::new();
    for (name, source) in modules {
        let mut exports = Vec::new();
        script += &format!("const {name}_js = (() => {{\n");
        for line in source.lines() {
            let imported = line.strip_prefix("import ").and_then(|it| it.split_once(" from '"));
            if let Some((names, from)) = imported {
                let names = names.trim_start_matches("* as ");
                script += &format!(
                    "const {names} = {}_js;\n",
                    from.trim_start_matches(['.', '/']).trim_end_matches(".js';")
                );
                continue;
            }

            if let Some(declaration) = line.strip_prefix("export ") {
                let words = declaration.trim_start_matches("async ").split([' ', '(', '=']);
                exports.extend(words.skip(1).find(|word| !word.is_empty()));
                script += declaration;
            } else {
                script += line;
            }
            script.push('\n');
        }
        script += &format!("return {{{}}};\n}})();\n", exports.join(", "));
    }
    script
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Keys that look like `</script>` or like the template's placeholders do not change the
    /// structure of the page.
    #[test]
    fn keys_cannot_inject_html() {
        let keys = r#"["</script><script>alert(1)</script>","<link rel=\"stylesheet\"","<!--"]"#;
        let page = film(keys);
        let empty = film("[]");
        for word in ["<script", "</script", "<!--"] {
            assert_eq!(page.matches(word).count(), empty.matches(word).count(), "{word}");
        }
        let inner = page
            .split_once("application/json\">")
            .and_then(|(_, rest)| rest.split_once("</script>"));
        let read: serde_json::Value =
            serde_json::from_str(inner.expect("the events").0).expect("JSON");
        assert_eq!(read, serde_json::from_str::<serde_json::Value>(keys).expect("JSON"));
    }

    /// A replay page contains no reference to an external resource.
    #[test]
    fn a_film_loads_nothing() {
        let page = film("[]");
        for word in ["http://", "https://", "src=", "@import", "url(", "import "] {
            assert!(!page.contains(word), "{word}");
        }
    }
}
