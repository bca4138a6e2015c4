//! Makes the names of similar files equal, so that crash tests can group the calls on them.

/// Replaces the numbers, hashes and random suffixes in a path with `#`.
pub(crate) fn mask_name(path: &str) -> String {
    let mask = |(depth, name): (usize, &str)| match name.split_once("tmp") {
        // The first two digits of a hash often name a subdirectory, as in Git's `objects/ab`.
        _ if depth > 0 && name.len() == 2 && is_hexadecimal(name) => "#".to_owned(),
        Some((start, suffix)) if !suffix.is_empty() => mask_words(start) + "tmp#",
        _ => mask_words(name),
    };
    path.split('/').enumerate().map(mask).collect::<Vec<_>>().join("/")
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
        match (is_hash || is_random, stem == word) {
            (true, _) => masked.push('#'),
            (false, true) => masked.push_str(word),
            (false, false) => masked.extend([stem, "#"]),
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
