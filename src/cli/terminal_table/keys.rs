//! Shortens keys for the terminal views, so that different keys still look different.
//!
//! Long keys that begin alike form a group. The start and the end that a group's keys share are
//! left out, and a legend states them once. A key that is still too long loses its middle, unless
//! that is where it differs from another key.

use std::collections::{BTreeMap, HashMap};

use textwrap::core::display_width;

use super::{ELLIPSIS, shorten, start_within};

/// A shared part is left out only if that saves this many columns.
const SAVING_MIN: usize = 6;

/// The shortener forgets the earlier keys when they have this many bytes.
const REMEMBERED_MAX: usize = 1 << 20;

/// The longest shared part that a legend states in full.
const LEGEND_WIDTH_MAX: usize = 200;

/// The room for a column of keys.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KeyRoom {
    /// A wider key loses the parts that it shares with other keys.
    pub(crate) preferred: usize,
    /// No key is wider than this.
    pub(crate) limit: usize,
}

impl KeyRoom {
    pub(crate) fn of(width: usize) -> KeyRoom {
        KeyRoom { preferred: width, limit: width }
    }
}

/// Keys in their shortened form.
#[derive(Debug, Default)]
pub(crate) struct ShortKeys {
    /// One cell for each key, in the given order.
    pub(crate) cells: Vec<String>,
    /// Sentences that state the shared parts. Print them before the cells. A shared part is stated
    /// only when it changes.
    pub(crate) legend: Vec<String>,
    /// Whether a cell omits something that no legend states.
    pub(crate) is_lossy: bool,
}

/// The parts that are left out of the keys of a group. An empty part is not left out.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct SharedParts {
    prefix: String,
    suffix: String,
}

#[derive(Debug, Default)]
struct Group {
    shared: SharedParts,
    /// The last key of the group, with which a single later key is compared.
    last: String,
}

/// Shortens the keys of a view. A view that streams calls it once for each page.
#[derive(Debug, Default)]
pub(crate) struct KeyShortener {
    /// The groups, by the start of their keys.
    groups: BTreeMap<String, Group>,
    /// The key behind each cell that was shown since the last legend.
    shown: HashMap<String, String>,
    /// The number of cells that were numbered. With one count for all, a new number is seldom taken.
    numbered_count: u64,
    /// The numbered cell of each key that has one.
    numbered: HashMap<String, String>,
    remembered: usize,
}

impl KeyShortener {
    /// Shortens keys that are already formatted and printable.
    pub(crate) fn shorten(&mut self, keys: &[&str], room: KeyRoom) -> ShortKeys {
        if self.remembered > REMEMBERED_MAX {
            *self = KeyShortener::default();
        }
        let mut distinct = keys.to_vec();
        distinct.sort_unstable();
        distinct.dedup();

        let legend = self.update_groups(&distinct, room);
        let texts: Vec<String> = distinct.iter().map(|key| self.reduced(key, room)).collect();
        let is_lossy = texts.iter().any(|text| display_width(text) > room.limit);
        let cells = self.distinct_cells(&distinct, &texts, room.limit);
        let cell_of = |key: &&str| cells[distinct.partition_point(|other| other < key)].clone();
        ShortKeys { cells: keys.iter().map(cell_of).collect(), legend, is_lossy }
    }

    /// Finds the shared parts of each group of sorted keys, and describes those that have changed.
    fn update_groups(&mut self, keys: &[&str], room: KeyRoom) -> Vec<String> {
        let mut members: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for key in keys.iter().filter(|key| display_width(key) > room.preferred) {
            members.entry(head(key, room)).or_default().push(key);
        }

        let mut legend = Vec::new();
        for (head, keys) in members {
            let before = self.groups.remove(head).unwrap_or_default();
            let last = keys[keys.len() - 1].to_owned();
            let fits = |key: &&str| {
                let text = before.shared.apply(key, head);
                text.is_some_and(|text| display_width(&text) <= room.limit)
            };
            let shared = if before.shared != SharedParts::default() && keys.iter().all(fits) {
                before.shared.clone()
            } else if keys.len() == 1 && ![keys[0], ""].contains(&before.last.as_str()) {
                SharedParts::of(&[keys[0], &before.last], head, room)
            } else {
                SharedParts::of(&keys, head, room)
            };
            if shared != before.shared && shared != SharedParts::default() {
                legend.push(shared.describe(head));
                self.shown.clear();
                self.numbered_count = 0;
                self.numbered.clear();
            }
            self.remembered += last.len().saturating_sub(before.last.len());
            self.groups.insert(head.to_owned(), Group { shared, last });
        }
        legend
    }

    /// Returns a key without the parts that its group shares.
    fn reduced(&self, key: &str, room: KeyRoom) -> String {
        let head = head(key, room);
        let group = self.groups.get(head);
        let text = group.and_then(|group| group.shared.apply(key, head));
        text.unwrap_or_else(|| key.to_owned())
    }

    /// Cuts the reduced text of each sorted key to `limit` columns, so that no two cells are equal.
    fn distinct_cells(&mut self, keys: &[&str], texts: &[String], limit: usize) -> Vec<String> {
        let cut = |text: &String| without_middle(text, limit);
        let mut cells: Vec<String> = texts.iter().map(cut).collect();

        // Where cuts made two cells equal, cut again around the place at which the keys differ.
        let mut alike: HashMap<String, Vec<usize>> = HashMap::new();
        for index in (0..keys.len()).filter(|index| cells[*index] != texts[*index]) {
            alike.entry(cells[index].clone()).or_default().push(index);
        }
        for indexes in alike.values().filter(|indexes| indexes.len() > 1) {
            for (place, &index) in indexes.iter().enumerate() {
                let around = &indexes[place.saturating_sub(1)..indexes.len().min(place + 2)];
                let others = around.iter().filter(|other| **other != index);
                let shared = others.map(|other| common_prefix(&texts[index], &texts[*other]).len());
                let focus = shared.max().unwrap_or(0);
                cells[index] = around_focus(&texts[index], focus, limit);
            }
        }

        // Whole keys claim their cells first, so that only a shortened key is ever numbered.
        let mut order: Vec<usize> = (0..keys.len()).collect();
        order.sort_by_key(|index| cells[*index] != keys[*index]);
        for index in order {
            cells[index] = self.claim(&cells[index], keys[index], limit);
        }
        cells
    }

    /// Returns `cell`, or a numbered form of it if it already stands for another key.
    fn claim(&mut self, cell: &str, key: &str, limit: usize) -> String {
        let is_taken = |text: &str| self.shown.get(text).is_some_and(|other| other != key);
        let mut claimed = cell.to_owned();
        if cell != key && is_taken(cell) {
            if let Some(earlier) = self.numbered.get(key).filter(|it| display_width(it) <= limit) {
                claimed.clone_from(earlier);
            }
            while is_taken(&claimed) {
                self.numbered_count += 1;
                let tag = format!("~{}", self.numbered_count + 1);
                claimed = without_middle(cell, limit.saturating_sub(tag.len())) + &tag;
            }
            self.numbered.insert(key.to_owned(), claimed.clone());
        }
        if self.shown.insert(claimed.clone(), key.to_owned()).is_none() {
            self.remembered += key.len() + claimed.len();
        }
        claimed
    }
}

impl SharedParts {
    fn of(keys: &[&str], head: &str, room: KeyRoom) -> SharedParts {
        let [first, _, ..] = *keys else { return SharedParts::default() };
        let widest = keys.iter().map(|key| display_width(key)).max().unwrap_or(0);
        let mark = display_width(ELLIPSIS);
        let useful = |part: &str, kept: usize| match display_width(part).saturating_sub(kept) {
            saving @ SAVING_MIN.. => (part.to_owned(), saving),
            _ => (String::new(), 0),
        };

        let prefix = keys.iter().fold(first, |shared, key| common_prefix(shared, key));
        let rests = keys.iter().map(|key| &key[prefix.len()..]);
        let suffix = rests.reduce(common_suffix).unwrap_or_default();
        let whole_prefix = &prefix[..prefix.rfind(is_separator).map_or(0, |at| at + 1)];
        let whole_suffix = &suffix[suffix.find(is_separator).unwrap_or(suffix.len())..];

        // Parts that end at a separator are easier to read, so longer parts are a last resort.
        let choices = [
            (whole_prefix, "", room.preferred),
            (whole_prefix, whole_suffix, room.limit),
            (prefix, whole_suffix, room.limit),
            (prefix, suffix, usize::MAX),
        ];
        for (prefix, suffix, width) in choices {
            let (prefix, prefix_saving) = useful(prefix, display_width(head) + mark);
            let (suffix, suffix_saving) = useful(suffix, mark);
            if widest.saturating_sub(prefix_saving + suffix_saving) <= width {
                return SharedParts { prefix, suffix };
            }
        }
        SharedParts::default()
    }

    /// Replaces the shared parts of a key, or returns `None` if the key lacks them.
    fn apply(&self, key: &str, head: &str) -> Option<String> {
        let rest = key.strip_prefix(&self.prefix)?.strip_suffix(&self.suffix)?;
        let (head, start) = if self.prefix.is_empty() { ("", "") } else { (head, ELLIPSIS) };
        let end = if self.suffix.is_empty() { "" } else { ELLIPSIS };
        Some([head, start, rest, end].concat())
    }

    /// Describes the parts, as in `tenant/…*… stands for tenant/acme/orders/*/document`.
    fn describe(&self, head: &str) -> String {
        let start = if self.prefix.is_empty() { head } else { &self.prefix };
        let pattern = format!("{start}*{}", self.suffix);
        let short = self.apply(&pattern, head).unwrap_or_default();
        format!("{short} stands for {}", without_middle(&pattern, LEGEND_WIDTH_MAX))
    }
}

fn is_separator(character: char) -> bool {
    matches!(character, '/' | ':' | '|' | '#' | '.' | '=' | '_' | '-')
}

/// Returns the start of a key up to its first separator, in at most a third of the room. A key
/// that starts with its keyspace, as in `[users] ada`, may take half of the room.
fn head(key: &str, room: KeyRoom) -> &str {
    let width = room.limit / if key.starts_with('[') { 2 } else { 3 };
    let start = start_within(key, width);
    start.find(is_separator).map_or(start, |at| &start[..=at])
}

fn common_prefix<'a>(a: &'a str, b: &str) -> &'a str {
    let size = a.bytes().zip(b.bytes()).take_while(|(a, b)| a == b).count();
    &a[..a.floor_char_boundary(size)]
}

fn common_suffix<'a>(a: &'a str, b: &'a str) -> &'a str {
    let size = a.bytes().rev().zip(b.bytes().rev()).take_while(|(a, b)| a == b).count();
    &a[a.ceil_char_boundary(a.len() - size)..]
}

/// Returns the longest end of a text that fits into `width` columns.
fn tail(text: &str, width: usize) -> &str {
    let mut used = 0;
    let mut start = text.len();
    for (at, character) in text.char_indices().rev() {
        used += display_width(character.encode_utf8(&mut [0; 4]));
        if used > width {
            break;
        }
        start = at;
    }
    &text[start..]
}

/// Shortens a text to `width` columns, of which its end gets half.
fn without_middle(text: &str, width: usize) -> String {
    if display_width(text) <= width {
        return text.to_owned();
    }
    let end = tail(text, width / 2);
    format!("{}{end}", shorten(text, width - display_width(end)))
}

/// Shortens a text to `width` columns, and keeps the bytes just before and after `focus`.
fn around_focus(text: &str, focus: usize, width: usize) -> String {
    let (before, after) = text.split_at(focus);
    let after = shorten(after, width / 4 + display_width(ELLIPSIS));
    without_middle(before, width.saturating_sub(display_width(&after))) + &after
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use proptest::prelude::*;

    use super::*;

    fn shortened(keys: &[&str], width: usize) -> ShortKeys {
        KeyShortener::default().shorten(keys, KeyRoom::of(width))
    }

    const ORDERS: [&str; 2] = [
        "tenant/acme-industries/orders/2026/00000017/document",
        "tenant/acme-industries/orders/2026/00000018/document",
    ];

    #[test]
    fn the_shared_parts_are_left_out_and_stated_once() {
        let mut shortener = KeyShortener::default();
        let first = shortener.shorten(&[ORDERS[1], "tide", ORDERS[0]], KeyRoom::of(24));
        assert_eq!(first.cells, ["tenant/…00000018…", "tide", "tenant/…00000017…"]);
        let legend = "tenant/…*… stands for tenant/acme-industries/orders/2026/*/document";
        assert_eq!((&first.legend[..], first.is_lossy), (&[legend.to_owned()][..], false));
        let later = shortener.shorten(&[&ORDERS[0].replace("17", "99")], KeyRoom::of(24));
        assert_eq!((later.cells, later.legend), (vec!["tenant/…00000099…".to_owned()], vec![]));

        assert_eq!(shortened(&ORDERS, 30).cells[0], "tenant/…00000017/document");
        assert_eq!(shortened(&ORDERS, 52).cells, ORDERS);
    }

    #[test]
    fn a_key_that_shares_nothing_loses_its_middle() {
        let keys = shortened(&ORDERS[..1], 30);
        assert_eq!((&*keys.cells[0], keys.is_lossy), ("tenant/acme-in…000017/document", true));
    }

    /// A key consists of long common parts, between which it may differ from the other keys.
    fn key() -> impl Strategy<Value = String> {
        let differences = prop::array::uniform3(prop::option::of("[0-2東…~./]{1,3}"));
        differences.prop_map(|parts| {
            let [start, middle, end] = parts.map(Option::unwrap_or_default);
            format!("{start}tenant/acme-industries/{middle}/orders/2026/documents/{end}")
        })
    }

    proptest! {
        /// The keys arrive in one or more pages. They count as shown together until a new legend
        /// appears.
        #[test]
        fn distinct_keys_stay_distinct(
            keys in prop::collection::vec(key(), 1..40),
            page in 1usize..40,
            width in 8usize..60,
        ) {
            let mut shortener = KeyShortener::default();
            let mut shown = HashMap::new();
            for keys in keys.chunks(page) {
                let keys: Vec<&str> = keys.iter().map(String::as_str).collect();
                let short = shortener.shorten(&keys, KeyRoom::of(width));
                if !short.legend.is_empty() {
                    shown.clear();
                }
                for (cell, key) in short.cells.into_iter().zip(keys) {
                    prop_assert!(display_width(&cell) <= width, "{cell}");
                    prop_assert_eq!(*shown.entry(cell).or_insert(key), key);
                }
            }
        }

        /// Keys that differ in one place show that place, so they need no numbering.
        #[test]
        fn the_place_where_keys_differ_is_shown(
            numbers in prop::collection::hash_set(100u32..1000, 2..30),
            at in 0usize..=60,
            width in 20usize..60,
        ) {
            let common = "abcdefghij".repeat(6);
            let (before, after) = common.split_at(at);
            let keys: Vec<String> = numbers.iter().map(|it| format!("{before}{it}{after}")).collect();
            let short = shortened(&keys.iter().map(String::as_str).collect::<Vec<_>>(), width);
            prop_assert_eq!(short.cells.iter().collect::<HashSet<_>>().len(), keys.len());
            prop_assert!(short.cells.iter().all(|cell| !cell.contains('~')), "{:?}", short.cells);
        }
    }
}
