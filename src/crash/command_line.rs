//! The command line of a traced process, with which a report names a step of a script.

use std::fmt;
use std::sync::Arc;

use crate::shell_command::quote;
use crate::text::encode::cut;

/// A report shows at most this many bytes of the words.
const SHOWN_SIZE_MAX: usize = 100;

/// The beginning of a process's words, each followed by a zero byte. It is empty if the words are unknown.
#[derive(Clone, Debug, Default)]
pub(crate) struct CommandLine(Arc<[u8]>);

impl CommandLine {
    /// `words` has the form of `/proc/ID/cmdline`.
    #[cfg_attr(not(target_os = "linux"), allow(dead_code, reason = "only Linux has tracing"))]
    pub(crate) fn new(words: &[u8]) -> CommandLine {
        CommandLine(words.into())
    }

    pub(crate) fn is_known(&self) -> bool {
        !self.0.is_empty()
    }
}

impl fmt::Display for CommandLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words = self.0.strip_suffix(&[0]).unwrap_or(&self.0);
        let is_cut = words.len() > SHOWN_SIZE_MAX;
        let shown =
            String::from_utf8_lossy(if is_cut { cut(words, SHOWN_SIZE_MAX) } else { words });
        let quoted: Vec<String> = shown.split('\0').map(quote).collect();
        write!(f, "{}{}", quoted.join(" "), if is_cut { "..." } else { "" })
    }
}

#[cfg(all(test, unix))]
mod tests {
    use super::CommandLine;

    #[test]
    fn words_are_quoted_and_a_long_line_is_cut() {
        let shown = |words: &str| CommandLine::new(words.as_bytes()).to_string();
        assert_eq!(shown("beach\0put\0low tide\0\0"), "beach put 'low tide' ''");
        assert!(!shown("sh\0-c\0a\n\x1b[2J\0").contains(char::is_control));
        assert_eq!(shown(&"é".repeat(80)).matches('é').count(), 50);
    }
}
