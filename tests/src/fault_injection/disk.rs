//! Injects disk faults: each node gets its own disk, which can fill up, fail, hang and be repaired.
//!
//! # Specification
//!
//! The disk is an ext4 image on a loop device, mounted at the node's data directory.
//!
//! - **Full**: a ballast file takes all free space.
//! - **Broken**: an error, triggered through `/sys`, makes the file system read-only immediately, even for open files,
//!   as when a real disk fails (`errors=remount-ro`). A plain `mount -o remount,ro` would not work: the kernel refuses
//!   it while files are open for writing. `e2fsck` and a remount repair the disk.
//! - **Slow**: the file system is alternately frozen and thawed (`fsfreeze`), which blocks every write and sync. This
//!   needs neither the device mapper nor cgroups.
//!
//! A process that writes to a frozen file system blocks until the thaw, and cannot exit even if it is killed. So every
//! other operation on a disk thaws it first.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context as _;

use super::sandbox::command;

/// A mounted disk image.
pub struct Disk {
    image: PathBuf,
    mount_point: PathBuf,
    device: String,
    frozen: bool,
}

impl Disk {
    /// Creates a disk of this size, and mounts it at `mount_point`, a new directory.
    pub fn create(image: &Path, mount_point: &Path, mebibytes: u64) -> anyhow::Result<Self> {
        fs::File::create_new(image)?.set_len(mebibytes << 20)?;
        // Reserve no blocks for root, so that a full disk is full for the servers too.
        let options = ["-q", "-m", "0", "-E", "lazy_itable_init=0,lazy_journal_init=0", "-J", "size=4"];
        command("mkfs.ext4", options.into_iter().chain([path_str(image)?]))?;
        fs::create_dir(mount_point)?;
        let (image, mount_point) = (image.to_owned(), mount_point.to_owned());
        let mut disk = Self { image, mount_point, device: String::new(), frozen: false };
        disk.mount()?;
        Ok(disk)
    }

    fn mount(&mut self) -> anyhow::Result<()> {
        command(
            "mount",
            ["-o", "loop,errors=remount-ro", path_str(&self.image)?, path_str(&self.mount_point)?],
        )?;
        let source =
            command("findmnt", ["-n", "-o", "SOURCE", "--mountpoint", path_str(&self.mount_point)?])?;
        source.trim().trim_start_matches("/dev/").clone_into(&mut self.device);
        Ok(())
    }

    fn ballast_path(&self) -> PathBuf {
        self.mount_point.join("ballast")
    }

    /// Fills the disk except for `free_bytes`. RocksDB preallocates space for its logs, which a running node would keep
    /// writing to. So no process may be using the disk, and preallocated space is released first.
    pub fn fill_except(&mut self, free_bytes: u64) -> anyhow::Result<()> {
        self.thaw()?;
        release_preallocated_space(&self.mount_point)?;
        let spare = self.mount_point.join("spare");
        command("fallocate", ["-l", &free_bytes.to_string(), path_str(&spare)?])?;
        self.fill()?;
        Ok(fs::remove_file(spare)?)
    }

    /// Fills the disk completely.
    pub fn fill(&mut self) -> anyhow::Result<()> {
        self.thaw()?;
        let ballast = self.ballast_path();
        let mut length = 0_u64;
        // Allocate in large steps first, then in smaller ones.
        for step in [16 << 20, 1 << 20, 64 << 10, 4 << 10] {
            loop {
                let range = [format!("{length}"), format!("{step}")];
                let [offset, step_text] = &range;
                let allocation = command("fallocate", ["-o", offset, "-l", step_text, path_str(&ballast)?]);
                if allocation.is_err() {
                    break;
                }
                length += step;
            }
        }
        command("sync", ["-f", path_str(&self.mount_point)?])?;
        Ok(())
    }

    /// Fills the disk completely, with a file called `name` in the new directory `directory`.
    pub fn fill_with(&mut self, directory: &str, name: &str) -> anyhow::Result<()> {
        self.thaw()?;
        let directory = self.mount_point.join(directory);
        fs::create_dir(&directory)?;
        self.fill()?;
        Ok(fs::rename(self.ballast_path(), directory.join(name))?)
    }

    /// Deletes the ballast file.
    pub fn remove_ballast(&mut self) -> anyhow::Result<()> {
        self.thaw()?;
        Ok(fs::remove_file(self.ballast_path())?)
    }

    /// Triggers a file system error, which makes the disk read-only.
    pub fn fail(&mut self) -> anyhow::Result<()> {
        self.thaw()?;
        let trigger = format!("/sys/fs/ext4/{}/trigger_fs_error", self.device);
        fs::write(&trigger, "injected by a test").with_context(|| trigger)
    }

    /// Runs `e2fsck` and remounts the disk. No process may be using it.
    pub fn repair(&mut self) -> anyhow::Result<()> {
        self.thaw()?;
        command("umount", [path_str(&self.mount_point)?])?;
        // Exit 1 means "errors were corrected".
        let output = std::process::Command::new("e2fsck").args(["-f", "-y"]).arg(&self.image).output()?;
        anyhow::ensure!(output.status.code().is_some_and(|code| code <= 1), "e2fsck: {output:?}");
        self.mount()
    }

    /// Blocks every write and sync.
    pub fn freeze(&mut self) -> anyhow::Result<()> {
        if !self.frozen {
            command("fsfreeze", ["-f", path_str(&self.mount_point)?])?;
            self.frozen = true;
        }
        Ok(())
    }

    /// Unblocks writes and syncs.
    pub fn thaw(&mut self) -> anyhow::Result<()> {
        if self.frozen {
            command("fsfreeze", ["-u", path_str(&self.mount_point)?])?;
            self.frozen = false;
        }
        Ok(())
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        // A frozen file system would outlive its sandbox.
        let _ = self.thaw();
    }
}

/// Releases the space that the files below `directory` have preallocated beyond their ends.
fn release_preallocated_space(directory: &Path) -> anyhow::Result<()> {
    for entry in fs::read_dir(directory)? {
        let (path, kind) = entry.and_then(|entry| Ok((entry.path(), entry.file_type()?)))?;
        if kind.is_dir() {
            release_preallocated_space(&path)?;
        } else if kind.is_file() {
            let file = fs::File::options().write(true).open(&path)?;
            file.set_len(file.metadata()?.len())?;
        }
    }
    Ok(())
}

fn path_str(path: &Path) -> anyhow::Result<&str> {
    path.to_str().context("the path is not UTF-8")
}
