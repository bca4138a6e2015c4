//! Names the public paths in `beachdb::runtime`.

use beachdb::runtime::{Priority, Runtime, Step, StepFn, Worker};

mod inline {
    use beachdb::runtime::inline::{InlineRuntime, SplitMix64};

    members! { InlineRuntime: new run_until_idle step_one woken_count }
    members! { SplitMix64: below new next_u64 }
}

mod limits {
    use beachdb::runtime::limits::{open_files_max, processors, raise_open_files};
}

mod ordered {
    use beachdb::runtime::ordered::{Give, Stopped, in_order};

    values! { Stopped }
}

mod processes {
    use std::io;
    use std::process::{Command, ExitStatus};

    use beachdb::runtime::processes::{
        ChildProcess, ProcessOrder, Supervisor, SystemCall, tell_process,
    };

    fields! { ChildProcess: output }
    members! { ChildProcess: close_input is_running kill line send start tell wait }
    variants! { ProcessOrder: Pause Continue End }
    fields! { Supervisor: is_tracing }
    members! { Supervisor: new untraced }
    signatures! { Supervisor:
        fn run(
            this: Supervisor, command: Command, at_call: impl FnMut(Option<SystemCall>) -> bool + Send,
            meanwhile: impl FnMut() -> bool
        ) -> io::Result<ExitStatus>;
    }
    fields! { SystemCall: name file }
    members! { SystemCall: names }
}

mod signals {
    use beachdb::runtime::signals::is_ignored;
}

#[cfg(feature = "server")]
mod sockets {
    use beachdb::runtime::sockets::{keep_alive, widen};
}

mod streams {
    use beachdb::runtime::streams::{
        await_any, impatient_pipe, is_deserted, is_ready, stderr, stdout,
    };
}

mod threads {
    use beachdb::runtime::threads::{
        ThreadRuntime, kill_this_process, system_monotonic_us, thread_name,
    };
}

mod usage {
    use beachdb::runtime::usage::{
        Usage, begin_peak, cpu_times, open_files, rss_bytes, rss_peak_bytes,
    };

    fields! { Usage: cpu_seconds rss_peak_bytes disk_read_bytes disk_written_bytes }
    members! { Usage: now since }
}
