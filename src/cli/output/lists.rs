//! Prints lists with one key or value on each line, which a script passes to another command.

use super::Output;
use crate::cli::CliResult;
use crate::text::encode::is_text;

impl Output {
    /// Writes a key on a line of its own, unless output is JSON.
    pub(crate) fn key_line(&mut self, key: &[u8]) -> CliResult<()> {
        if self.options.json {
            return Ok(());
        }
        let mut line = Vec::new();
        self.listed_key_into(&mut line, key);
        line.push(b'\n');
        self.bytes(&line)
    }

    /// Like [`Output::list_item_into`], but applies the key decoder if there is one.
    pub(crate) fn listed_key_into(&self, line: &mut Vec<u8>, key: &[u8]) {
        match self.data.key_decoder() {
            Some(_) => self.data.user_key_into(line, key),
            None => self.list_item_into(line, key),
        }
    }

    /// Appends the exact bytes of a key or value. They are encoded only if `--enc` is given, or if they
    /// could break the line or send commands to a terminal.
    pub(crate) fn list_item_into(&self, line: &mut Vec<u8>, bytes: &[u8]) {
        let start = line.len();
        self.data.encoding().encode_into(line, bytes);
        let is_changed = line.len() - start != bytes.len();
        if !is_changed || self.options.enc.is_some() {
            return;
        }

        let has_control = bytes.utf8_chunks().any(|it| it.valid().contains(char::is_control));
        if !has_control && (!self.is_terminal || is_text(bytes)) {
            line.truncate(start);
            line.extend_from_slice(bytes);
        }
    }
}
