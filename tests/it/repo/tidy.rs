//! Checks that the repository follows its own rules on module layers and dependencies, links and
//! documented guarantees.
//!
//! Each check is a function from a [`Tree`] to its findings. The tests here run it on the
//! repository. A test next to its definition runs it on a small tree that breaks the rule.
#![allow(clippy::disallowed_methods, reason = "these tests read the sources, not a store")]

mod docs;
mod layers;
mod source;

use std::collections::BTreeMap;
use std::path::Path;

use crate::support::process::Command;

/// Text files by path, relative to the repository's root.
pub(crate) struct Tree {
    files: BTreeMap<String, String>,
}

impl Tree {
    /// Builds a tree from the given paths and texts.
    fn of(files: &[(&str, &str)]) -> Tree {
        let owned = files.iter().map(|(file, text)| ((*file).to_owned(), (*text).to_owned()));
        Tree { files: owned.collect() }
    }

    /// Reads the files of the repository that git tracks or would track. Without git, reads
    /// everything except build output.
    pub(crate) fn repository() -> Tree {
        let root = Path::new(env!("CARGO_MANIFEST_DIR"));
        let names = listed_by_git(root).unwrap_or_else(|| {
            let mut names = Vec::new();
            walk(root, "", &mut names);
            names
        });
        let read = |name: String| {
            let bytes = std::fs::read(root.join(&name)).ok()?;
            // A binary file, such as an image, is listed with an empty text.
            Some((name, String::from_utf8(bytes).unwrap_or_default()))
        };
        let tree = Tree { files: names.into_iter().filter_map(read).collect() };
        assert!(tree.files.contains_key("src/lib.rs"), "found no sources in {}", root.display());
        tree
    }

    /// The files whose path begins with `start`.
    pub(crate) fn under<'a>(&'a self, start: &str) -> impl Iterator<Item = (&'a str, &'a str)> {
        let begins = move |(file, _): &(&str, &str)| file.starts_with(start);
        self.files.iter().map(|(file, text)| (file.as_str(), text.as_str())).filter(begins)
    }
}

fn listed_by_git(root: &Path) -> Option<Vec<String>> {
    let args = ["ls-files", "-z", "--cached", "--others", "--exclude-standard"];
    let output = Command::toolchain("git").arg("-C").arg(root).args(args).output().ok()?;
    let names = String::from_utf8(output.stdout).ok().filter(|_| output.status.success())?;
    let names: Vec<String> =
        names.split('\0').filter(|name| !name.is_empty()).map(str::to_owned).collect();
    // If the package is unpacked inside another repository, git lists the outer repository's files.
    names.iter().any(|name| name == "src/lib.rs").then_some(names)
}

fn walk(root: &Path, dir: &str, names: &mut Vec<String>) {
    for entry in std::fs::read_dir(root.join(dir)).expect("a directory just listed").flatten() {
        let Ok(name) = entry.file_name().into_string() else { continue };
        let path = if dir.is_empty() { name } else { format!("{dir}/{name}") };
        match entry.file_type() {
            Ok(kind) if kind.is_dir() && !matches!(path.as_str(), ".git" | "target") => {
                walk(root, &path, names);
            }
            Ok(kind) if kind.is_file() => names.push(path),
            _ => {}
        }
    }
}

/// Fails with all findings, one per line.
fn assert_none(findings: &[String]) {
    assert!(findings.is_empty(), "\n{}\n", findings.join("\n"));
}

#[test]
fn modules_use_only_what_the_table_allows() {
    assert_none(&layers::breaches(&Tree::repository()));
}

#[test]
fn the_modules_form_no_cycle() {
    assert_none(&layers::upward_dependencies(&layers::LAYERS));
}

#[test]
fn unsafe_stays_where_it_is_expected() {
    assert_none(&layers::unsafe_code(&Tree::repository()));
}

#[test]
fn every_source_file_is_part_of_the_crate() {
    assert_none(&layers::unreachable_files(&Tree::repository()));
}

#[test]
fn tests_start_their_children_through_the_shared_command() {
    assert_none(&layers::unguarded_children(&Tree::repository()));
}

#[test]
fn only_the_vfs_syncs_files() {
    assert_none(&layers::direct_syncs(&Tree::repository()));
}

#[test]
fn no_comment_names_a_missing_page() {
    let tree = Tree::repository();
    assert_none(&docs::dead_paths(&tree));
}

#[test]
fn every_page_is_reachable() {
    assert_none(&docs::unreachable_pages(&Tree::repository()));
}

#[test]
fn every_numbered_list_counts_up() {
    assert_none(&docs::misnumbered_items(&Tree::repository()));
}

#[test]
fn every_documented_guarantee_has_a_test() {
    assert_none(&docs::untested_guarantees(&Tree::repository()));
}
