//! The page that shows a store at work, or replays a manifest: files for browsers, without a build step.
//!
//! ```text
//! events ── player ── state ── scene ── draw
//! ```
//!
//! Invariant: the picture depends only on the events, whether they are live, recorded, or taken from a manifest.

/// The number of entries at which the memtable of a practice store is full.
#[cfg(any(feature = "server", feature = "browser", feature = "site"))]
pub(crate) const PRACTICE_ENTRIES: u64 = 4;

const PAGE: &str = include_str!("page.html");
const STYLE: &str = include_str!("page.css");

/// The page of a cluster, which shares texts and styles with that of a store.
#[cfg(feature = "server")]
const CLUSTER: &str = include_str!("cluster.html");
#[cfg(feature = "server")]
const CLUSTER_STYLE: &str = include_str!("cluster.css");

macro_rules! modules {
    ($($name:literal)*) => { &[$(($name, include_str!(concat!($name, ".js")))),*] };
}

#[cfg(feature = "site")]
pub mod site;

/// The script's modules; each comes after those that it uses.
const MODULES: &[(&str, &str)] = modules!(
    "words" "axis" "state" "scene" "draw" "gauges" "panels" "timeline" "player" "film" "store" "parts" "practice" "plug"
    "keyboard" "main"
);

/// The additional modules of the cluster page.
#[cfg(feature = "server")]
const CLUSTER_MODULES: &[(&str, &str)] = modules!("news" "cluster");

/// The content security policy for pages from a server: they may use that server, and nothing else.
#[cfg(feature = "server")]
pub(crate) const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; \
    img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// What users can do on the page.
#[cfg(feature = "server")]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PageMode {
    /// Get keys.
    Watch,
    /// Put and delete keys as well.
    Write,
    /// All that, and kill the store: one of its own, with this many entries per memtable.
    Practice(u64),
    /// Watch and control the servers of a cluster, instead of a store.
    Cluster,
}

/// The page of a store.
#[cfg(feature = "server")]
pub(crate) fn front(mode: PageMode) -> String {
    let mode = match mode {
        PageMode::Watch => return PAGE.to_owned(),
        PageMode::Cluster => return CLUSTER.to_owned(),
        PageMode::Write => "data-mode=\"write\"".to_owned(),
        PageMode::Practice(entries) => format!("data-mode=\"practice\" data-entries=\"{entries}\""),
    };
    PAGE.replacen("data-mode=\"watch\"", &mode, 1)
}

/// The film into which the page puts what it has recorded.
#[cfg(feature = "server")]
static EMPTY_FILM: std::sync::LazyLock<String> = std::sync::LazyLock::new(|| film("[]"));

/// The content and type of a file that the page requests below `/page/`.
#[cfg(feature = "server")]
pub(crate) fn file(name: &str) -> Option<(&'static str, &'static str)> {
    match name {
        "page.css" => return Some(("text/css", STYLE)),
        "cluster.css" => return Some(("text/css", CLUSTER_STYLE)),
        "film.html" => return Some(("text/html", &EMPTY_FILM)),
        _ => {}
    }
    let name = name.strip_suffix(".js")?;
    let source = MODULES.iter().chain(CLUSTER_MODULES).find(|(it, _)| *it == name)?.1;
    Some(("text/javascript", source))
}

/// A single file that plays events, a JSON array, without a server.
pub(crate) fn film(events: &str) -> String {
    // `<` is escaped, so that no key can close the element.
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
    // Placeholders are searched only in the template, not in what replaces them.
    let (mut page, mut rest) = (String::new(), PAGE);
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

/// All modules in one script: each becomes a function that returns its exports.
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
            let line = line
                .strip_prefix("export ")
                .inspect(|declaration| {
                    let words = declaration.trim_start_matches("async ").split([' ', '(', '=']);
                    exports.extend(words.skip(1).find(|word| !word.is_empty()));
                })
                .unwrap_or(line);
            script += line;
            script.push('\n');
        }
        script += &format!("return {{{}}};\n}})();\n", exports.join(", "));
    }
    script
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Keys that look like the end of the element, or like placeholders, have no effect on the page.
    #[test]
    fn no_key_leaves_its_place() {
        let keys = r#"["</script><script>alert(1)</script>","<link rel=\"stylesheet\"","<!--"]"#;
        let (page, empty) = (film(keys), film("[]"));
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

    /// It contains no reference to another address.
    #[test]
    fn a_film_loads_nothing() {
        let page = film("[]");
        for word in ["http://", "https://", "src=", "@import", "url(", "import "] {
            assert!(!page.contains(word), "{word}");
        }
    }
}
