//! Notices a program that changes files with io_uring. Such a change needs no system call of its own,
//! so a test can neither record it nor stop it.
//!
//! A program may set up a ring, and may use it to read, to wait, or for sockets.

use std::collections::BTreeSet;
use std::fs;

use crate::lab::tracer::calls::Operation;
use crate::lab::tracer::tracee::Tracee;

pub(super) const REFUSAL: &str = "the program submits file operations with io_uring, which the test \
    cannot follow; turn io_uring off in the program's settings";

/// The operations that change a file if their descriptor is one.
const WRITES: [&str; 5] = ["WRITE", "WRITEV", "WRITE_FIXED", "WRITEV_FIXED", "SPLICE"];

/// The other operations that may change or sync a file.
const CHANGES: &str = "FSYNC SYNC_FILE_RANGE FALLOCATE FTRUNCATE OPENAT OPENAT2 RENAMEAT UNLINKAT \
    MKDIRAT SYMLINKAT LINKAT SETXATTR FSETXATTR";

/// `IOSQE_FIXED_FILE`: the request names its file by an index, and not by a descriptor.
const FIXED_FILE: u32 = 1;

/// The rings that a thread of the kernel polls. It takes their requests without any system call.
#[derive(Default)]
pub(super) struct Rings {
    /// The threads that are setting up such a ring.
    creators: BTreeSet<Tracee>,
    /// The thread that has set up each ring, and the ring's descriptor.
    polled: Vec<(Tracee, i32)>,
}

impl Rings {
    /// Whether this call submits a file operation, or a polled ring may have received one.
    pub(super) fn has_file_operation(&mut self, thread: Tracee, operation: Operation) -> bool {
        match operation {
            Operation::SetUpIoUring { is_polled: true } => {
                self.creators.insert(thread);
            }
            Operation::EnterIoUring { ring, count: 1.. } => {
                let text = ring.and_then(|ring| thread.descriptor_info(ring));
                let is_file = |descriptor| {
                    fs::metadata(thread.descriptor_link(descriptor)).is_ok_and(|it| it.is_file())
                };
                if text.is_none_or(|text| may_change_files(&text, is_file)) {
                    return true;
                }
            }
            _ => {}
        }

        let is_used =
            |text: String| text.lines().any(|it| it.starts_with("SqTail:") && it != "SqTail:\t0");
        self.polled.iter().any(|(owner, ring)| owner.descriptor_info(*ring).is_some_and(is_used))
    }

    pub(super) fn end_call(&mut self, thread: Tracee, result: i64) {
        if self.creators.remove(&thread) && result >= 0 {
            self.polled.push((thread, result as i32));
        }
    }
}

/// Examines the waiting requests in the text of a ring's `fdinfo`. A request that cannot be read counts
/// as a change. Linux names the operations since version 6.0.
fn may_change_files(info: &str, is_file: impl Fn(i32) -> bool) -> bool {
    let may_change = |request: &str| -> Option<bool> {
        // A request looks like `0: opcode:WRITE, fd:3, flags:0, off:0, …`.
        let field = |name: &str| request.split_once(name)?.1.split(',').next();
        let operation = field("opcode:").filter(|it| it.starts_with(char::is_alphabetic))?;
        if !WRITES.contains(&operation) {
            return Some(CHANGES.split_whitespace().any(|it| it == operation));
        }
        let flags = u32::from_str_radix(field(" flags:")?, 16).ok()?;
        Some(flags & FIXED_FILE != 0 || is_file(field(" fd:")?.parse().ok()?))
    };

    let mut requests = info.lines().filter(|line| line.contains("opcode:"));
    !info.contains("SQEs:") || requests.any(|request| may_change(request) != Some(false))
}

#[cfg(test)]
mod tests {
    use super::may_change_files;

    /// Descriptor 3 is a file, and descriptor 4 is a socket.
    #[test]
    fn only_a_request_that_is_seen_to_be_harmless_is_accepted() {
        for (request, expected) in [
            ("opcode:EPOLL_CTL, fd:3, flags:0, off:0", false),
            ("opcode:READ, fd:3, flags:0, off:0", false),
            ("opcode:WRITE, fd:4, flags:0, off:0", false),
            ("opcode:WRITE, fd:3, flags:0, off:0", true),
            ("opcode:WRITE, fd:4, flags:11, off:0", true),
            ("opcode:RENAMEAT, fd:-100, flags:0, off:0", true),
            ("opcode:23, fd:4, flags:0, user_data:0", true),
            ("opcode:WRITE", true),
        ] {
            let info = format!("SqTail:\t1\nSQEs:\t1\n    0: {request}\nCQEs:\t0\n");
            assert_eq!(
                may_change_files(&info, |descriptor| descriptor == 3),
                expected,
                "{request}"
            );
        }
        assert!(may_change_files("pos:\t0\nUserFiles:\t0\n", |_| false));
    }
}
