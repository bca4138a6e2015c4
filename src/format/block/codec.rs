//! The compression codes of block trailers.

use super::Compression;

/// How a block's content is stored. The numbers are stored on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::FromRepr, strum::Display)]
#[repr(u8)]
pub(crate) enum Codec {
    #[strum(to_string = "none")]
    None = 0,
    #[strum(to_string = "lz4")]
    Lz4 = 1,
    #[strum(to_string = "lz4 of columns")]
    Lz4Columns = 2,
    /// A Zstandard frame that needs no dictionary.
    #[strum(to_string = "zstd")]
    Zstd = 3,
    /// A Zstandard frame that needs the SSTable's dictionary.
    #[strum(to_string = "zstd with the dictionary")]
    ZstdDictionary = 4,
    /// A copy of the SSTable's dictionary, followed by a frame that needs it.
    #[strum(to_string = "zstd with a copy of the dictionary")]
    ZstdCarrier = 5,
}

impl Codec {
    /// Returns the codec in a stored block's trailer. The trailer is not verified.
    pub(crate) fn stated_in(bytes: &[u8]) -> Option<Codec> {
        Codec::from_repr(bytes.last_chunk::<{ super::TRAILER_SIZE }>()?[1])
    }

    /// Whether the columns were rearranged before compression.
    pub(crate) fn is_arranged(self) -> bool {
        !matches!(self, Codec::None | Codec::Lz4)
    }

    /// The name of the compression algorithm, as the dumps print it.
    pub(crate) fn algorithm(self) -> &'static str {
        match self {
            Codec::None => "none",
            Codec::Lz4 | Codec::Lz4Columns => "lz4",
            Codec::Zstd | Codec::ZstdDictionary | Codec::ZstdCarrier => "zstd",
        }
    }

    /// Returns `None` for Zstandard, which [`Compression`] cannot express.
    pub(crate) fn compression(self) -> Option<Compression> {
        match self {
            Codec::None => Some(Compression::None),
            Codec::Lz4 | Codec::Lz4Columns => Some(Compression::Lz4),
            Codec::Zstd | Codec::ZstdDictionary | Codec::ZstdCarrier => None,
        }
    }
}
