//! Makes the names of similar files equal, so that crash tests can group the calls on them.

/// Replaces the numbers, hashes and random suffixes in a path with `#`.
pub(crate) fn mask_name(path: &str) -> String {
    let names = path.split('/').enumerate();
    let masked: Vec<String> = names.map(|(depth, name)| mask_component(name, depth)).collect();
    masked.join("/")
}

/// Masks one component of a path, which has `depth` components before it.
fn mask_component(name: &str, depth: usize) -> String {
    // The first two digits of a hash often name a subdirectory, as in Git's `objects/ab`.
    if depth > 0 && name.len() == 2 && is_hexadecimal(name) {
        return "#".to_owned();
    }
    match name.split_once("tmp") {
        Some((start, suffix)) if !suffix.is_empty() => mask_words(start) + "tmp#",
        _ => mask_words(name),
    }
}

fn is_hexadecimal(word: &str) -> bool {
    word.bytes().all(|byte| byte.is_ascii_hexdigit())
}

fn mask_words(name: &str) -> String {
    let mut masked = String::new();
    for part in name.split_inclusive(|c: char| !c.is_ascii_alphanumeric()) {
        let word = part.trim_end_matches(|c: char| !c.is_ascii_alphanumeric());
        let stem = word.trim_end_matches(|c: char| c.is_ascii_digit());
        let has = |test: fn(&u8) -> bool| stem.bytes().skip(1).any(|byte| test(&byte));
        let is_hash = word.len() >= 8 && is_hexadecimal(word);
        let is_random = stem.contains(|c: char| c.is_ascii_digit())
            || (word.len() >= 6 && has(u8::is_ascii_uppercase) && has(u8::is_ascii_lowercase));

        if is_hash || is_random {
            masked.push('#');
        } else if stem == word {
            masked.push_str(word);
        } else {
            masked.push_str(stem);
            masked.push('#');
        }
        masked.push_str(&part[word.len()..]);
    }
    masked
}

#[cfg(test)]
mod tests {
    use super::mask_name;

    #[test]
    fn numbers_hashes_and_random_suffixes_are_masked() {
        for (path, masked) in [
            (".", "."),
            ("settings.new", "settings.new"),
            ("settings.tmp", "settings.tmp"),
            ("db/000012.wal", "db/#.wal"),
            ("MANIFEST-000004", "MANIFEST-#"),
            ("mail/7/part12", "mail/#/part#"),
            (".git/objects/ab", ".git/objects/#"),
            (".git/objects/c3/deadbeefcafe", ".git/objects/#/#"),
            (".git/objects/3f/tmp_obj_qwerty", ".git/objects/#/tmp#"),
            ("sedAbCdEf", "#"),
            ("größe1", "größe#"),
        ] {
            assert_eq!(mask_name(path), masked, "{path}");
        }
    }
}
