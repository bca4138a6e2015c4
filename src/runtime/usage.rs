//! Resource usage of this process, from Linux's `/proc`; `None` on other systems.
#![allow(clippy::disallowed_methods, reason = "the files in /proc are on no disk")]

use std::fs;

/// The unit of CPU times in `/proc`, in ticks per second. It is always 100 on Linux, whatever the
/// kernel's own tick rate.
const TICKS: f64 = 100.0;

/// Resource usage of the process, or the difference between two readings.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Usage {
    /// Processor time of all threads, in seconds.
    pub cpu_seconds: Option<f64>,
    /// Peak resident memory, including mapped files. It is measured since `begin_peak` if the
    /// system supports that, and otherwise since the process started.
    pub rss_peak_bytes: Option<u64>,
    /// Bytes read from disks.
    pub disk_read_bytes: Option<u64>,
    /// Bytes written to disks, including dirty pages that await writeback.
    pub disk_written_bytes: Option<u64>,
}

impl Usage {
    /// The usage until now.
    #[must_use]
    pub fn now() -> Usage {
        let io = read("/proc/self/io");
        Usage {
            cpu_seconds: cpu_times().map(|(user, system)| user + system),
            rss_peak_bytes: rss_peak_bytes(),
            disk_read_bytes: io.as_deref().and_then(|text| field(text, "read_bytes:")),
            disk_written_bytes: io.as_deref().and_then(|text| field(text, "write_bytes:")),
        }
    }

    /// The usage since `before`. The peak is not a difference, and is copied from `self`.
    #[must_use]
    pub fn since(&self, before: &Usage) -> Usage {
        let growth = |now: Option<u64>, then: Option<u64>| Some(now?.saturating_sub(then?));
        let cpu = self.cpu_seconds.zip(before.cpu_seconds).map(|(now, then)| now - then);
        Usage {
            cpu_seconds: cpu,
            rss_peak_bytes: self.rss_peak_bytes,
            disk_read_bytes: growth(self.disk_read_bytes, before.disk_read_bytes),
            disk_written_bytes: growth(self.disk_written_bytes, before.disk_written_bytes),
        }
    }
}

/// Current resident memory, including mapped files.
#[must_use]
pub fn rss_bytes() -> Option<u64> {
    status("VmRSS:")
}

/// Peak resident memory so far, including mapped files.
#[must_use]
pub fn rss_peak_bytes() -> Option<u64> {
    status("VmHWM:")
}

/// User and system CPU time of all threads, in seconds.
#[must_use]
pub fn cpu_times() -> Option<(f64, f64)> {
    times_in(&read("/proc/self/stat")?)
}

/// Number of open files and sockets.
#[must_use]
pub fn open_files() -> Option<u64> {
    Some(fs::read_dir("/proc/self/fd").ok()?.count() as u64)
}

/// Restarts the peak measurement, if the system supports that.
pub fn begin_peak() {
    let _ = fs::write("/proc/self/clear_refs", "5");
}

fn status(name: &str) -> Option<u64> {
    // Reported in KiB.
    field(&read("/proc/self/status")?, name).map(|kib| kib * 1024)
}

fn read(path: &str) -> Option<String> {
    fs::read_to_string(path).ok()
}

/// Finds the line that starts with `name`, and parses the number that follows.
fn field(text: &str, name: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(name))?;
    line.split_whitespace().next()?.parse().ok()
}

/// Parses the user and system time, which are fields 14 and 15 of `stat`. The process name in
/// parentheses may contain any character, so fields are counted from the last `)`.
fn times_in(stat: &str) -> Option<(f64, f64)> {
    let (_, rest) = stat.rsplit_once(')')?;
    let mut fields = rest.split_whitespace().skip(11);
    let mut seconds = || Some(fields.next()?.parse::<u64>().ok()? as f64 / TICKS);
    let user = seconds()?;
    let system = seconds()?;
    Some((user, system))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::support::skips::{Need, skip};

    /// Parses a line in the kernel's format whose process name contains spaces and parentheses.
    #[test]
    fn processor_time_is_found_behind_any_name() {
        let stat = "42 (a) b (c) R 1 2 3 4 5 6 7 8 9 10 150 50 0 0 20 0 1 0 99";
        assert_eq!(times_in(stat), Some((1.5, 0.5)));
        assert_eq!(times_in("42 (x) R 1"), None);
        assert_eq!(field("VmPeak:\t 7 kB\nVmHWM:\t  12 kB\n", "VmHWM:"), Some(12));
        assert_eq!(field("", "VmHWM:"), None);
    }

    /// On a system with `/proc`, every measurement is available and differences can be computed.
    #[test]
    fn all_measurements_are_available_on_linux() {
        if read("/proc/self/status").is_none() {
            return skip(Need::Linux);
        }
        begin_peak();
        let now = Usage::now();
        assert!(now.rss_peak_bytes >= rss_bytes().map(|bytes| bytes / 2) && rss_bytes() > Some(0));
        assert!(now.cpu_seconds.is_some() && now.disk_read_bytes.is_some());
        assert_eq!(now.since(&now).disk_written_bytes, Some(0));
        assert_eq!(now.since(&now).cpu_seconds, Some(0.0));
        assert!(open_files() > Some(2));
    }
}
