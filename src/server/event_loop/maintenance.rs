//! The event loop's maintenance work: memory limits, disk space checks, timeouts and disconnects.

use std::sync::atomic::Ordering;

use super::{BlockReason, BlockingTask, EventLoop, TICK_MS, count};

/// The maximum unsent output of a `MONITOR` client.
const MONITORED_SIZE_MAX: usize = 32 << 20;

/// A client that does not read its replies for this long is disconnected.
const STALL_MS_MAX: u64 = 60_000;

/// A client that sends nothing for this long in the middle of a large request is disconnected, if
/// other clients are waiting for memory.
const SILENCE_MS_MAX: u64 = 3000;

/// A client that does not read a large reply for this long is disconnected, if other clients are
/// waiting for memory. The limit leaves an HTTP request time to wait for the memory for its body.
const BLOCKING_STALL_MS_MAX: u64 = 10_000;

impl EventLoop {
    /// Disconnects the clients that use the most memory, until the total is within the memory
    /// limit. If a single client accounts for most of the memory, it stays connected, and only the
    /// per-client limits apply to it.
    pub(super) fn evict_clients(&mut self) {
        let memory_max = self.state.memory_max;
        while self.clients_memory > memory_max {
            let sizes = self.connections.iter().enumerate().filter_map(|(index, connection)| {
                let connection = connection.as_ref()?;
                let may_go = !connection.client.as_ref()?.session.no_evict;
                may_go.then_some((connection.memory_size, index))
            });
            let Some((size, index)) = sizes.max() else { break };

            // A client on another thread cannot be closed, and idle clients must not go in its place.
            let present = self.connections.iter().flatten().filter(|it| it.client.is_some());
            let present_size: usize = present.map(|it| it.memory_size).sum();
            if present_size - size < memory_max / 2 {
                break;
            }
            count(&self.state.stats.evicted, 1);
            self.close(index);
        }
    }

    /// Grants free memory to the waiting clients in order, and reserves the granted amount in the
    /// store's memory budget.
    pub(super) fn grant_memory(&mut self) {
        for index in std::mem::take(&mut self.memory_waiters) {
            let Some(connection) = &mut self.connections[index] else { continue };
            if connection.block_reason != BlockReason::Memory {
                continue;
            }
            let Some(client) = &mut connection.client else { continue };
            if client.claim_memory(&self.state.large_values) {
                self.schedule(index);
            } else {
                self.memory_waiters.push(index);
            }
        }

        if self.state.large_values.taken() > self.reserved_memory {
            self.reserve_memory();
        }
    }

    fn reserve_memory(&mut self) {
        self.reserved_memory = self.clients_memory + self.state.large_values.taken();
        self.state.db.leave_memory(self.reserved_memory as u64);
    }

    /// Does the work that commands have deferred because it is slow or affects other clients.
    pub(super) fn run_deferred_work(&mut self) {
        if self.state.wants_save.swap(false, Ordering::AcqRel) {
            self.workers.submit(BlockingTask::Save);
        }
        if !self.is_committing && self.state.wants_flush.swap(false, Ordering::AcqRel) {
            self.workers.submit(BlockingTask::Flush);
        }

        if self.state.has_killed_clients.swap(false, Ordering::AcqRel) {
            for index in 0..self.connections.len() {
                let Some(connection) = &mut self.connections[index] else { continue };
                let Some(client) = &mut connection.client else {
                    // The client is on another thread or in a commit group. Check again when it
                    // returns.
                    self.state.has_killed_clients.store(true, Ordering::Release);
                    continue;
                };
                if client.session.info.lock().is_killed {
                    client.session.close_after_reply = true;
                    connection.write();
                    self.close(index);
                }
            }
        }

        if self.state.monitors.load(Ordering::Acquire) > 0 {
            let lines = std::mem::take(&mut *self.state.monitored.lock());
            self.feed_monitors(&lines);
        }
    }

    fn feed_monitors(&mut self, lines: &[u8]) {
        if lines.is_empty() {
            return;
        }

        for index in 0..self.connections.len() {
            let Some(connection) = &mut self.connections[index] else { continue };
            let Some(client) = connection.client.as_mut().filter(|it| it.session.is_monitor) else {
                continue;
            };
            client.output.extend_from_slice(lines);
            connection.write();
            let reads_too_slowly =
                connection.client.as_ref().is_some_and(|it| it.output.len() > MONITORED_SIZE_MAX);
            if connection.is_closed || reads_too_slowly {
                self.close(index);
            }
        }
    }

    /// Runs once a second.
    pub(super) fn tick(&mut self, now_ms: u64) {
        self.state.service_manager.alive();
        let commands = self.state.stats.commands.load(Ordering::Relaxed);
        let before = std::mem::replace(&mut self.commands_at_tick, commands);
        self.state.ops_per_sec.store(commands.saturating_sub(before), Ordering::Relaxed);
        self.state.log.tick();

        self.accept();
        self.time_out_leaderless(now_ms);
        self.commit_time_if_due();
        self.state.check_disk_space();

        let wrote_ms = self.state.wrote_ms.load(Ordering::Acquire);
        // Log that writes work again only if a write succeeded more than one tick after the last
        // rejected write. Small writes may succeed while larger ones are still rejected.
        if self.refused_ms.take_if(|refused_ms| *refused_ms + TICK_MS < wrote_ms).is_some() {
            tracing::info!("writes are accepted again");
        }

        if self.state.is_disk_full.load(Ordering::Acquire) {
            self.state.db.free_garbage(/* has_written */ self.is_dirty);
            if self.state.history_note.claim(&self.state) {
                self.workers.submit(BlockingTask::MeasureHistory);
            }
        }
        self.reserve_memory();

        let is_lazy = self.state.parameters.get("appendfsync") == "no";
        if self.is_dirty && !is_lazy {
            self.is_dirty = false;
            self.workers.submit(BlockingTask::Sync);
        }

        self.close_inactive_clients(now_ms);
    }

    /// Updates each client's `CLIENT LIST` entry, and disconnects the idle and stalled clients.
    fn close_inactive_clients(&mut self, now_ms: u64) {
        let timeout_ms = self.state.parameters.timeout_s() * 1000;
        for index in 0..self.connections.len() {
            let Some(connection) = &mut self.connections[index] else { continue };
            let has_output = connection.has_output();
            let Some(client) = &mut connection.client else { continue };
            client.is_active |= connection.block_reason == BlockReason::Memory;
            client.update_info(now_ms);

            let active_ms = client.session.info.lock().active_ms;
            let is_quiet = client.session.is_monitor || client.session.is_observer;
            let is_idle = timeout_ms > 0 && active_ms + timeout_ms < now_ms && !is_quiet;

            let since_ms = has_output.then(|| connection.stalled_ms.unwrap_or(now_ms));
            connection.stalled_ms = since_ms;
            let blocks_others = client.input.claim.held() > 0
                && !self.memory_waiters.is_empty()
                && !client.session.no_evict;
            let is_silent = connection.block_reason == BlockReason::Input
                && active_ms + SILENCE_MS_MAX < now_ms;
            let reply_blocks_others = client.session.claim.held() > 0
                && !self.memory_waiters.is_empty()
                && !client.session.no_evict;
            let stall_ms = if reply_blocks_others { BLOCKING_STALL_MS_MAX } else { STALL_MS_MAX };
            let is_stalled = since_ms.is_some_and(|since_ms| since_ms + stall_ms < now_ms)
                || (blocks_others && is_silent);

            if is_idle || is_stalled {
                count(&self.state.stats.stalled, u64::from(is_stalled));
                self.close(index);
            }
        }
    }
}
