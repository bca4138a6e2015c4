//! Checks the documentation: every page is reachable, every guarantee has tests, and every page that a
//! comment names exists. `.ci/book` checks the links.

use std::collections::{BTreeMap, BTreeSet};

use super::Tree;

/// The pages from which every other page must be reachable.
const ENTRY_PAGES: &[&str] = &["README.md"];

/// The pages with numbered guarantees, each with the letter that its ids start with.
const GUARANTEE_PAGES: &[(&str, char)] =
    &[("docs/reference/guarantees.md", 'S'), ("docs/internals/durability.md", 'D')];

/// The file that has a row of tests for each guarantee.
const PROOFS: &str = "tests/guarantees.txt";

/// The number of guarantees that may lack a test. It must only decrease.
const UNPROVEN_MAX: usize = 0;

/// Finds paths in `docs` that a comment, a message or a script names, but that do not exist.
pub(super) fn dead_paths(tree: &Tree) -> Vec<String> {
    let is_in_path = |c: char| c.is_ascii_alphanumeric() || "/-_.".contains(c);
    let mut found = Vec::new();
    let exists = |path: &str| {
        tree.files.contains_key(path) || tree.under(&format!("{path}/")).next().is_some()
    };
    // The tests in this file name missing pages on purpose, and the fixtures never change.
    let is_exempt = |file: &str| file == file!() || file.starts_with("fixtures/");
    for (file, text) in tree.under("").filter(|(file, _)| !is_exempt(file)) {
        for word in text.split(|c| !is_in_path(c)) {
            let word = word.strip_prefix("REPO").unwrap_or(word);
            let path = word.trim_start_matches(['.', '/']).trim_end_matches(['.', '/']);
            let has_placeholder = path.contains("NAME");
            if path.starts_with("docs/") && !has_placeholder && !exists(path) {
                found.push(format!("{file}: there is no {path}"));
            }
        }
    }
    found
}

/// Finds pages in `docs` that cannot be reached from [`ENTRY_PAGES`].
pub(super) fn unreachable_pages(tree: &Tree) -> Vec<String> {
    let mut seen = BTreeSet::new();
    let mut next: Vec<String> = ENTRY_PAGES.iter().map(|&page| page.to_owned()).collect();
    while let Some(page) = next.pop() {
        let Some(text) = tree.files.get(&page).filter(|_| page.ends_with(".md")) else { continue };
        if seen.insert(page.clone()) {
            next.extend(linked_files(&page, text));
        }
    }
    let all = pages(tree).filter(|(page, _)| page.starts_with("docs/") && !seen.contains(*page));
    all.map(|(page, _)| format!("{page}: no link leads here")).collect()
}

/// Finds items of numbered lists that neither begin a list nor follow the previous number. A rendered page
/// would renumber them, and no longer agree with the comments that cite those numbers.
pub(super) fn misnumbered_items(tree: &Tree) -> Vec<String> {
    let mut found = Vec::new();
    for (page, text) in pages(tree) {
        let mut previous = 0;
        let mut is_code = false;
        for (index, line) in text.lines().enumerate() {
            is_code ^= line.starts_with("```");
            let number = line.split_once(". ").and_then(|(start, _)| start.parse::<u32>().ok());
            if !is_code && let Some(number) = number {
                if number != 1 && number != previous + 1 {
                    found.push(format!("{page}:{}: item {number} follows {previous}", index + 1));
                }
                previous = number;
            }
        }
    }
    found
}

/// Finds guarantees without a row in [`PROOFS`], rows without a guarantee, and rows that name a
/// missing test. Also reports if too many guarantees have no test.
pub(super) fn untested_guarantees(tree: &Tree) -> Vec<String> {
    let mut found = Vec::new();
    let promised = guarantee_ids(tree, &mut found);
    let proofs = tree.files.get(PROOFS).map(|text| test_rows(text, &mut found)).unwrap_or_default();
    let tests = test_names(tree);
    let missing =
        promised.difference(&proofs.keys().cloned().collect()).cloned().collect::<Vec<_>>();
    found.extend(missing.iter().map(|id| format!("{PROOFS}: no row for {id}")));
    for (id, names) in &proofs {
        if !promised.contains(id) {
            found.push(format!("{PROOFS}: {id} is promised nowhere"));
        }
        let lost = names.iter().filter(|name| !tests.contains(name.as_str()));
        found.extend(lost.map(|name| format!("{PROOFS}: {id}: there is no test {name}")));
    }
    let unproven = proofs.values().filter(|names| names.is_empty()).count();
    if unproven > UNPROVEN_MAX {
        found.push(format!("{PROOFS}: {unproven} rows without a test, limit is {UNPROVEN_MAX}"));
    }
    found
}

fn pages(tree: &Tree) -> impl Iterator<Item = (&str, &str)> {
    tree.under("").filter(|(file, _)| file.ends_with(".md"))
}

/// Returns the files that a page links to.
fn linked_files(page: &str, text: &str) -> Vec<String> {
    let targets = text.split("](").skip(1).filter_map(|rest| rest.split([')', ' ', '#']).next());
    targets.filter_map(|target| resolve(page, target)).collect()
}

/// Returns the file that a relative path on `page` refers to, unless it leaves the repository.
fn resolve(page: &str, path: &str) -> Option<String> {
    let mut parts: Vec<&str> = page.split('/').collect();
    parts.pop();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => drop(parts.pop()?),
            _ => parts.push(part),
        }
    }
    Some(parts.join("/"))
}

/// Returns the ids of all guarantees, which are written as `**S1**` after an anchor. Adds a finding
/// if an anchor is missing, or if the ids do not strictly ascend.
fn guarantee_ids(tree: &Tree, found: &mut Vec<String>) -> BTreeSet<String> {
    let mut promised = BTreeSet::new();
    for (page, letter) in GUARANTEE_PAGES {
        let Some(text) = tree.files.get(*page) else { continue };
        let mut last = 0;
        for (index, line) in text.lines().enumerate() {
            let Some(number) = bold_number(line, *letter) else { continue };
            let id = format!("{letter}{number}");
            if number <= last {
                found.push(format!("{page}:{}: {id} does not rise", index + 1));
            }
            if !line.contains(&format!("<a id=\"{}\">", id.to_lowercase())) {
                found.push(format!("{page}:{}: {id} has no anchor", index + 1));
            }
            last = number;
            promised.insert(id);
        }
    }
    promised
}

/// The number in `**S1**`.
fn bold_number(line: &str, letter: char) -> Option<u32> {
    let (_, rest) = line.split_once(&format!("**{letter}"))?;
    rest.split_once("**")?.0.parse().ok()
}

/// Parses the rows of the form `S1 a_test another_test`.
fn test_rows(text: &str, found: &mut Vec<String>) -> BTreeMap<String, Vec<String>> {
    let mut rows = BTreeMap::new();
    for line in text.lines() {
        let mut words = line.split_whitespace();
        let Some(id) = words.next() else { continue };
        let is_promise = GUARANTEE_PAGES.iter().any(|(_, letter)| {
            id.strip_prefix(*letter).is_some_and(|number| number.parse::<u32>().is_ok())
        });
        if is_promise && rows.insert(id.to_owned(), words.map(str::to_owned).collect()).is_some() {
            found.push(format!("{PROOFS}: {id} has two rows"));
        }
    }
    rows
}

/// The names of all tests in `src` and `tests`.
fn test_names(tree: &Tree) -> BTreeSet<&str> {
    let files =
        tree.under("").filter(|(file, _)| file.starts_with("src/") || file.starts_with("tests/"));
    let starts = files.flat_map(|(_, text)| text.split("#[test]").skip(1));
    starts.filter_map(|rest| rest.split_once("fn ")?.1.split('(').next()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dead_path_in_a_comment_is_found() {
        let source =
            "// See docs/a.md, `docs/json/NAME.json` and docs/. include_str!(\"../docs/b.md\")";
        let tree = Tree::of(&[("docs/a.md", ""), ("src/lib.rs", source)]);
        assert_eq!(dead_paths(&tree), ["src/lib.rs: there is no docs/b.md"]);
    }

    /// A page that is linked only indirectly is reachable. A page that has only outgoing links is
    /// not.
    #[test]
    fn an_unreachable_page_is_found() {
        let tree = Tree::of(&[
            ("README.md", "[a](docs/a.md)"),
            ("docs/a.md", "[b](formats/b.md)"),
            ("docs/formats/b.md", ""),
            ("docs/c.md", "[a](a.md)"),
        ]);
        assert_eq!(unreachable_pages(&tree), ["docs/c.md: no link leads here"]);
    }

    #[test]
    fn a_repeated_item_of_a_list_is_found() {
        let tree = Tree::of(&[("a.md", "1. a\n2. b\n2. b\n3. c\n\n1. d\n```\n7. e\n```\n2. f")]);
        assert_eq!(misnumbered_items(&tree), ["a.md:3: item 2 follows 2"]);
    }

    /// The guarantees and their rows have one error of each kind.
    #[test]
    fn a_guarantee_without_a_test_is_found() {
        let tree = Tree::of(&[
            (
                "docs/reference/guarantees.md",
                "<a id=\"s1\"></a>**S1** a\n<a id=\"s2\"></a>**S2** b\n**S2** c\n<a id=\"s3\"></a>**S3** d",
            ),
            ("tests/guarantees.txt", "# S3 is a comment\nS1  it_holds lost\nS2\nS2\n\nS4\n"),
            ("src/lib.rs", "#[test] fn it_holds() {} fn lost() {}"),
        ]);
        let expected = [
            "docs/reference/guarantees.md:3: S2 does not rise",
            "docs/reference/guarantees.md:3: S2 has no anchor",
            "tests/guarantees.txt: S2 has two rows",
            "tests/guarantees.txt: no row for S3",
            "tests/guarantees.txt: S1: there is no test lost",
            "tests/guarantees.txt: S4 is promised nowhere",
            "tests/guarantees.txt: 2 rows without a test, limit is 0",
        ];
        assert_eq!(untested_guarantees(&tree), expected);
    }
}
