//! Pages of folders, keys with their TTLs, and the hints of an empty listing.

use crate::support::TestDir;

#[test]
fn pages_of_any_size_list_each_folder_once() {
    let place = TestDir::with(&["a/1", "a/2", "b/1", "b/2", "c", "d/1"].map(|key| (key, "")));
    for size in ["1", "2", "3"] {
        let mut listed = String::new();
        let mut from = String::new();
        for _ in 0..5 {
            let words =
                ["keys", "--delimiter", "/", "--limit", size, "--enc", "escape", "--from", &from];
            listed += place.run(words).expect(0).text();
            from = listed.lines().last().expect("a line").to_owned() + "\\0";
        }
        assert_eq!(listed, "a/\nb/\nc\nd/\n", "pages of {size}");
    }
}

#[test]
fn keys_are_listed_with_their_expiry_times_and_without_their_values() {
    let place = TestDir::with(&[("a", "value")]);
    place.run(["scan", "--keys-only", "--ttl"]).expect(0).prints("a\t-\n");
}

#[test]
fn only_an_empty_listing_with_a_confused_argument_gives_a_hint() {
    let place = TestDir::with(&[("user:1", "ada")]);
    place.run(["scan", "user:*"]).expect(0).prints("").stderr_has("use --match");
    place.run(["keys", "user:"]).expect(0).prints("").stderr_has("use --prefix");
    for words in [["scan", "order:"], ["keys", "order:*"], ["keys", "user:1"]] {
        place.run(words).expect(0).quietly();
    }
}
