//! The simulated disk allows the surprising states that a real ext4 file system leaves.

use super::*;

/// Runs `change` on a disk whose file `f` holds "old contents", syncs only the directory, and
/// asserts that some crash leaves `expected` in that file.
fn assert_can_leave(expected: &[u8], change: impl FnOnce(&SimVfs) -> Result<()>) -> Result<()> {
    let sim = SimVfs::new();
    sim.install("/f", b"old contents")?;
    change(&sim)?;
    sim.sync_dir(Path::new("/"))?;
    let mut images = (0..20).flat_map(CrashPlan::all).map(|plan| sim.crash(&plan));
    assert!(images.any(|image| image.read_file("/f").is_ok_and(|bytes| bytes == expected)));
    Ok(())
}

#[test]
fn a_short_append_can_leave_zeros() -> Result<()> {
    assert_can_leave(b"old contents\0\0", |sim| {
        sim.open(Path::new("/f"), Access::ReadWrite)?.write_at(b"ab", 12)
    })
}

#[test]
fn a_rename_can_leave_an_empty_file_or_zeros_with_or_without_preallocation() -> Result<()> {
    for (preallocated, expected) in [(0, &b""[..]), (0, b"\0\0\0"), (3, b"\0\0\0")] {
        assert_can_leave(expected, |sim| {
            let file = sim.create(Path::new("/new"))?;
            file.allocate(preallocated, Fill::Zeros)?;
            file.write_at(b"new", 0)?;
            sim.rename(Path::new("/new"), Path::new("/f"))
        })?;
    }
    Ok(())
}
