//! The option that sets the compression of a store's bottom level.

use crate::{BottomCompression, Compression, Db, Options};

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
        self.chosen().and_then(zstd_warning)
    }

    pub(crate) fn apply(self, options: Options) -> Options {
        match self.chosen() {
            Some(compression) => {
                options.compression(Compression::Lz4).bottom_compression(compression)
            }
            None => options,
        }
    }

    /// Removes a saved `compression=none`, which would otherwise win again at the next open.
    pub(crate) fn replace_saved(self, db: &Db) -> crate::Result<()> {
        if self.is_given() && db.settings()?.compression.is_some() {
            db.save_settings(|settings| settings.compression = None)?;
        }
        Ok(())
    }

    fn chosen(self) -> Option<BottomCompression> {
        self.compression.map(|name| match name {
            CompressionName::Lz4 => BottomCompression::Inherit,
            CompressionName::Zstd => BottomCompression::Zstd,
        })
    }
}

/// Returns a warning if this build cannot write the compression.
pub(crate) fn zstd_warning(compression: BottomCompression) -> Option<&'static str> {
    let is_missing = compression == BottomCompression::Zstd && !cfg!(feature = "zstd");
    is_missing.then_some("this program was built without the feature zstd, so it writes LZ4")
}
