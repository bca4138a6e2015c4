//! Turns bytes into the files of a store.

use std::collections::BTreeMap;

use super::seal;

/// The files of a store by name.
pub(super) type FuzzFiles = BTreeMap<String, Vec<u8>>;

/// Embeds the named files of a store in `fixtures/v1`.
macro_rules! embedded {
    ($store:literal: $($name:literal)*) => {
        &[$(($name, include_bytes!(concat!("../../../fixtures/v1/", $store, "/", $name)))),*]
    };
}

/// The intact stores that mutations are applied to.
const STORES: &[&[(&str, &[u8])]] = &[
    embedded!("fresh": "CURRENT" "MANIFEST-000002" "000001.wal"),
    embedded!("crashed": "CURRENT" "MANIFEST-000002" "MANIFEST-000020" "000021.sst" "000023.wal"
        "000024.sst" "000025.sst" "000026.sst"),
    embedded!("levels": "CURRENT" "MANIFEST-000002" "MANIFEST-000018" "MANIFEST-000030" "000023.sst"
        "000025.wal" "000026.sst" "000027.sst" "000029.sst"),
    embedded!("checkpoint": "CURRENT" "MANIFEST-000029" "000021.sst" "000024.sst" "000025.sst"
        "000026.sst" "000027.sst" "000028.wal"),
];

/// Values to write over a length field. They are likely to break a reader's arithmetic.
const LENGTHS: [u32; 8] = [0, 1, 0x7f, 0xff, 0x7fff_ffff, 0x8000_0000, 0xffff_fff0, 0xffff_ffff];

/// The maximum number of mutations to one store.
const MUTATIONS_MAX: usize = 32;

/// The largest size that a file may grow to.
const FILE_SIZE_MAX: usize = 1 << 16;

/// Returns a store from `fixtures/v1`, corrupted according to the input. The first byte selects the
/// store and whether to correct the checksums at the end. The remaining bytes encode the mutations.
pub(super) fn corrupt(bytes: &[u8]) -> FuzzFiles {
    let mut input = Input(bytes);
    let first = input.u8();
    let store = STORES[usize::from(first) % STORES.len()];
    let mut files: FuzzFiles =
        store.iter().map(|(name, bytes)| ((*name).to_owned(), bytes.to_vec())).collect();
    for _ in 0..MUTATIONS_MAX {
        if input.0.is_empty() {
            break;
        }
        mutate(&mut files, &mut input);
    }
    sealed(files, first & 0x80 != 0)
}

/// Unpacks files from the input with [`parse_files`]. The first input byte selects whether the
/// files' checksums are corrected.
pub(super) fn unpacked(bytes: &[u8]) -> FuzzFiles {
    let mut input = Input(bytes);
    let first = input.u8();
    sealed(parse_files(input.0, name), first & 0x80 != 0)
}

/// Parses a sequence of files. Each has one byte for its kind, one for its number, two for its
/// size, and then its content.
pub(super) fn parse_files(bytes: &[u8], name: fn(u8, u8) -> String) -> FuzzFiles {
    let mut input = Input(bytes);
    let mut files = FuzzFiles::new();
    while !input.0.is_empty() {
        let kind = input.u8();
        let number = input.u8();
        let size = usize::from(input.u16());
        files.insert(name(kind, number), input.take(size).to_vec());
    }
    files
}

fn name(kind: u8, number: u8) -> String {
    match kind % 6 {
        0 => "CURRENT".to_owned(),
        1 => format!("MANIFEST-{number:06}"),
        2 => format!("{number:06}.wal"),
        3 => format!("{number:06}.sst"),
        4 => "CURRENT.tmp".to_owned(),
        _ => format!("{number:06}.tmp"),
    }
}

fn sealed(mut files: FuzzFiles, seal: bool) -> FuzzFiles {
    if seal {
        for bytes in files.values_mut() {
            seal::file(bytes);
        }
    }
    files
}

/// Applies the next mutation in the input to one file.
fn mutate(files: &mut FuzzFiles, input: &mut Input<'_>) {
    let mutation = input.u8();
    let file_index = input.u8();
    let Some(path) = nth(files, file_index) else { return };
    let mut bytes = files.remove(&path).unwrap_or_default();
    let at = usize::from(input.u16()) % (bytes.len() + 1);
    let rest = bytes.get_mut(at..).unwrap_or_default();

    match mutation % 9 {
        0 => {
            if let Some(byte) = rest.first_mut() {
                *byte ^= 1 << (mutation >> 5);
            }
        }
        1 => {
            let size = usize::from(input.u8() % 16) + 1;
            overwrite(rest, input.take(size));
        }
        2 => bytes.truncate(at),
        3 => {
            let length = LENGTHS[usize::from(input.u8()) % LENGTHS.len()].to_le_bytes();
            overwrite(rest, &length);
        }
        4 => overwrite(rest, &[0; 512]),
        5 => {
            let from = usize::from(input.u16());
            let other = nth(files, input.u8()).and_then(|other| files.get(&other)?.get(from..));
            overwrite(rest, other.unwrap_or_default());
        }
        6 => return,
        7 if bytes.len() < FILE_SIZE_MAX => {
            let again = bytes.get(at..bytes.len().min(at + 4096)).unwrap_or_default().to_vec();
            bytes.splice(at..at, again);
        }
        _ => {
            // Copy the file under a second name, so that two files claim the same identity.
            let kind = input.u8();
            let number = input.u8();
            files.insert(name(kind, number), bytes.clone());
        }
    }
    files.insert(path, bytes);
}

/// Copies as much of `source` as fits to the start of `target`.
fn overwrite(target: &mut [u8], source: &[u8]) {
    let size = target.len().min(source.len());
    target[..size].copy_from_slice(&source[..size]);
}

fn nth(files: &FuzzFiles, index: u8) -> Option<String> {
    files.keys().nth(usize::from(index) % files.len().max(1)).cloned()
}

/// The fuzzer's input, consumed from the front. Numbers read past the end are zero.
struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    fn take(&mut self, size: usize) -> &'a [u8] {
        let (taken, rest) = self.0.split_at(size.min(self.0.len()));
        self.0 = rest;
        taken
    }

    fn u8(&mut self) -> u8 {
        self.take(1).first().copied().unwrap_or(0)
    }

    fn u16(&mut self) -> u16 {
        u16::from_le_bytes([self.u8(), self.u8()])
    }
}
