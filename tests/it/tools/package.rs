//! The repository as cargo sees it.

use crate::tidy::Tree;

/// `cargo add --git` and `cargo install --git` look at every manifest outside hidden directories, and ask which
/// package is meant if they find several.
#[test]
fn cargo_finds_one_package_in_a_clone() {
    let tree = Tree::repository();
    let is_hidden = |path: &str| path.split('/').any(|name| name.starts_with('.'));
    let found = tree.under("").filter(|(path, text)| {
        path.ends_with("Cargo.toml") && !is_hidden(path) && text.contains("[package]")
    });
    assert_eq!(found.map(|(path, _)| path).collect::<Vec<_>>(), ["Cargo.toml"]);
}
