//! Kills the process groups of children at their deadlines, and when the test program ends.

use std::sync::{Arc, LazyLock};
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// How often the watchdog checks the deadlines.
const INTERVAL: Duration = Duration::from_millis(100);

/// How long a child may clean up after SIGTERM, before it gets SIGKILL.
const GRACE: Duration = Duration::from_secs(2);

/// The process groups that may still have members. The first use starts the watchdog's thread.
static GROUPS: LazyLock<Mutex<Vec<Watch>>> = LazyLock::new(|| {
    thread::spawn(|| {
        loop {
            thread::sleep(INTERVAL);
            check_groups();
        }
    });
    Mutex::default()
});

/// The process group of one child.
#[derive(Clone, Debug)]
pub(super) struct Watch(Arc<Group>);

#[derive(Debug)]
struct Group {
    id: u32,
    command: String,
    timeout: Duration,
    started: Instant,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The group has no members. Its id may be reused, so it must get no further signal.
    has_ended: bool,
    is_overdue: bool,
}

impl Watch {
    /// Watches the process group whose leader has just started.
    pub(super) fn start(id: u32, timeout: Duration, command: String) -> Watch {
        let started = Instant::now();
        let watch =
            Watch(Arc::new(Group { id, command, timeout, started, state: Mutex::default() }));
        let mut groups = GROUPS.lock();
        groups.push(watch.clone());
        os::kill_at_exit(&groups);
        watch
    }

    /// Fails the test if the group was killed at its deadline.
    #[track_caller]
    pub(super) fn assert_in_time(&self) {
        let Group { command, timeout, state, .. } = &*self.0;
        let is_overdue = state.lock().is_overdue;
        assert!(!is_overdue || thread::panicking(), "killed after {timeout:?}: {command}");
    }

    /// Sends SIGTERM and waits briefly, so that the leader can stop children in other groups.
    pub(super) fn terminate(&self, mut has_exited: impl FnMut() -> bool) {
        self.send(os::Signal::TERM);
        let start = Instant::now();
        while !has_exited() && start.elapsed() < GRACE {
            thread::sleep(Duration::from_millis(10));
        }
    }

    pub(super) fn kill(&self) {
        self.send(os::Signal::KILL);
    }

    fn send(&self, signal: os::Signal) {
        if !self.has_ended() {
            os::send(self.0.id, signal);
        }
    }

    fn has_ended(&self) -> bool {
        let mut state = self.0.state.lock();
        state.has_ended = state.has_ended || !os::has_members(self);
        state.has_ended
    }
}

/// Forgets the groups that have ended, and stops the overdue ones.
fn check_groups() {
    let mut groups = GROUPS.lock();
    let count = groups.len();
    groups.retain(|watch| !watch.has_ended());
    if groups.len() < count {
        os::kill_at_exit(&groups);
    }
    for watch in groups.iter() {
        let Some(delay) = watch.0.started.elapsed().checked_sub(watch.0.timeout) else { continue };
        if !std::mem::replace(&mut watch.0.state.lock().is_overdue, true) {
            watch.send(os::Signal::TERM);
        } else if delay > GRACE {
            watch.kill();
        }
    }
}

#[cfg(unix)]
mod os {
    use std::io::Write as _;
    use std::os::unix::process::CommandExt as _;
    use std::process::{Child, Command, Stdio};
    use std::sync::LazyLock;

    pub(super) use rustix::process::Signal;
    use rustix::process::{Pid, kill_process_group, test_kill_process_group};

    use super::Watch;

    /// A shell that reads lists of process groups, and stops the groups of the last list when its
    /// input ends. The input ends when the test program does, even after Ctrl-C or SIGKILL.
    static REAPER: LazyLock<Child> = LazyLock::new(|| {
        let script = "while read -r line; do groups=$line; done; \
                      kill -s TERM -- $groups && sleep 2 && kill -s KILL -- $groups";
        let mut shell = Command::new("sh");
        shell.args(["-c", script]).process_group(0).current_dir("/");
        shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        shell.spawn().expect("a shell")
    });

    /// Replaces the list of the groups that are stopped when the test program ends.
    pub(super) fn kill_at_exit(groups: &[Watch]) {
        let list: String = groups.iter().map(|watch| format!("-{} ", watch.0.id)).collect();
        let mut pipe = REAPER.stdin.as_ref().expect("a pipe");
        pipe.write_all((list + "\n").as_bytes()).expect("the shell reads");
    }

    pub(super) fn has_members(watch: &Watch) -> bool {
        test_kill_process_group(pid(watch.0.id)).is_ok()
    }

    pub(super) fn send(group: u32, signal: Signal) {
        // The last member may have just exited.
        let _ = kill_process_group(pid(group), signal);
    }

    fn pid(id: u32) -> Pid {
        Pid::from_raw(id.cast_signed()).expect("a process id")
    }
}

/// Windows has no process groups, so a child and its descendants are killed as a tree.
#[cfg(windows)]
mod os {
    use std::process::Command;
    use std::sync::Arc;

    use super::Watch;

    #[expect(clippy::upper_case_acronyms, reason = "these are the names on Unix")]
    pub(super) enum Signal {
        TERM,
        KILL,
    }

    pub(super) fn kill_at_exit(_: &[Watch]) {}

    /// The process id stays reserved while the test holds the child.
    pub(super) fn has_members(watch: &Watch) -> bool {
        Arc::strong_count(&watch.0) > 1
    }

    pub(super) fn send(process: u32, _: Signal) {
        let _ = Command::new("taskkill").args(["/F", "/T", "/PID", &process.to_string()]).output();
    }
}
