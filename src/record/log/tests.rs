use super::*;
use crate::format::frame::{self, EndPayload, FRAME_ALIGN, FRAME_HEADER_SIZE, MarkPayload};
use crate::record::Writer;
use crate::record::testing::MemoryFile;
use crate::types::StoreId;
use std::sync::Arc;

const ID: FileId = FileId(0x0123_4567_89ab_cdef);
const MARK: MarkPayload = MarkPayload { manifest: FileNumber(5), manifest_synced: 300 };

fn header() -> Header {
    Header {
        kind: FileKind::Wal,
        version: 1,
        id: ID,
        store: StoreId(1),
        number: FileNumber(6),
        created_ms: 0,
    }
}

/// A WAL under construction.
struct Wal {
    file: Arc<MemoryFile>,
    writer: Writer,
}

impl Wal {
    fn new() -> Wal {
        let file = Arc::new(MemoryFile::new(header().encode().to_vec()));
        let writer = Writer::new(file.clone(), ID, HEADER_SIZE as u64);
        Wal { file, writer }
    }

    fn push(&mut self, kind: FrameKind, synced_upto: u64, payload: &[u8]) -> u64 {
        let offset = self.writer.push(kind, synced_upto, &[payload]);
        self.writer.write().unwrap();
        offset
    }

    /// Appends `copies` copies of a close frame.
    fn close(&mut self, copies: usize) {
        let wal_end = self.writer.end();
        let manifest = FileNumber(5);
        let close = ClosePayload { wal_end, manifest, manifest_synced: 400 };
        for _ in 0..copies {
            self.push(FrameKind::Close, wal_end, &close.encode());
        }
    }

    fn end(&self) -> u64 {
        self.writer.end()
    }

    fn bytes(&self) -> Vec<u8> {
        self.file.bytes()
    }

    /// Returns the file's bytes, padded with zeros to `size`.
    fn allocated(&self, size: usize) -> Vec<u8> {
        let mut bytes = self.bytes();
        bytes.resize(size, 0);
        bytes
    }
}

/// A WAL with batches, a sync mark frame, a gap frame and a clean close.
fn mixed() -> Wal {
    let mut wal = Wal::new();
    wal.push(FrameKind::Batch, 0, b"first batch");
    wal.push(FrameKind::Batch, 0, &[0; 40]);
    let end = wal.end();
    wal.push(FrameKind::Mark, end, &MARK.encode());
    wal.push(FrameKind::Batch, end, b"");
    wal.push(FrameKind::Gap, 0, &[7; 16]);
    wal.close(2);
    wal
}

/// Offset, kind and payload of each frame.
type Frames = Vec<(u64, FrameKind, Vec<u8>)>;

fn try_scan(bytes: &[u8], limit: Option<u64>) -> Result<(LogScan, Frames)> {
    let file = MemoryFile::new(bytes.to_vec());
    let header = read_header(&file, FileKind::Wal)?;
    let mut frames = Vec::new();
    let scan = scan_log(&file, &header, limit, &mut |offset, kind, payload| {
        frames.push((offset, kind, payload.to_vec()));
        Ok(())
    })?;
    assert_eq!(scan.records, frames.len() as u64);
    Ok((scan, frames))
}

fn scan(bytes: &[u8]) -> LogScan {
    try_scan(bytes, None).unwrap().0
}

/// Checks every field that a scan reports for an intact WAL.
#[test]
fn an_intact_wal_is_summed_up() {
    let wal = mixed();
    let bytes = wal.allocated(1000);
    let (scan, frames) = try_scan(&bytes, None).unwrap();
    let kinds: Vec<FrameKind> = frames.iter().map(|(_, kind, _)| *kind).collect();
    use FrameKind::{Batch, Close, Gap, Mark};
    assert_eq!(kinds, [Batch, Batch, Mark, Batch, Gap, Close, Close]);
    assert_eq!(frames[0], (64, Batch, b"first batch".to_vec()));
    assert_eq!(frames[1].0, 64 + 40);

    let wal_end = frames[5].0;
    let expected = LogScan {
        header: header(),
        size: 1000,
        valid_end: wal.end(),
        records: 7,
        promised: wal_end,
        manifest_promise: Some((FileNumber(5), 400)),
        closed: Some(ClosePayload { wal_end, manifest: FileNumber(5), manifest_synced: 400 }),
        ended: false,
        first_bad: None,
    };
    assert_eq!(scan, expected);
    assert_eq!(try_scan(&wal.bytes(), None).unwrap().0, LogScan { size: wal.end(), ..expected });
}

/// Flips every bit of a WAL: header, frames and unused space. Each flip is detected and located. It
/// invalidates its own frame but no earlier frame, and the synced offsets in later frames are still
/// found.
#[test]
fn every_flipped_bit_of_a_wal_is_noticed() {
    let bytes = mixed().allocated(600);
    let (whole, frames) = try_scan(&bytes, None).unwrap();
    for bit in 0..bytes.len() * 8 {
        let mut flipped = bytes.clone();
        flipped[bit / 8] ^= 1 << (bit % 8);
        let at = (bit / 8) as u64;
        if at < HEADER_SIZE as u64 {
            assert!(matches!(try_scan(&flipped, None), Err(Error::Corruption(_))), "bit {bit}");
            continue;
        }

        let scan = scan(&flipped);
        let bad = scan.first_bad.as_ref().unwrap_or_else(|| panic!("bit {bit} is not noticed"));
        assert_eq!(bad.flipped, Some((at, (bit % 8) as u8)), "bit {bit}: {bad:?}");
        assert!(bad.detail.contains("one flipped bit"), "{}", bad.detail);
        assert_eq!(scan.closed, None);

        let before = frames.iter().filter(|(offset, ..)| *offset < bad.offset).count() as u64;
        assert_eq!(scan.records, before);
        assert_eq!(scan.valid_end, bad.offset);
        if at < whole.valid_end {
            assert_eq!(bad.frames_after, 7 - before - 1, "bit {bit}: {bad:?}");
            assert_eq!(scan.promised, whole.promised, "either close frame keeps the promise");
            assert_eq!(scan.manifest_promise, whole.manifest_promise);
        } else {
            assert_eq!((bad.offset, bad.frames_after), (whole.valid_end, 0));
        }
    }
}

/// A WAL truncated at any length keeps exactly the complete frames, and the truncation is never
/// mistaken for a flipped bit. Only a truncation between two frames shows no bad region, and even
/// then the WAL is not reported as closed.
#[test]
fn a_truncated_wal_keeps_its_complete_frames() {
    let wal = mixed();
    let bytes = wal.bytes();
    let (_, frames) = try_scan(&bytes, None).unwrap();
    let mut starts: Vec<u64> = frames.iter().map(|(offset, ..)| *offset).collect();
    starts.push(wal.end());

    for cut in 0..bytes.len() {
        if cut < HEADER_SIZE {
            assert!(matches!(try_scan(&bytes[..cut], None), Err(Error::Corruption(_))));
            continue;
        }
        // A limit must have the same effect as a truncation.
        for (bytes, limit) in [(&bytes[..cut], None), (&bytes[..], Some(cut as u64))] {
            let (scan, _) = try_scan(bytes, limit).unwrap();
            let cut = cut as u64;
            let kept = starts.iter().filter(|&&start| start > 64 && start <= cut).count();
            assert_eq!(scan.records, kept as u64);
            assert_eq!(scan.valid_end, starts[kept]);
            assert_eq!(scan.closed, None);
            assert_eq!(scan.first_bad.is_none(), starts.contains(&cut), "cut at {cut}");
            if let Some(bad) = scan.first_bad {
                assert_eq!((bad.flipped, bad.frames_after), (None, 0));
                assert_eq!(bad.offset, scan.valid_end);
                assert!(bad.offset + bad.bytes <= cut, "zeros at the end do not count");
            }
        }
    }
}

/// Simulates a write into zero-filled space that stops at each possible byte. The frame's missing
/// bytes then read as zeros, which is not the case after a truncation. The scan must never report
/// this as a flipped bit.
#[test]
fn a_tail_of_zeros_is_never_a_flipped_bit() {
    let bytes = mixed().allocated(700);
    let end = mixed().end() as usize;
    for cut in HEADER_SIZE..end {
        let mut torn = bytes.clone();
        torn[cut..].fill(0);
        let flipped = scan(&torn).first_bad.and_then(|bad| bad.flipped);
        assert_eq!(flipped, None, "zeros from {cut}");
    }
}

/// Overwrites one byte of a WAL that is larger than the scanner's window. The gapless prefix ends
/// before the corrupt frame, and all other frames are still found.
#[test]
fn one_bad_byte_costs_one_record_of_three_thousand() {
    let mut wal = Wal::new();
    let offsets: Vec<u64> = (0..3000u32)
        .map(|i| wal.push(FrameKind::Batch, 0, &i.to_le_bytes().repeat(1 + i as usize % 97)))
        .collect();
    let bytes = wal.allocated(1 << 20);

    for place in [0, 1, 1500, 2998, 2999] {
        for at in [0, 2, 5, 30] {
            let mut bytes = bytes.clone();
            bytes[offsets[place] as usize + at % 28] ^= 0x55;
            let scan = scan(&bytes);
            let bad = scan.first_bad.unwrap();
            assert_eq!((scan.records, bad.offset), (place as u64, offsets[place]));
            assert_eq!(bad.frames_after, 2999 - place as u64);
            assert_eq!(bad.flipped, None);

            let file = MemoryFile::new(bytes);
            let mut scanner = Scanner::new(&file, ID, HEADER_SIZE as u64, None).unwrap();
            let mut found = 0;
            while let Some(item) = scanner.next().unwrap() {
                found += u64::from(matches!(item, ScanItem::Frame { .. }));
            }
            assert_eq!(found, 2999);
        }
    }
}

/// A clean close requires two intact close frames in a row at the end of the valid frames, with
/// only zeros after them.
#[test]
fn only_an_intact_pair_of_close_frames_closes() {
    let mut one = Wal::new();
    one.push(FrameKind::Batch, 0, b"x");
    one.close(1);
    assert_eq!(scan(&one.allocated(500)).closed, None);
    assert_eq!(scan(&one.allocated(500)).first_bad, None);

    let mut reopened = Wal::new();
    reopened.close(2);
    assert!(scan(&reopened.bytes()).closed.is_some());
    reopened.push(FrameKind::Batch, 0, b"appended after the close");
    assert_eq!(scan(&reopened.allocated(500)).closed, None);
    reopened.close(2);
    let closed = scan(&reopened.allocated(500)).closed.unwrap();
    assert_eq!(closed.wal_end, reopened.end() - 112);
    reopened.push(FrameKind::Mark, 0, &MARK.encode());
    assert_eq!(scan(&reopened.bytes()).closed, None);

    let mut garbage = mixed().allocated(500);
    garbage[490] = 0xff;
    let scan = scan(&garbage);
    assert_eq!((scan.closed, scan.first_bad.unwrap().bytes), (None, 491 - scan.valid_end));
}

/// Two consecutive close frames with different payloads are not a pair.
#[test]
fn two_halves_of_different_closes_are_not_a_pair() {
    let mut wal = Wal::new();
    let manifest = FileNumber(5);
    let close = ClosePayload { wal_end: wal.end(), manifest, manifest_synced: 400 };
    wal.push(FrameKind::Close, 0, &close.encode());
    let other = ClosePayload { manifest_synced: 500, ..close };
    wal.push(FrameKind::Close, 0, &other.encode());
    assert_eq!(scan(&wal.bytes()).closed, None);
}

/// A WAL is reported as ended only if the end frame is its last frame.
#[test]
fn a_rotated_wal_ends_with_an_end_frame() {
    let mut wal = Wal::new();
    wal.push(FrameKind::Batch, 0, b"x");
    let wal_end = wal.end();
    wal.push(FrameKind::End, wal_end, &EndPayload { wal_end }.encode());
    let found = scan(&wal.allocated(300));
    assert!(found.ended);
    assert_eq!(found.promised, wal_end);
    wal.push(FrameKind::Batch, 0, b"y");
    assert!(!scan(&wal.bytes()).ended);
}

/// An intact frame whose payload contradicts its offset or has the wrong size is corruption, even
/// after a bad region, because no crash can produce it.
#[test]
fn intact_frames_with_invalid_payloads_are_corruption() {
    let cases: [(FrameKind, Vec<u8>); 5] = [
        (FrameKind::Mark, vec![0; 15]),
        (FrameKind::End, EndPayload { wal_end: 63 }.encode().to_vec()),
        (FrameKind::Close, [&66u64.to_le_bytes()[..], &[0; 16]].concat()),
        (FrameKind::Close, vec![0xff; 24]),
        (FrameKind::Close, vec![0; 23]),
    ];

    for (kind, payload) in cases {
        for bad_before in [false, true] {
            let mut wal = Wal::new();
            wal.push(FrameKind::Batch, 0, b"x");
            let offset = wal.push(kind, 0, &payload);
            let mut bytes = wal.bytes();
            if bad_before {
                bytes[64] = 0;
            }
            match try_scan(&bytes, None) {
                Err(Error::Corruption(corruption)) => assert_eq!(corruption.offset, Some(offset)),
                other => panic!("{kind}: {other:?}"),
            }
        }
    }
}

/// The scan collects synced offsets from frames before, between and after bad regions. It keeps the
/// offset of the newest manifest, even if an older manifest has a larger offset.
#[test]
fn promises_after_bad_regions_are_collected() {
    let mut wal = Wal::new();
    let first = wal.push(FrameKind::Batch, 0, b"to be destroyed");
    wal.push(FrameKind::Mark, first, &MARK.encode());
    let second = wal.push(FrameKind::Batch, 0, b"to be destroyed");
    let newer = MarkPayload { manifest: FileNumber(9), manifest_synced: 100 };
    wal.push(FrameKind::Mark, second, &newer.encode());
    wal.push(FrameKind::Mark, first, &MARK.encode());
    let mut bytes = wal.bytes();

    bytes[first as usize..][..30].fill(0);
    bytes[second as usize..][..30].fill(0xff);

    let scan = scan(&bytes);
    assert_eq!((scan.records, scan.valid_end), (0, first));
    assert_eq!(scan.promised, second);
    assert_eq!(scan.manifest_promise, Some((FileNumber(9), 100)));
    let bad = scan.first_bad.unwrap();
    assert_eq!((bad.frames_after, bad.bytes), (3, wal.end() - first));
    assert!(bad.detail.contains("zeros, and then data"), "{}", bad.detail);
}

/// An intact frame from another file, or from another offset of this file, is never replayed.
#[test]
fn foreign_and_misplaced_frames_are_not_replayed() {
    let mut wal = Wal::new();
    wal.push(FrameKind::Batch, 0, &[1; 79]);
    wal.push(FrameKind::Batch, 0, &[2; 79]);
    wal.push(FrameKind::Batch, 0, &[3; 79]);
    let mut moved = wal.bytes();
    moved.copy_within(64..168, 168);
    let found = scan(&moved);
    assert_eq!(found.records, 1);
    assert_eq!(found.first_bad.unwrap().frames_after, 1);

    let mut foreign = wal.bytes();
    let mut frame = Vec::new();
    frame::encode(&mut frame, FileId(1), 168, FrameKind::Batch, 0, &[&[2; 79]]);
    foreign[168..272].copy_from_slice(&frame);
    assert_eq!(scan(&foreign).first_bad.unwrap().offset, 168);
}

/// Bytes inside a corrupt payload are treated as payload, even if they are a valid frame for this
/// file and offset.
#[test]
fn a_frame_inside_a_corrupt_payload_is_not_a_frame() {
    let mut inner = Vec::new();
    frame::encode(&mut inner, ID, 64 + FRAME_HEADER_SIZE as u64, FrameKind::Batch, 64, &[b"inner"]);
    let mut wal = Wal::new();
    wal.push(FrameKind::Batch, 0, &[&inner[..], &[1; 9]].concat());
    wal.push(FrameKind::Batch, 0, b"behind");
    let mut bytes = wal.bytes();
    bytes[64 + 24 + inner.len()] = 0xaa;
    let scan = scan(&bytes);
    assert_eq!((scan.first_bad.unwrap().frames_after, scan.promised), (1, 0));
}

/// Trailing zeros are unused space, and trailing `0xff` bytes are a bad region. Neither is a frame.
#[test]
fn fills_are_not_frames() {
    let mut wal = Wal::new();
    wal.push(FrameKind::Batch, 0, b"x");
    assert_eq!(scan(&wal.allocated(600_000)).first_bad, None);
    let mut ones = wal.allocated(600_000);
    ones[wal.end() as usize..].fill(0xff);
    let scan = scan(&ones);
    let bad = scan.first_bad.unwrap();
    assert_eq!((scan.records, bad.frames_after, bad.flipped), (1, 0, None));
    assert_eq!(bad.bytes, 600_000 - wal.end());
}

/// A stray bit far into the unused space is located. Two stray bits are not reported as a single
/// flip.
#[test]
fn a_stray_bit_in_unused_space_is_named() {
    let mut bytes = mixed().allocated(700_000);
    bytes[650_001] = 0x20;
    let bad = scan(&bytes).first_bad.unwrap();
    assert_eq!(bad.flipped, Some((650_001, 5)));
    bytes[699_999] = 1;
    assert_eq!(scan(&bytes).first_bad.unwrap().flipped, None);
    bytes[699_999] = 0;
    bytes[650_001] = 0x60;
    assert_eq!(scan(&bytes).first_bad.unwrap().flipped, None);
}

/// A header that claims a large payload causes no large read if the file is too short for it. A
/// large frame that is complete is read normally.
#[test]
fn memory_is_bounded_by_what_is_there() {
    let mut wal = Wal::new();
    let offset = wal.push(FrameKind::Batch, 0, &vec![9; 3_000_000]);
    wal.push(FrameKind::Batch, 0, b"behind");
    let bytes = wal.allocated(4_000_000);
    for (bytes, records) in [(&bytes[..2_000_000], 0), (&bytes[..], 2)] {
        let file = MemoryFile::new(bytes.to_vec());
        let mut frames = 0;
        let scan = scan_log(&file, &header(), None, &mut |_, _, _| {
            frames += 1;
            Ok(())
        })
        .unwrap();
        assert_eq!((scan.records, frames), (records, records));
        if records == 0 {
            assert!(file.largest_read() <= 256 << 10);
            assert_eq!(scan.first_bad.unwrap().offset, offset);
        }
    }
}

/// The scan returns read errors, and errors of the callback.
#[test]
fn an_error_is_not_the_end_of_a_wal() {
    let file = MemoryFile::new(mixed().bytes());
    let mut calls = 0;
    let scan = scan_log(&file, &header(), None, &mut |_, _, _| {
        calls += 1;
        Err(Error::ReadOnly)
    });
    assert!(matches!(scan, Err(Error::ReadOnly)));
    assert_eq!(calls, 1);

    let mut scanner = Scanner::new(&file, ID, HEADER_SIZE as u64, None).unwrap();
    file.fail(true);
    assert!(matches!(scanner.next(), Err(Error::Io { .. })));
    assert!(matches!(read_header(&file, FileKind::Wal), Err(Error::Io { .. })));
    file.fail(false);
    assert!(matches!(scanner.next(), Ok(Some(ScanItem::Frame { offset: 64, .. }))));
}

/// Each kind of invalid WAL header produces its own error.
#[test]
fn headers_give_the_error_that_says_what_to_do() {
    let read = |bytes: &[u8], kind| read_header(&MemoryFile::new(bytes.to_vec()), kind);
    let good = header().encode();
    assert_eq!(read(&good, FileKind::Wal).unwrap(), header());
    let error = read(&good, FileKind::Manifest).unwrap_err().to_string();
    assert_eq!(error, "db/000006.wal is not a BeachDB manifest: it is a WAL");
    let error = read(&[b'x'; 64], FileKind::Wal).unwrap_err().to_string();
    assert_eq!(error, "db/000006.wal is not a BeachDB WAL: it begins with \"xxxxxxxx\"");
    let error = read(&[], FileKind::Wal).unwrap_err().to_string();
    assert!(
        error.ends_with("corrupt: the file has 0 bytes, but the header alone needs 64"),
        "{error}"
    );
    let newer = Header { version: 5, ..header() }.encode();
    let error = read(&newer, FileKind::Wal).unwrap_err().to_string();
    assert!(error.contains("has format version 5, which this version"), "{error}");
}

/// A frame decodes the same wherever the scanner's window ends. The test moves a frame across the
/// window's end in aligned steps, and scans it in three states: intact after a bad region, with one
/// flipped bit, and with two flipped bits.
#[test]
fn the_window_boundary_does_not_affect_the_scan() {
    let window_end = HEADER_SIZE + crate::record::window::WINDOW_SIZE;
    for start in (window_end - 136..window_end + 8).step_by(FRAME_ALIGN) {
        let mut wal = Wal::new();
        let filler = start - HEADER_SIZE - FRAME_HEADER_SIZE - 1;
        wal.push(FrameKind::Batch, 0, &vec![0x11; filler]);
        assert_eq!(wal.push(FrameKind::Batch, 0, &[7; 100]), start as u64);
        let good = wal.bytes();

        let mut no_first = good.clone();
        no_first[64..200].fill(0x11);
        assert_eq!(scan(&no_first).first_bad.unwrap().frames_after, 1, "at {start}");

        let mut flipped = good.clone();
        flipped[start + 5] ^= 4;
        let bad = scan(&flipped).first_bad.unwrap();
        assert_eq!(bad.flipped, Some((start as u64 + 5, 2)));
        flipped[start + 100] ^= 4;
        let bad = scan(&flipped).first_bad.unwrap();
        assert_eq!((bad.offset, bad.flipped), (start as u64, None));
    }
}
