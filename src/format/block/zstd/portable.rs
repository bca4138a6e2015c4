//! Decodes Zstandard in pure Rust.

use parking_lot::Mutex;
use ruzstd::decoding::{self, FrameDecoder};

/// An estimate of the memory for a decoder's tables and buffers, in bytes.
const DECODER_SIZE: u64 = 64 << 10;

/// A decoder never shrinks its buffers. A block with more bytes than this gets a temporary decoder,
/// so that the shared decoder stays small.
const SHARED_BLOCK_SIZE_MAX: usize = 16 << 10;

/// A dictionary that is prepared for decoding.
pub(crate) struct Dictionary {
    bytes: Vec<u8>,
    decoder: Mutex<FrameDecoder>,
}

impl Dictionary {
    /// Returns `None` if the bytes are not a dictionary.
    pub(crate) fn new(bytes: &[u8]) -> Option<Dictionary> {
        Some(Dictionary { bytes: bytes.to_vec(), decoder: Mutex::new(decoder_with(bytes)?) })
    }

    pub(crate) fn memory_size(&self) -> u64 {
        2 * self.bytes.len() as u64 + DECODER_SIZE
    }
}

fn decoder_with(dictionary: &[u8]) -> Option<FrameDecoder> {
    let mut decoder = FrameDecoder::new();
    decoder.add_dict(decoding::Dictionary::decode_dict(dictionary).ok()?).ok()?;
    Some(decoder)
}

/// Decompresses a frame into `content`, and returns the number of bytes.
pub(crate) fn decompress(
    frame: &[u8],
    dictionary: Option<&Dictionary>,
    content: &mut [u8],
) -> Result<usize, String> {
    let decoded = match dictionary {
        Some(dictionary) if content.len() <= SHARED_BLOCK_SIZE_MAX => {
            dictionary.decoder.lock().decode_all(frame, content)
        }
        _ => {
            let decoder = dictionary.and_then(|dictionary| decoder_with(&dictionary.bytes));
            decoder.unwrap_or_default().decode_all(frame, content)
        }
    };
    decoded.map_err(|error| error.to_string())
}
