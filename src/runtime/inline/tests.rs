//! Each test steps the workers explicitly, in a chosen order, and checks what they logged.

use std::sync::{OnceLock, mpsc};

use super::*;
use crate::runtime::Priority;

/// Spawns a worker that logs its name at each step and becomes idle at step number `work`.
fn logger(
    runtime: &InlineRuntime,
    name: &'static str,
    mut work: usize,
) -> (Arc<dyn Worker>, mpsc::Receiver<&'static str>) {
    let (send, receive) = mpsc::channel();
    let step = move || {
        let _ = send.send(name);
        work = work.saturating_sub(1);
        if work > 0 { Step::Worked } else { Step::Idle }
    };
    (runtime.spawn(name, Priority::Normal, Box::new(step)), receive)
}

/// The same seed gives the same numbers and the same times. The known first output for seed 0
/// confirms that the generator is exactly SplitMix64.
#[test]
fn the_same_seed_gives_the_same_run() {
    let one = InlineRuntime::new(7);
    let two = InlineRuntime::new(7);
    for _ in 0..10 {
        assert_eq!(one.random_u64(), two.random_u64());
        assert_eq!(one.now_ms(), two.now_ms());
        assert_eq!(one.monotonic_us(), two.monotonic_us());
    }
    assert_eq!(InlineRuntime::new(0).random_u64(), 0xe220_a839_7b1d_cdaf);
    assert!(one.now_ms() < one.now_ms());
}

/// `wake` alone runs nothing. `help` runs exactly one step and returns whether it did any work.
#[test]
fn help_runs_one_step_of_a_woken_worker() {
    let runtime = InlineRuntime::new(0);
    let (worker, log) = logger(&runtime, "w", 2);
    assert!(!worker.help(), "not woken yet");
    worker.wake();
    assert_eq!(log.try_iter().count(), 0);
    assert!(worker.help());
    assert!(!worker.help(), "the second step is idle");
    assert_eq!(log.try_iter().count(), 2);
    assert!(!worker.help());
    assert_eq!(log.try_iter().count(), 0);
}

/// With two woken workers, the index selects which one steps, and a larger index wraps around.
#[test]
fn step_one_selects_the_worker_by_index() {
    let runtime = InlineRuntime::new(0);
    let (a, log_a) = logger(&runtime, "a", 9);
    let (b, log_b) = logger(&runtime, "b", 9);
    assert!(!runtime.step_one(0));

    a.wake();
    b.wake();
    assert_eq!(runtime.woken_count(), 2);
    for (choice, steps) in [(1, (0, 1)), (0, (1, 0)), (3, (0, 1)), (2, (1, 0))] {
        assert!(runtime.step_one(choice));
        assert_eq!((log_a.try_iter().count(), log_b.try_iter().count()), steps);
    }

    runtime.run_until_idle();
    assert_eq!((log_a.try_iter().count(), log_b.try_iter().count()), (7, 7));
    assert_eq!(runtime.woken_count(), 0);
}

/// A worker that returned `Step::After` becomes ready when the delay has passed, or earlier if it
/// is woken.
#[test]
fn a_worker_is_ready_again_when_its_time_has_come() {
    let runtime = InlineRuntime::new(0);
    let (send, receive) = mpsc::channel();
    let step = move || {
        let _ = send.send(());
        Step::After(5_000)
    };
    let worker = runtime.spawn("later", Priority::Normal, Box::new(step));

    worker.wake();
    runtime.run_until_idle();
    assert_eq!(receive.try_iter().count(), 1);

    runtime.sleep_us(4_000);
    assert_eq!(runtime.woken_count(), 0, "too early");
    runtime.sleep_us(1_000);
    runtime.run_until_idle();
    assert_eq!(receive.try_iter().count(), 1);

    worker.wake();
    assert_eq!(runtime.woken_count(), 1);
}

/// A step calls `wake` and `help` on its own worker. The `help` does nothing, and the wake is not
/// lost.
#[test]
fn a_worker_does_not_run_inside_itself() {
    let runtime = InlineRuntime::new(0);
    let itself: Arc<OnceLock<Arc<dyn Worker>>> = Arc::default();
    let (send, receive) = mpsc::channel();
    let mut steps = 0;
    let worker = runtime.spawn("self", Priority::Normal, {
        let itself = Arc::clone(&itself);
        Box::new(move || {
            steps += 1;
            let itself = itself.get().expect("set before the wake");
            if steps < 3 {
                itself.wake();
            }
            let _ = send.send((steps, itself.help()));
            Step::Idle
        })
    });
    assert!(itself.set(Arc::clone(&worker)).is_ok());

    worker.wake();
    runtime.run_until_idle();
    assert_eq!(receive.try_iter().collect::<Vec<_>>(), [(1, false), (2, false), (3, false)]);
}

/// A stopped worker does not step when woken again. Both `stop` and dropping the handle drop its
/// closure.
#[test]
fn a_stopped_worker_drops_its_closure() {
    let runtime = InlineRuntime::new(0);
    let (worker, log) = logger(&runtime, "w", 9);
    worker.wake();
    worker.stop();
    worker.wake();
    runtime.run_until_idle();
    assert_eq!(log.try_recv(), Err(mpsc::TryRecvError::Disconnected));

    let (worker, log) = logger(&runtime, "w", 9);
    worker.wake();
    drop(worker);
    assert!(!runtime.step_one(0));
    assert_eq!(log.try_recv(), Err(mpsc::TryRecvError::Disconnected));
}

/// A step stops its own worker. The call returns at once, and the closure is dropped when the step
/// ends.
#[test]
fn stopping_from_within_a_step_does_not_block() {
    let runtime = InlineRuntime::new(0);
    let itself: Arc<OnceLock<Arc<dyn Worker>>> = Arc::default();
    let (send, receive) = mpsc::channel();
    let worker = runtime.spawn("self", Priority::Normal, {
        let itself = Arc::clone(&itself);
        Box::new(move || {
            itself.get().expect("set before the wake").stop();
            let _ = send.send(());
            Step::Worked
        })
    });
    assert!(itself.set(Arc::clone(&worker)).is_ok());

    worker.wake();
    runtime.run_until_idle();
    assert_eq!(receive.try_recv(), Ok(()));
    assert_eq!(receive.try_recv(), Err(mpsc::TryRecvError::Disconnected));
}

/// A panic in a step ends the worker, and `stop` still returns.
#[test]
fn a_panic_in_a_step_ends_the_worker() {
    let runtime = InlineRuntime::new(0);
    let worker = runtime.spawn("panics", Priority::Normal, Box::new(|| panic!("on purpose")));
    worker.wake();
    let help = std::panic::AssertUnwindSafe(|| worker.help());
    assert!(std::panic::catch_unwind(help).is_err());
    worker.wake();
    assert!(!worker.help());
    worker.stop();
}

/// `stop` waits for a step that runs on another thread. The step sets a flag just before it ends,
/// and the flag must be set when `stop` returns.
#[test]
fn stop_waits_for_a_step_in_another_thread() {
    let runtime = InlineRuntime::new(0);
    let (began, begun) = mpsc::channel();
    let done = Arc::new(AtomicU64::new(0));
    let worker = runtime.spawn("slow", Priority::Normal, {
        let done = Arc::clone(&done);
        Box::new(move || {
            let _ = began.send(());
            thread::park_timeout(std::time::Duration::from_millis(50));
            done.store(1, Ordering::SeqCst);
            Step::Worked
        })
    });

    worker.wake();
    thread::scope(|scope| {
        scope.spawn(|| worker.help());
        begun.recv().expect("the step began");
        worker.stop();
        assert_eq!(done.load(Ordering::SeqCst), 1);
        assert_eq!(Arc::strong_count(&done), 1);
    });
}
