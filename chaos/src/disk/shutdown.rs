//! The ioctl that stops a file system as a power cut would. It has no safe wrapper.

use std::fs::File;
use std::io;

use rustix::ioctl::{Opcode, Setter, ioctl, opcode};

/// `EXT4_IOC_SHUTDOWN`, which other file systems have under the same number.
const SHUTDOWN: Opcode = opcode::read::<u32>(b'X', 125);

/// `EXT4_GOING_FLAGS_NOLOGFLUSH`: the journal is not flushed before.
const NO_LOG_FLUSH: u32 = 2;

/// Makes every further operation on the file system fail with EIO, without flushing data or journal. The
/// caller must verify that it is the right file system.
pub(super) fn without_flush(root: &File) -> io::Result<()> {
    #[allow(unsafe_code)]
    // SAFETY: the kernel reads one u32 through the pointer and writes nothing to it (fs/ext4/ioctl.c,
    // ext4_ioctl_shutdown), though its number is declared as a read. `Setter` passes a pointer to its
    // u32, which lives until the call returns.
    unsafe {
        ioctl(root, Setter::<SHUTDOWN, u32>::new(NO_LOG_FLUSH))?;
    }
    Ok(())
}
