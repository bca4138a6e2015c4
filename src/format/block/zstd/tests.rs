//! Checks the pure Rust decoder against the reference library.

use super::{Encoder, portable, split_carrier};
use crate::format::block::{Builder, Codec, columns};
use crate::format::key::Trailer;

fn block(number: u64, entries: u64) -> Vec<u8> {
    let mut builder = Builder::new();
    for entry in 0..entries {
        let value = format!(r#"{{"customer":{},"status":"shipped"}}"#, (entry + number) * 7919);
        let key = format!("order:{number:03}:{entry:04}");
        builder.add(key.as_bytes(), Trailer(entry << 8 | 1), value.as_bytes());
    }
    let mut content = Vec::new();
    builder.finish(&mut content);
    content
}

/// Returns the codec and the stored bytes of each block, with the first ten blocks as the sample.
fn compress(blocks: &[Vec<u8>]) -> Vec<(Codec, Vec<u8>)> {
    let sample: Vec<&[u8]> = blocks.iter().take(10).map(Vec::as_slice).collect();
    let mut encoder = Encoder::new(&sample);
    let compress = |content: &Vec<u8>| {
        let mut stored = Vec::new();
        (encoder.compress(&mut stored, content).expect("a codec"), stored)
    };
    blocks.iter().map(compress).collect()
}

/// One block gets no dictionary. Of twenty blocks, the last is too large for the shared decoder.
#[test]
fn the_portable_decoder_reads_what_the_reference_library_writes() {
    for (count, expected_carriers) in [(1, &[][..]), (20, &[0, 9])] {
        let blocks: Vec<_> =
            (0..count).map(|n| block(n, if n == 19 { 4000 } else { 70 })).collect();
        let mut dictionary = None;
        let mut carriers = Vec::new();
        for (index, (codec, stored)) in compress(&blocks).into_iter().enumerate() {
            let mut frame = &stored[..];
            if codec == Codec::ZstdCarrier {
                let (bytes, rest) = split_carrier(&stored).unwrap();
                dictionary = portable::Dictionary::new(bytes);
                frame = rest;
                assert!(dictionary.as_ref().unwrap().memory_size() > bytes.len() as u64);
                carriers.push(index);
            }
            let mut content = vec![0; blocks[index].len()];
            let size = portable::decompress(frame, dictionary.as_ref(), &mut content);
            assert_eq!(size, Ok(content.len()));
            assert!(columns::restore(&mut content) && content == blocks[index], "block {index}");
        }
        assert_eq!(carriers, expected_carriers);
    }
}

/// A checksum keeps such bytes from the decoders, unless the file was forged.
#[test]
fn no_flipped_bit_makes_a_decoder_panic() {
    let blocks: Vec<_> = (0..10).map(|number| block(number, 70)).collect();
    let (_, intact) = compress(&blocks).swap_remove(0);
    let mut content = blocks[0].clone();
    let mut errors = [0; 2];
    for bit in (0..8 * intact.len()).step_by(crate::support::by_tier(5, 1)) {
        let mut stored = intact.clone();
        stored[bit / 8] ^= 1 << (bit % 8);
        let Some((bytes, frame)) = split_carrier(&stored) else { continue };
        let dictionary = portable::Dictionary::new(bytes);
        errors[0] +=
            u32::from(portable::decompress(frame, dictionary.as_ref(), &mut content).is_err());
        let dictionary = super::Dictionary::new(bytes);
        errors[1] +=
            u32::from(super::decompress(frame, dictionary.as_ref(), &mut content).is_err());
    }
    assert!(errors.iter().all(|count| *count > 100), "{errors:?}");
}
