//! Checks that cargo can install the package from a clone of the repository.

use crate::repo::tidy::Tree;

/// `cargo add --git` and `cargo install --git` read every `Cargo.toml` outside hidden directories,
/// and require a package name if they find several packages.
#[test]
fn cargo_finds_one_package_in_a_clone() {
    let tree = Tree::repository();
    let is_hidden = |path: &str| path.split('/').any(|name| name.starts_with('.'));
    let found = tree.under("").filter(|(path, text)| {
        path.ends_with("Cargo.toml") && !is_hidden(path) && text.contains("[package]")
    });
    assert_eq!(found.map(|(path, _)| path).collect::<Vec<_>>(), ["Cargo.toml"]);
}
