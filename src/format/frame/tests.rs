use proptest::prelude::*;

use super::*;
use crate::runtime::random::SplitMix64;
use crate::types::{FileNumber, SeqNo};

const ID: FileId = FileId(0x0123_4567_89ab_cdef);
const OFFSET: u64 = 64;

fn frame(payload: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    encode(&mut out, ID, OFFSET, FrameKind::Batch, 64, &[payload]);
    out
}

fn flipped(bytes: &[u8], bit: usize) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    bytes[bit / 8] ^= 1 << (bit % 8);
    bytes
}

/// Writes a header with valid checksums and arbitrary contents.
fn sealed(magic: [u8; 2], kind: u8, reserved: u8, size: u32) -> Vec<u8> {
    let mut out = [&magic[..], &[kind, reserved], &size.to_le_bytes(), &[0; 8]].concat();
    out.extend_from_slice(&(crc32(&[&[]]) ^ mix(ID, OFFSET)).to_le_bytes());
    let header_crc = crc32(&[&out]) ^ mix(ID, OFFSET);
    out.extend_from_slice(&header_crc.to_le_bytes());
    out.resize(frame_size(0), TERMINATOR);
    out
}

/// The expected bytes are derived from the format's description. The checksums come from python3's
/// `zlib.crc32`, XORed with `mix(ID, OFFSET)`, which is 0x88888888 ^ 0x40.
#[test]
fn a_frame_has_these_bytes() {
    let golden = [
        "beac",              // magic
        "01 00",             // batch, reserved
        "03000000",          // three bytes of payload
        "40000000 00000000", // the file is synced up to 64
        "0ac9acbd",          // crc32 of the payload, XOR mix
        "9f996ae3",          // crc32 of the 20 bytes so far, XOR mix
        "616263",            // payload: abc
        "b7b7b7b7b7",        // terminator
    ]
    .concat()
    .replace(' ', "");
    assert_eq!(hex::encode(frame(b"abc")), golden);
    assert_eq!(
        decode(&frame(b"abc"), ID, OFFSET),
        Decoded::Frame { kind: FrameKind::Batch, synced_upto: 64, payload: b"abc", size: 32 }
    );
}

/// A frame truncated at any length is torn. Its size is reported once the header is complete.
#[test]
fn every_truncated_frame_is_torn() {
    let bytes = frame(b"some payload");
    for cut in 0..bytes.len() {
        let size = (cut >= FRAME_HEADER_SIZE).then_some(bytes.len());
        assert_eq!(decode(&bytes[..cut], ID, OFFSET), Decoded::Torn { size }, "cut at {cut}");
    }
}

/// Flips every bit of frames of several sizes, and checks that the decoder locates the flip. A flip
/// in a payload above `MEND_SIZE_MAX` is reported as corruption, but is not located.
#[test]
fn every_flipped_bit_of_a_frame_is_located() {
    for size in [0, 1, 40, 600] {
        let payload: Vec<u8> = (0..size).map(|i| (i * 7) as u8).collect();
        let bytes = frame(&payload);
        for bit in 0..bytes.len() * 8 {
            match decode(&flipped(&bytes, bit), ID, OFFSET) {
                Decoded::Damaged { flipped: Some(found), .. } => {
                    assert_eq!(found, (bit / 8, (bit % 8) as u8), "{size} bytes, bit {bit}");
                }
                other => panic!("{size} bytes, bit {bit}: {other:?}"),
            }
        }
    }

    let large = frame(&vec![5; MEND_SIZE_MAX + 1]);
    for bit in [FRAME_HEADER_SIZE * 8, 20_000, (FRAME_HEADER_SIZE + MEND_SIZE_MAX) * 8] {
        let bytes = flipped(&large, bit);
        let found = decode(&bytes, ID, OFFSET);
        assert!(matches!(found, Decoded::Damaged { flipped: None, .. }), "{found:?}");
    }
}

/// A header's flipped bit is found when the bytes end after the header, or inside the payload.
#[test]
fn a_flipped_bit_is_located_when_the_payload_is_truncated() {
    let bytes = frame(b"some payload");
    for bit in 0..FRAME_HEADER_SIZE * 8 {
        for end in [FRAME_HEADER_SIZE, bytes.len() - 1] {
            let found = decode(&flipped(&bytes, bit)[..end], ID, OFFSET).flipped_bit_location();
            assert_eq!(found, Some((bit / 8, (bit % 8) as u8)));
        }
    }
}

impl Decoded<'_> {
    fn flipped_bit_location(&self) -> Option<(usize, u8)> {
        match self {
            Decoded::Damaged { flipped, .. } => *flipped,
            _ => None,
        }
    }
}

/// Flips pairs of bits throughout a frame. Each pair is reported as corruption that no single flip
/// explains.
#[test]
fn two_flipped_bits_are_not_taken_for_one() {
    let bytes = frame(b"payload of a frame");
    for first in 0..bytes.len() * 8 {
        for second in (0..first).step_by(5) {
            match decode(&flipped(&flipped(&bytes, first), second), ID, OFFSET) {
                Decoded::Damaged { flipped: None, .. } => {}
                other => panic!("bits {first} and {second}: {other:?}"),
            }
        }
    }
}

/// A write that stopped at any byte and left zeros after it never looks like one flipped bit,
/// because the terminator is always missing. The hard cases are payloads that end with zeros or
/// with a single set bit.
#[test]
fn a_zeroed_tail_never_looks_like_a_flipped_bit() {
    let payloads: [&[u8]; 4] = [b"", &[0; 700], &[1; 300], b"\x80\0\0\0\0\0\0\x01"];
    for payload in payloads {
        let bytes = frame(payload);
        for cut in 1..bytes.len() {
            let mut torn = bytes.clone();
            torn[cut..].fill(0);
            match decode(&torn, ID, OFFSET) {
                Decoded::Damaged { flipped: None, .. } => {}
                other => panic!("zeros from {cut} of {}: {other:?}", bytes.len()),
            }
        }
    }
}

/// Simulates a frame whose last sector was not written and holds garbage. Frames are aligned, so
/// that sector holds at least eight bytes of the frame. The test repeatedly randomizes exactly the
/// last eight bytes. (If only one byte were random, one case in 32 would look like a flipped bit.)
#[test]
fn garbage_in_a_last_sector_never_looks_like_a_flipped_bit() {
    let mut random = SplitMix64::new(1);
    for size in 0..64 {
        let mut bytes = frame(&vec![0; size]);
        assert_eq!(bytes.len() % FRAME_ALIGN, 0);
        let last = bytes.len() - FRAME_ALIGN;
        for _ in 0..500 {
            let word = random.next_u64();
            bytes[last..].copy_from_slice(&word.to_le_bytes());
            match decode(&bytes, ID, OFFSET) {
                Decoded::Damaged { flipped: None, .. } => {}
                other => panic!("{size} bytes, {word:x}: {other:?}"),
            }
        }
    }
}

/// Tries the patterns that disks return for unwritten space: all zeros and all ones.
#[test]
fn fills_are_never_frames() {
    for size in [1, 23, 24, 25, 4096] {
        assert_eq!(decode(&vec![0; size], ID, 0), Decoded::Zeros);
        assert_eq!(decode(&vec![0; size], FileId(0), 0), Decoded::Zeros);
    }
    for id in [FileId(0), FileId(u64::MAX), ID] {
        let found = decode(&[0xff; 4096], id, 0);
        assert!(matches!(found, Decoded::Damaged { flipped: None, .. }), "{found:?}");
    }
    assert_eq!(decode(&[], ID, 0), Decoded::Torn { size: None });
}

/// An intact frame is reported as corrupt at another offset, or in a file with another id.
#[test]
fn misplaced_and_foreign_frames_are_corruption() {
    let bytes = frame(b"somewhere else");
    for (id, offset) in [(ID, 65), (ID, 0), (ID, 64 + 4096), (ID, 1 << 40), (FileId(9), 64)] {
        let found = decode(&bytes, id, offset);
        assert!(matches!(found, Decoded::Damaged { flipped: None, .. }), "{found:?}");
        assert_eq!(head(&bytes, id, offset), None);
    }
}

/// The decoder rejects a header that has a valid checksum but invalid content, and gives the
/// reason. A size above the limit is never trusted.
#[test]
fn hostile_headers_are_refused() {
    let cases = [
        (sealed([0xbe, 0xad], 1, 0, 0), "format version 1"),
        (sealed(MAGIC, 1, 1, 0), "format version 1"),
        (sealed(MAGIC, 0, 0, 0), "unknown frame kind 0"),
        (sealed(MAGIC, 8, 0, 0), "unknown frame kind 8"),
        (sealed(MAGIC, 1, 0, (1 << 30) + 1), "limit is 1073741824"),
        (sealed(MAGIC, 1, 0, u32::MAX), "limit is 1073741824"),
    ];
    for (bytes, reason) in cases {
        match decode(&bytes, ID, OFFSET) {
            Decoded::Damaged { detail, flipped: None } => {
                assert!(detail.contains(reason), "{detail}");
            }
            other => panic!("{other:?}"),
        }
    }

    let largest = sealed(MAGIC, 1, 0, 1 << 30);
    assert_eq!(decode(&largest, ID, OFFSET), Decoded::Torn { size: Some(frame_size(1 << 30)) });
    assert!(matches!(decode(&sealed(MAGIC, 6, 0, 0), ID, OFFSET), Decoded::Frame { .. }));
}

/// Every payload type round-trips, and rejects input of the wrong size.
#[test]
fn payloads_round_trip() {
    let mark = MarkPayload { manifest: FileNumber(5), manifest_synced: 300 };
    let close = ClosePayload { wal_end: 900, manifest: FileNumber(5), manifest_synced: u64::MAX };
    let end = EndPayload { wal_end: 70 };
    let gap = GapPayload { offset: 1, size: 2 };
    assert_eq!(MarkPayload::decode(&mark.encode()), Ok(mark));
    assert_eq!(ClosePayload::decode(&close.encode()), Ok(close));
    assert_eq!(EndPayload::decode(&end.encode()), Ok(end));
    assert_eq!(GapPayload::decode(&gap.encode()), Ok(gap));
    assert_eq!(hex::encode(mark.encode()), "05000000000000002c01000000000000");

    for size in 0..40 {
        let bytes = vec![1; size];
        assert_eq!(MarkPayload::decode(&bytes).is_ok(), size == 16);
        assert_eq!(GapPayload::decode(&bytes).is_ok(), size == 16);
        assert_eq!(ClosePayload::decode(&bytes).is_ok(), size == 24);
        assert_eq!(EndPayload::decode(&bytes).is_ok(), size == 8);
    }

    let batch = [&BatchPayload::encode_first(SeqNo(14))[..], b"batch"].concat();
    let expected = BatchPayload { first: SeqNo(14), batch: b"batch" };
    assert_eq!(BatchPayload::decode(&batch), Ok(expected));
    assert!(BatchPayload::decode(&batch[..7]).is_err());
    assert!(BatchPayload::decode(&[0; 8]).is_err());
    assert!(BatchPayload::decode(&[0xff; 8]).is_err());
}

proptest! {
    /// Frames with any content round-trip at any offset, however the payload is split into parts.
    #[test]
    fn frames_round_trip(
        id: u64, place in 0..=u64::MAX / 8, synced: u64, kind in 1u8..=7,
        payload in prop::collection::vec(any::<u8>(), 0..2000), cut: prop::sample::Index,
    ) {
        let id = FileId(id);
        let kind = FrameKind::from_repr(kind).unwrap();
        let offset = place * FRAME_ALIGN as u64;
        let cut = cut.index(payload.len() + 1);
        let mut out = b"before".to_vec();
        encode(&mut out, id, offset, kind, synced, &[&payload[..cut], &payload[cut..]]);
        let size = out.len() - 6;
        out.extend_from_slice(b"behind");
        prop_assert_eq!(
            decode(&out[6..], id, offset),
            Decoded::Frame { kind, synced_upto: synced, payload: &payload, size }
        );
    }

    /// Arbitrary bytes never cause a panic and never decode as a frame.
    #[test]
    fn garbage_is_no_frame(mut bytes in prop::collection::vec(any::<u8>(), 0..200), magic: bool) {
        if magic && bytes.len() >= 2 {
            bytes[..2].copy_from_slice(&MAGIC);
        }
        let found = decode(&bytes, ID, OFFSET);
        prop_assert!(!matches!(found, Decoded::Frame { .. }), "{:?}", found);
    }
}
