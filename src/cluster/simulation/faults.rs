//! The faults of the simulation. Each ends before the next begins.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use tokio::time::sleep;

use super::clients::expect_service;
use super::world::{DIR, SKEW_MS, SimNode, World, ms};
use crate::cluster::{Impairment, io_error};
use crate::vfs::sim::SimVfs;
use crate::vfs::{Access, Vfs};

/// Injects random faults until the time `until`.
pub(super) async fn inject_faults(world: &Arc<World>, until: Duration) -> io::Result<()> {
    while world.elapsed() < until {
        sleep(ms(world.below(800))).await;
        let any = 1 + world.below(world.node_count);
        let usually_leader = match world.leader(|_| true) {
            Some(leader) if world.below(4) > 0 => leader,
            _ => any,
        };
        match world.below(9) {
            0..2 => crash_some(world, any).await?,
            2 => purge_logs(world).await,
            3..6 => break_links(world, usually_leader).await,
            6 => bridge_partition(world, usually_leader).await?,
            _ => impair(world, usually_leader, Impairment::KNOWN[world.below(4) as usize]).await?,
        }
    }
    Ok(())
}

/// Makes random servers purge their applied entries, so that lagging servers need a snapshot.
async fn purge_logs(world: &World) {
    for number in world.numbers() {
        if world.below(2) != 0 {
            continue;
        }
        let Some(node) = world.node(number) else { continue };
        let last = node.raft.metrics().borrow_watched().last_applied;
        let _ = node.raft.trigger().snapshot().await;
        sleep(ms(30)).await;
        let _ = node.raft.trigger().purge_log(last.map_or(0, |last| last.index)).await;
    }
}

async fn crash_some(world: &Arc<World>, victim: u64) -> io::Result<()> {
    let mut victims = Vec::new();
    for number in world.numbers() {
        if number == victim || world.below(3) == 0 {
            victims.push(number);
        }
    }

    let mut disks = Vec::new();
    for &number in &victims {
        disks.push((number, world.crash(number)));
    }
    if 2 * (victims.len() as u64) < world.node_count && world.below(2) == 0 {
        expect_service(world, |_| true).await;
    }

    for (number, disk) in disks {
        sleep(ms(world.below(1500))).await;
        purge_logs(world).await;
        world.boot(number, disk).await?;
    }
    Ok(())
}

/// Cuts the power of all servers. A minority returns with wrong clocks, and another minority is late.
pub(super) async fn restart_with_wrong_clocks(world: &Arc<World>) -> io::Result<()> {
    let minority = world.node_count / 2;
    let mut stopped: Vec<_> = world.numbers().map(|number| (number, world.crash(number))).collect();
    for _ in 0..minority {
        let error_ms = [SKEW_MS, -SKEW_MS, 5000, -5000][world.below(4) as usize];
        world.clock_errors_ms.lock().insert(1 + world.below(world.node_count), error_ms);
    }

    while !stopped.is_empty() {
        let (number, disk) = stopped.swap_remove(world.below(stopped.len() as u64) as usize);
        world.boot(number, disk).await?;
        if stopped.len() as u64 <= minority {
            expect_service(world, |_| true).await;
        }
        sleep(ms(world.below(2000))).await;
    }

    // Every server has now seen a majority agree, so keys expire on time again.
    sleep(ms(3000)).await;
    for node in world.numbers().filter_map(|number| world.node(number)) {
        assert_eq!(node.shared.clock.uncertainty_ms(), 0, "{}", world.describe());
    }
    world.clock_errors_ms.lock().clear();
    Ok(())
}

/// Breaks some or all of a server's links, each in one or both directions.
async fn break_links(world: &World, victim: u64) {
    let is_alone = world.below(2) == 0;
    for other in world.numbers().filter(|it| *it != victim) {
        for link in [(victim, other), (other, victim)] {
            if is_alone || world.below(3) > 0 {
                world.broken_links.lock().insert(link);
            }
        }
    }

    sleep(ms(world.below(3000))).await;
    if world.below(2) == 0 {
        expect_service(world, |_| true).await;
    }
    purge_logs(world).await;

    world.broken_links.lock().clear();
    if let Some(node) = world.node(victim)
        && world.below(2) == 0
    {
        // Make the formerly isolated server run for leader again, after other servers have led.
        sleep(ms(400)).await;
        let _ = node.raft.trigger().elect(false).await;
    }
}

/// Creates a partial partition in which the victim reaches only one other server. In a cluster of
/// five, a third server crashes, so that every connected majority includes the victim's last peer.
pub(super) async fn bridge_partition(world: &Arc<World>, victim: u64) -> io::Result<()> {
    let mut others: Vec<u64> = world.numbers().filter(|it| *it != victim).collect();
    let mut crashed = None;
    if world.node_count == 5
        && let Some(number) = others.pop()
    {
        crashed = Some((number, world.crash(number)));
    }
    for &other in &others[1..] {
        world.disconnect(victim, other);
    }

    expect_service(world, |_| true).await;

    world.broken_links.lock().clear();
    match crashed {
        Some((number, disk)) => world.boot(number, disk).await,
        None => Ok(()),
    }
}

/// Makes a server unfit, and checks that it says so and that a fit server leads.
pub(super) async fn impair(
    world: &Arc<World>,
    victim: u64,
    impairment: Impairment,
) -> io::Result<()> {
    // A server that has just started has yet to learn its peers' clocks.
    sleep(ms(1000)).await;
    let node = world.node(victim).ok_or_else(|| io_error("a server has stopped by itself"))?;

    let mut flipped = Vec::new();
    if impairment == Impairment::Corruption {
        flipped = corrupt_tables(&node).map_err(io_error)?;
        if flipped.is_empty() {
            return Ok(());
        }
    }
    *node.fault.lock() = Some(impairment);

    expect_service(world, |it| it != victim).await;
    sleep(ms(3500)).await;
    let is_reported = || node.shared.observations.lock().impairments.contains(&impairment);
    if impairment == Impairment::StalledDisk && !is_reported() {
        // The stall counts from the victim's first write, and lost messages may have delayed that.
        sleep(ms(1000)).await;
    }

    // A corrupt server stops if it has to read its store for Raft.
    let has_stopped = !flipped.is_empty() && world.node(victim).is_none();
    assert!(
        is_reported() || has_stopped,
        "{impairment:?} went unnoticed, with {}",
        world.describe()
    );
    expect_service(world, |it| it != victim).await;

    *node.fault.lock() = None;
    if !flipped.is_empty() {
        flip_bits(&node.disk, &flipped).map_err(io_error)?;
        world.boot(victim, world.crash(victim)).await?;
    }
    Ok(())
}

/// Corrupts every SSTable of a server, and lets a client's scan find that. Returns the files, or none
/// if the scan was served from memory.
fn corrupt_tables(node: &SimNode) -> crate::Result<Vec<PathBuf>> {
    node.shared.db.flush()?;
    let names = node.disk.list(Path::new(DIR))?.into_iter().filter(|name| name.ends_with(".sst"));
    let tables: Vec<PathBuf> = names.map(|name| Path::new(DIR).join(name)).collect();
    flip_bits(&node.disk, &tables)?;
    let Some(error) = node.shared.db.everything().find_map(Result::err) else {
        flip_bits(&node.disk, &tables)?;
        return Ok(Vec::new());
    };
    node.shared.note_error(&error);
    Ok(tables)
}

/// Durably flips a bit in the first block of each file that still exists.
fn flip_bits(disk: &SimVfs, files: &[PathBuf]) -> crate::Result<()> {
    for file in files.iter().filter_map(|path| disk.open(path, Access::ReadWrite).ok()) {
        let mut byte = [0];
        file.read_at(&mut byte, 8)?;
        file.write_at(&[byte[0] ^ 1], 8)?;
        file.sync()?;
    }
    Ok(())
}
