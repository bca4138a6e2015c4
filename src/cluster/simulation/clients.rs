//! The simulated clients.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::world::{World, ms};
use crate::cluster::{CommitFailure, Proposal, last_proposal};
use crate::lab::model::linearizability::{ClientAction, KeyAction};
use crate::{Durability, Error, Transaction};

const KEYS: u64 = 3;

/// The key that is written to check for service. Its history is not recorded.
const SERVICE_KEY: &str = "service";

/// Whenever a majority of fit servers is connected, a write must succeed within this time.
pub(super) const SERVICE_TIMEOUT: Duration = Duration::from_secs(10);

/// A leader's time may differ from the correct time by this many milliseconds.
const CLOCK_ERROR_MS_MAX: u64 = 1200;

/// Returns a growing number, which orders events even within the same simulated millisecond.
pub(super) fn next_moment() -> u64 {
    thread_local!(static MOMENT: Cell<u64> = const { Cell::new(0) });
    MOMENT.replace(MOMENT.get() + 1)
}

/// The outcome of an action that may have taken effect.
pub(super) struct Outcome {
    pub(super) is_acknowledged: bool,
    /// The action, with its result if it was acknowledged.
    pub(super) action: KeyAction,
}

/// Performs an action as a server would. Returns `None` if it certainly had no effect.
pub(super) async fn act(
    world: &World,
    number: u64,
    key: &str,
    action: KeyAction,
) -> Option<Outcome> {
    let node = world.node(number)?;
    let term = node.shared.term();
    if term == 0 {
        return None;
    }

    let now_ms = node.shared.clock.now_ms();
    let ttl_start_ms = node.shared.clock.ttl_start_ms(now_ms);
    let expires_early = now_ms > world.now_ms() + CLOCK_ERROR_MS_MAX;
    let shortens_ttls = ttl_start_ms + CLOCK_ERROR_MS_MAX < world.now_ms();
    assert!(
        !expires_early && !shortens_ttls,
        "a wrong clock expires keys, with {}",
        world.describe()
    );
    let may_be_late = !world.clock_errors_ms.lock().is_empty();
    assert!(may_be_late || ttl_start_ms == now_ms, "keys expire late, with {}", world.describe());

    let name = key.to_owned();
    let evaluate = move |tx: &mut Transaction| {
        let after = tx.without_giving_way(last_proposal)?;
        let found = tx.without_giving_way(|tx| tx.get(&name))?;
        let found = found.and_then(|it| str::from_utf8(&it).ok()?.parse::<i64>().ok());
        let done = match action {
            KeyAction::Read(_) => KeyAction::Read(found),
            KeyAction::Write(value) => {
                match value {
                    Some(value) => tx.put(&name, value.to_string()),
                    None => tx.delete(&name),
                };
                action
            }
            KeyAction::WriteNew(value, _) => {
                if found.is_none() {
                    tx.put(&name, value.to_string());
                }
                KeyAction::WriteNew(value, Some(found.is_none()))
            }
            KeyAction::Increment(_) => {
                let sum = found.unwrap_or(0) + 1;
                tx.put(&name, sum.to_string());
                KeyAction::Increment(Some(sum))
            }
        };
        Ok::<_, Error>((done, Proposal { after: Some(after), batch: Arc::new(tx.take_batch()) }))
    };
    let evaluated = node.shared.db.transact_with(Durability::Buffered, evaluate);
    let (done, proposal) = match evaluated {
        Ok(evaluated) => evaluated,
        Err(error) => {
            node.shared.note_error(&error);
            return None;
        }
    };

    if world.below(20) == 0 && key != SERVICE_KEY {
        // Simulate a busy server, which pauses between evaluating the request and proposing it.
        sleep(ms(world.below(5000))).await;
    }
    let proposal = if proposal.batch.is_empty() { None } else { Some(proposal) };
    let end = node.shared.commit(term, proposal).await;

    // If the server has crashed meanwhile, the client gets no acknowledgement.
    let is_alive = world.node(number).is_some_and(|now| now.incarnation == node.incarnation);
    match end {
        Ok(_) if is_alive => Some(Outcome { is_acknowledged: true, action: done }),
        Err(CommitFailure::NotWritten(_)) => None,
        _ => Some(Outcome { is_acknowledged: false, action }),
    }
}

/// Sends random requests until the time `until`, and records them.
pub(super) async fn run_client(world: Arc<World>, client: u64, until: Duration) {
    let mut count = 0;
    while world.elapsed() < until {
        let key = format!("r{}:k{}", world.elapsed().as_secs() / 2, world.below(KEYS));
        count += 1;
        let value = (client * 10_000 + count) as i64;
        let action = match world.below(8) {
            0..3 => KeyAction::Read(None),
            3..5 => KeyAction::Write(Some(value)),
            5 => KeyAction::Write(None),
            6 => KeyAction::WriteNew(value, None),
            _ => KeyAction::Increment(None),
        };

        let began = next_moment();
        let outcome = act(&world, 1 + world.below(world.node_count), &key, action).await;
        let ended = next_moment();

        // An unacknowledged write may have taken effect, but an unacknowledged read proves nothing.
        if let Some(Outcome { is_acknowledged, action }) = outcome
            && (is_acknowledged || !matches!(action, KeyAction::Read(_)))
        {
            let ended = is_acknowledged.then_some(ended);
            let action = ClientAction { client, began, ended, action };
            world.histories.lock().entry(key).or_default().push(action);
        }
        sleep(ms(world.below(20))).await;
    }
}

/// Asserts that one of the selected servers commits a write within [`SERVICE_TIMEOUT`].
pub(super) async fn expect_service(world: &World, is_selected: impl Fn(u64) -> bool) {
    let write = async {
        loop {
            for number in world.numbers().filter(|number| is_selected(*number)) {
                let written = act(world, number, SERVICE_KEY, KeyAction::Write(Some(1)));
                if let Ok(Some(Outcome { is_acknowledged: true, .. })) =
                    timeout(ms(500), written).await
                {
                    return;
                }
            }
            sleep(ms(20)).await;
        }
    };
    let served = timeout(SERVICE_TIMEOUT, write).await;
    assert!(served.is_ok(), "a fit majority does not serve, with {}", world.describe());
}
