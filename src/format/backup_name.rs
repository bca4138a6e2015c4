//! The names of the backups in a directory of backups.

use std::fmt;

use crate::types::utc;

/// The name of a backup: the second in which it was made, and a counter that distinguishes backups
/// with the same second.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct BackupName {
    second: String,
    count: u32,
}

impl BackupName {
    /// Returns the name for a backup made at `now_ms`. It always sorts after `last`.
    pub(crate) fn after(last: Option<BackupName>, now_ms: u64) -> BackupName {
        let now = BackupName { second: utc(now_ms)[..19].replace(':', "-"), count: 1 };
        match last {
            Some(last) if last >= now => BackupName { count: last.count + 1, ..last },
            _ => now,
        }
    }

    pub(crate) fn parse(name: &str) -> Option<BackupName> {
        let (second, count) = name.split_once('Z')?;
        let count = count.strip_prefix('-').map_or(Some(1), |count| count.parse().ok())?;
        let form = second.replace(|it: char| it.is_ascii_digit(), "0");
        let parsed = BackupName { second: second.to_owned(), count };
        // Accept only the canonical spelling.
        (form == "0000-00-00T00-00-00" && parsed.to_string() == name).then_some(parsed)
    }
}

/// Prints `2026-12-19T21-40-05Z`, or `2026-12-19T21-40-05Z-2` for the second backup in that second.
impl fmt::Display for BackupName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}Z", self.second)?;
        if self.count > 1 { write!(f, "-{}", self.count) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Covers several backups in one second, a clock that was set back, and names that are almost
    /// valid.
    #[test]
    fn names_of_backups_ascend() {
        let mut last = None;
        let mut written = Vec::new();
        for now_ms in [1_700_000_000_999, 1_700_000_000_999, 1_600_000_000_000, 1_700_000_001_000] {
            let next = BackupName::after(last, now_ms);
            assert_eq!(BackupName::parse(&next.to_string()).as_ref(), Some(&next));
            written.push(next.to_string());
            last = Some(next);
        }
        let second = "2023-11-14T22-13-20Z";
        assert_eq!(written[..3], [second, &format!("{second}-2"), &format!("{second}-3")]);
        assert_eq!(written[3], "2023-11-14T22-13-21Z");

        for name in ["", "Z", "2023-11-14T22-13-20", "2023-11-14T22:13:20Z", "unfinished"] {
            assert_eq!(BackupName::parse(name), None);
        }
        for end in ["-1", "-02", "-", "-+2", ".old", "Z"] {
            assert_eq!(BackupName::parse(&format!("{second}{end}")), None);
        }
        assert!(
            BackupName::parse(&format!("{second}-9")) < BackupName::parse(&format!("{second}-10"))
        );
    }
}
