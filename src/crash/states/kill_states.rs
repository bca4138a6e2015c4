//! The states that a kill can leave. A kill loses nothing, so they are the prefixes of the record.
//!
//! A call that changes nothing, such as an fsync, adds no state. A write of more than a page adds a state
//! in its middle, because Linux looks for a kill between two pages of a write.

use std::cell::RefCell;

use super::image::{DiskState, Image};
use super::model::PAGE_SIZE;
use super::record::{Call, Effect, Record};

/// The states of one record, in order. State 0 is the starting state.
pub(crate) struct KillStates {
    record: Record,
    places: Vec<Place>,
    /// The index of the first state whose files are those of the last state.
    first_with_last_files: usize,
    /// The image of the state that was built last, and its number of calls.
    cursor: RefCell<(Image, usize)>,
}

#[derive(Clone, Copy)]
struct Place {
    /// The number of calls that the program has finished.
    cut: usize,
    /// The offset up to which the next call has written, if the kill has interrupted it.
    torn_at: Option<u64>,
    /// The last call that has added a state.
    previous: Option<usize>,
    printed_size: usize,
}

impl KillStates {
    /// A call for which `is_ignored` holds adds no state of its own.
    pub(crate) fn of(record: Record, is_ignored: impl Fn(&Call) -> bool) -> KillStates {
        let mut places = Vec::new();
        let mut first_with_last_files = 0;
        let mut place = Place { cut: 0, torn_at: None, previous: None, printed_size: 0 };
        // The system call that the current call belongs to, and whether it has a state before it yet.
        let mut first_of_group = 0;
        let mut has_state = false;

        for (index, call) in record.calls.iter().enumerate() {
            if call.system_call.is_some() || (call.verb == "store" && !call.joins_previous) {
                first_of_group = index;
                has_state = false;
            }
            let is_change = call.effect.sync_target().is_some() && !is_ignored(call);
            if !has_state && (is_change || matches!(call.effect, Effect::Print(_))) {
                has_state = true;
                places.push(Place { cut: first_of_group, ..place });
                if index == first_of_group
                    && let Some(torn_at) = middle(call)
                {
                    places.push(Place { cut: index, torn_at: Some(torn_at), ..place });
                }
                place.previous = Some(first_of_group);
            }

            if is_change {
                first_with_last_files = places.len();
            }
            if let Effect::Print(line) = &call.effect {
                place.printed_size = line.end;
            }
        }

        places.push(Place { cut: record.calls.len(), ..place });
        let cursor = RefCell::new((Image::starting(&record), 0));
        KillStates { record, places, first_with_last_files, cursor }
    }

    pub(crate) fn count(&self) -> usize {
        self.places.len()
    }

    /// Builds the files of a state. That is fastest in ascending order.
    pub(crate) fn disk(&self, index: usize) -> DiskState {
        let Place { cut, torn_at, .. } = self.places[index];
        let (image, applied) = &mut *self.cursor.borrow_mut();
        if *applied > cut {
            *image = Image::starting(&self.record);
            *applied = 0;
        }
        for call in &self.record.calls[*applied..cut] {
            image.apply(call);
        }
        *applied = cut;

        let Some(torn_at) = torn_at else { return image.disk_state() };
        let mut image = image.clone();
        let call = &self.record.calls[cut];
        if let Effect::Write { node, offset, .. } = call.effect {
            image.apply_part(node, call, offset..torn_at);
            image.touch(node, call);
        }
        image.disk_state()
    }

    /// Returns the lines that the program had printed in a state.
    pub(crate) fn printed(&self, index: usize) -> &[u8] {
        &self.record.printed[..self.places[index].printed_size]
    }

    /// Returns the call that the kill has prevented or interrupted. The last state has none.
    pub(crate) fn next_call(&self, index: usize) -> Option<&Call> {
        self.record.calls.get(self.places[index].cut)
    }

    pub(crate) fn record(&self) -> &Record {
        &self.record
    }

    /// Returns the indexes of the calls that have added the states up to this one, with the last call first.
    pub(crate) fn calls_before(&self, index: usize) -> impl Iterator<Item = usize> {
        let places = self.places[..=index].iter().rev();
        places.filter(|place| place.torn_at.is_none()).filter_map(|place| place.previous)
    }

    /// Returns the indexes of the calls that add the later states, beginning with an interrupted call.
    pub(crate) fn calls_after(&self, index: usize) -> impl Iterator<Item = usize> {
        let places = self.places[index + 1..].iter();
        places.filter(|place| place.torn_at.is_none()).filter_map(|place| place.previous)
    }

    pub(crate) fn is_halfway(&self, index: usize) -> bool {
        self.places[index].torn_at.is_some()
    }

    /// Whether the program has only printed after this state.
    pub(crate) fn has_last_files(&self, index: usize) -> bool {
        index >= self.first_with_last_files
    }

    /// Returns a text that is equal for states between calls of the same kinds on files with similar names.
    /// All printed lines are of one kind, because a restart does not see them.
    pub(crate) fn kind(&self, index: usize) -> String {
        let signature = |call: Option<&Call>| match call {
            Some(Call { effect: Effect::Print(_), .. }) => "print".to_owned(),
            Some(call) => self.record.signature(call, /* has_header */ false),
            None => String::new(),
        };
        let previous = self.places[index].previous.map(|previous| &self.record.calls[previous]);
        let separator = if self.is_halfway(index) { "in" } else { "before" };
        format!("{}\0{separator}\0{}", signature(previous), signature(self.next_call(index)))
    }
}

/// Returns the page boundary near the middle of a write that a kill can interrupt.
fn middle(call: &Call) -> Option<u64> {
    let Effect::Write { offset, bytes, .. } = &call.effect else { return None };
    let size = bytes.len() as u64;
    (call.verb == "write" && !call.is_direct && size > PAGE_SIZE).then(|| {
        let first_boundary = (offset + 1).next_multiple_of(PAGE_SIZE);
        first_boundary + (offset + size - first_boundary) / 2 / PAGE_SIZE * PAGE_SIZE
    })
}
