//! The options of `compact` that ask for a single job.

#[derive(Clone, Copy, Debug, Default, clap::Args)]
#[command(group = clap::ArgGroup::new("job").conflicts_with_all(["erase_history", "compression"]))]
pub(crate) struct SingleJobArgs {
    /// Run only the job that the store would run next by itself, and explain it
    ///
    /// The WAL is not flushed. The exit status is 1 if no job is due. With `beach config
    /// auto-compact=off`, the jobs wait for this command.
    #[arg(long, group = "job", conflicts_with_all = ["from", "to"])]
    pub step: bool,
    /// Merge only this level, from 0 to 5, into the next one, and explain that job
    ///
    /// The WAL is not flushed. --from and --to select the SSTables that overlap the range. They move
    /// whole, and take along the older SSTables of L0 that they overlap.
    #[arg(long, value_name = "N", group = "job", value_parser = clap::value_parser!(u8).range(0..=5))]
    pub level: Option<u8>,
    /// Only predict the job of --step or --level
    #[arg(long, requires = "job")]
    pub dry_run: bool,
}

impl SingleJobArgs {
    pub(crate) fn is_given(self) -> bool {
        self.step || self.level.is_some()
    }
}
