//! Detects file systems that corrupt SQLite files. The connections to a file in WAL mode share memory through a second file,
//! which network file systems and the shared folders of virtual machines do not keep coherent.

use std::path::Path;

const UNSUITABLE: [&str; 30] = [
    "9p",
    "afpfs",
    "afs",
    "beegfs",
    "ceph",
    "cifs",
    // Host folders mounted into Docker Desktop containers.
    "fakeowner",
    "fuse.ceph",
    "fuse.gcsfuse",
    "fuse.glusterfs",
    "fuse.grpcfuse",
    "fuse.osxfs",
    "fuse.rclone",
    "fuse.s3fs",
    "fuse.sshfs",
    "fuse.vmhgfs-fuse",
    "gfs2",
    "lustre",
    "macfuse",
    "nfs",
    "nfs4",
    "ocfs2",
    "prl_fs",
    "smb3",
    "smbfs",
    "vboxsf",
    "virtiofs",
    "vmhgfs",
    "webdav",
    "fuse.virtiofs",
];

/// # Errors
/// A message if the folder is on an unsuitable file system. If the system does not tell its type, the check passes.
pub(super) fn check(folder: &Path) -> Result<(), String> {
    kind_of(folder).map_or(Ok(()), |kind| check_kind(&kind))
}

fn check_kind(kind: &str) -> Result<(), String> {
    if !UNSUITABLE.contains(&kind) {
        return Ok(());
    }
    Err(format!(
        "is on a file system of the type {kind}, which damages SQLite files; put the file on a local disk (with Docker on a \
         named volume), or keep the states in redis://"
    ))
}

#[cfg(target_os = "macos")]
fn kind_of(folder: &Path) -> Option<String> {
    Some(nix::sys::statfs::statfs(folder).ok()?.filesystem_type_name().to_owned())
}

/// Reads the list of mounts, because Linux's `statfs` has one type for all file systems in user space.
#[cfg(not(target_os = "macos"))]
fn kind_of(folder: &Path) -> Option<String> {
    let mounts = std::fs::read("/proc/self/mountinfo").ok()?;
    kind_among(&folder.canonicalize().ok()?, &String::from_utf8_lossy(&mounts)).map(str::to_owned)
}

#[cfg(any(not(target_os = "macos"), test))]
fn kind_among<'a>(folder: &Path, mounts: &'a str) -> Option<&'a str> {
    // Of several mounts at one mount point, the last one is visible.
    let mounts =
        mounts.lines().filter_map(parse_mount).filter(|(mount_point, _)| folder.starts_with(mount_point));
    mounts.max_by_key(|(mount_point, _)| mount_point.len()).map(|(_, kind)| kind)
}

/// Returns the mount point and file system type: the fifth field, and the first one after the hyphen.
#[cfg(any(not(target_os = "macos"), test))]
fn parse_mount(line: &str) -> Option<(String, &str)> {
    let (mount, source) = line.split_once(" - ")?;
    let mount_point = mount.split(' ').nth(4)?;
    let mount_point = mount_point
        .replace("\\040", " ")
        .replace("\\011", "\t")
        .replace("\\012", "\n")
        .replace("\\134", "\\");
    Some((mount_point, source.split(' ').next()?))
}

#[cfg(test)]
#[path = "../../../tests/unit/storage/sqlite/file_system.rs"]
mod tests;
