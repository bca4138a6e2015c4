//! Identifies a call in such a way that another run of the program can find it again.

use std::collections::HashMap;

use crate::crash::name_mask::mask_name;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct CallId {
    /// The verb and the masked path.
    pub(crate) signature: String,
    /// The number of earlier counted calls with this signature.
    occurrence: usize,
    position: Position,
}

/// Identifies a call without the name of its file, which may be random.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Position {
    verb: &'static str,
    /// The number of earlier counted calls with this verb.
    occurrence: usize,
    path_size: usize,
}

/// The call of an earlier run that is to fail.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ChosenCall {
    pub(crate) call: CallId,
    /// Whether a call on a file with another name may stand for it.
    pub(crate) is_by_position: bool,
}

impl ChosenCall {
    pub(super) fn matches(&self, other: &CallId) -> bool {
        let CallId { signature, occurrence, position } = &self.call;
        (*signature == other.signature && *occurrence == other.occurrence)
            || (self.is_by_position && *position == other.position)
    }
}

/// Gives ids to the calls of one run that a fault can affect.
#[derive(Default)]
pub(crate) struct CallCounter {
    by_signature: HashMap<String, usize>,
    by_verb: HashMap<&'static str, usize>,
}

impl CallCounter {
    pub(crate) fn next(&mut self, verb: &'static str, path: &str) -> CallId {
        let signature = format!("{verb} {}", mask_name(path));
        let of_signature = self.by_signature.entry(signature.clone()).or_default();
        let of_verb = self.by_verb.entry(verb).or_default();
        let position = Position { verb, occurrence: *of_verb, path_size: path.len() };
        let id = CallId { signature, occurrence: *of_signature, position };
        *of_signature += 1;
        *of_verb += 1;
        id
    }
}
