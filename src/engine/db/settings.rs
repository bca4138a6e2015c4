//! Reads and changes the saved settings of an open store.

use super::Db;
use crate::engine::settings::Settings;
use crate::error::{Error, Result};
use crate::format::BottomCompression;

/// # Saved settings
impl Db {
    /// Returns the settings that are saved in the store now. This handle may use others: those of
    /// its [`Options`](crate::Options), and those that were saved when it was opened.
    ///
    /// # Errors
    /// [`Error::Corruption`] if the file `SETTINGS` is corrupt; [`Error::Io`].
    pub fn settings(&self) -> Result<Settings> {
        let files = &self.reader.files;
        let mut settings = Settings::read(&*files.vfs, &files.dir)?;

        // The manifest cannot distinguish a saved `Inherit` from the default.
        let compression = settings.bottom_compression.unwrap_or(self.bottom_compression());
        let is_default = compression == BottomCompression::default();
        settings.bottom_compression = if is_default { None } else { Some(compression) };
        Ok(settings)
    }

    /// Changes the saved settings, atomically and durably. They take effect **when the store is next
    /// opened**. `change` gets the saved settings, and must not call this method itself.
    ///
    /// ```
    /// # fn main() -> beachdb::Result<()> {
    /// # let dir = tempfile::tempdir().unwrap();
    /// let db = beachdb::Db::open(dir.path())?;
    /// db.save_settings(|settings| settings.old_logs_size = Some(1 << 30))?;
    /// assert_eq!(db.settings()?.old_logs_size, Some(1 << 30));
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::InvalidArgument`] if a value cannot be saved, in which case nothing changes;
    /// [`Error::ReadOnly`]; [`Error::Closed`]; [`Error::Poisoned`]. After [`Error::Io`], the store
    /// has either all the old settings or all the new ones.
    pub fn save_settings(&self, change: impl FnOnce(&mut Settings)) -> Result<()> {
        let writer = self.writer()?;
        let _saving = writer.saving_settings.lock();
        writer.poison.check()?;

        let mut settings = self.settings()?;
        change(&mut settings);
        settings.check().map_err(Error::InvalidArgument)?;

        // The file records the compression only if the next open has to change the manifest.
        let compression = settings.bottom_compression.unwrap_or_default();
        let is_change = compression != self.bottom_compression();
        settings.bottom_compression = if is_change { Some(compression) } else { None };

        let files = &self.reader.files;
        settings.write(&*files.vfs, &files.dir)
    }

    /// Returns the name of the compression that most of the data gets.
    #[cfg(feature = "cli")]
    pub(crate) fn compression_name(&self) -> &'static str {
        let bottom_compression = Some(self.bottom_compression());
        let settings = Settings { bottom_compression, ..self.reader.options.settings };
        settings.compression_name().unwrap_or_default()
    }

    #[cfg(feature = "cli")]
    pub(crate) fn auto_compacts(&self) -> bool {
        self.reader.options.auto_compacts()
    }

    /// The compression of the bottom level that the manifest records.
    pub(crate) fn bottom_compression(&self) -> BottomCompression {
        self.reader.superversion.load().version.bottom_compression
    }
}
