//! The option that sets the compression of a store's bottom level.

use crate::{BottomCompression, Options};

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum CompressionName {
    Lz4,
    Zstd,
}

#[derive(Clone, Copy, Debug, Default, clap::Args)]
pub(crate) struct CompressionArgs {
    /// Set the compression of the bottom level, which holds most of the data
    ///
    /// The store remembers the setting. A new store uses lz4, which is faster. zstd needs less disk
    /// space, and raises the store to format version 4, which older programs refuse.
    #[arg(long, value_name = "NAME")]
    compression: Option<CompressionName>,
}

impl CompressionArgs {
    pub(crate) fn is_given(self) -> bool {
        self.compression.is_some()
    }

    /// Returns a warning if this build cannot write the chosen compression.
    pub(crate) fn warning(self) -> Option<&'static str> {
        (matches!(self.compression, Some(CompressionName::Zstd)) && !cfg!(feature = "zstd"))
            .then_some("this program was built without the feature zstd, so it writes LZ4")
    }

    pub(crate) fn apply(self, options: Options) -> Options {
        match self.compression {
            Some(CompressionName::Lz4) => options.bottom_compression(BottomCompression::Inherit),
            Some(CompressionName::Zstd) => options.bottom_compression(BottomCompression::Zstd),
            None => options,
        }
    }
}
