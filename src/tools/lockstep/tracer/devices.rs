//! Gives the mounts of a run the same device numbers each time.
//!
//! The kernel takes the number of an overlay from a pool that all runs on a host share. A JVM
//! hashes the key of each jar with it, and the collisions of those keys decide when it compiles.

use std::mem::offset_of;

use anyhow::Result;
use nix::libc;
use syscalls::Sysno;

use super::memory::Syscall;

/// The calls that return the device of a file.
pub const CALLS: [Sysno; 5] =
    [Sysno::stat, Sysno::lstat, Sysno::fstat, Sysno::newfstatat, Sysno::statx];

/// The real minor numbers of the mounts without a disk, in the order in which the program has met
/// them. Their major number is zero.
#[derive(Default)]
pub struct Devices(Vec<u32>);

impl Devices {
    /// Lets the kernel perform one of the [`CALLS`], and changes the device in its result.
    pub fn perform(&mut self, call: Syscall) -> Result<()> {
        let Syscall { name, memory, arguments: [a, b, c, d, e, _], .. } = call;
        let result = call.replace(name, [a, b, c, d])?;
        if result != 0 {
            return call.finish(result);
        }

        if name == Sysno::statx {
            let major_at = e + offset_of!(libc::statx, stx_dev_major) as u64;
            let minor_at = e + offset_of!(libc::statx, stx_dev_minor) as u64;
            if memory.int(major_at) == 0 {
                memory.write(minor_at, &self.minor_for(memory.int(minor_at) as u32).to_le_bytes());
            }
        } else {
            let buffer = if name == Sysno::newfstatat { c } else { b };
            let at = buffer + offset_of!(libc::stat, st_dev) as u64;
            let [real] = memory.words(at);
            if libc::major(real) == 0 {
                memory
                    .write(at, &libc::makedev(0, self.minor_for(libc::minor(real))).to_le_bytes());
            }
        }
        call.finish(result)
    }

    fn minor_for(&mut self, real: u32) -> u32 {
        if let Some(index) = self.0.iter().position(|known| *known == real) {
            return index as u32 + 1;
        }
        self.0.push(real);
        self.0.len() as u32
    }
}
