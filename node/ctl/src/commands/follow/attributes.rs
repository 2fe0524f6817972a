//! What a file has besides its content. A replacement needs all of it, or the program may lose its access.

use std::ffi::{CStr, CString};
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown};
use std::path::Path;

use rustix::fs::{XattrFlags, fremovexattr, fsetxattr, getxattr, listxattr};

/// Linux's limit for the list of names, and for one value.
const MAX_EXTENDED_BYTES: usize = 64 << 10;

const ACL: &CStr = c"system.posix_acl_access";

/// These describe the old content.
const NOT_COPIED: [&CStr; 2] = [c"security.ima", c"security.evm"];

pub(super) struct Attributes {
    mode: u32,
    uid: u32,
    gid: u32,
    /// They hold the ACL and the SELinux label.
    extended: Vec<Extended>,
}

struct Extended {
    name: CString,
    value: Vec<u8>,
}

impl Attributes {
    /// `None` if there is no such file.
    pub(super) fn of(path: &Path) -> Option<Self> {
        let found = fs::metadata(path).ok().filter(fs::Metadata::is_file)?;
        let mut names = vec![0; MAX_EXTENDED_BYTES];
        // Some file systems have no extended attributes.
        let length = listxattr(path, &mut names[..]).unwrap_or(0);
        let mut value = vec![0; MAX_EXTENDED_BYTES];
        let extended = names[..length].split_inclusive(|byte| *byte == 0).filter_map(|name| {
            let name = CStr::from_bytes_with_nul(name).ok().filter(|name| !NOT_COPIED.contains(name))?;
            let length = getxattr(path, name, &mut value[..]).ok()?;
            Some(Extended { name: name.to_owned(), value: value[..length].to_vec() })
        });
        let extended = extended.collect();
        Some(Self { mode: found.mode() & 0o777, uid: found.uid(), gid: found.gid(), extended })
    }

    /// Returns the extended attributes that could not be set, each with the reason.
    pub(super) fn give_to(&self, file: &File) -> io::Result<Vec<String>> {
        // Only root can give a file away, and only a member can give it to a group.
        let _ = fchown(file, None, Some(self.gid));
        let _ = fchown(file, Some(self.uid), None);
        // A new file inherits the default ACL of its directory, which the old one may not have.
        let _ = fremovexattr(file, ACL);
        let lost = self.extended.iter().filter_map(|Extended { name, value }| {
            let error = fsetxattr(file, name, value, XattrFlags::empty()).err()?;
            let what = if name.as_c_str() == ACL { "the ACL".into() } else { name.to_string_lossy() };
            // A security module labels each new file itself, and often forbids a process to do so.
            (!name.to_bytes().starts_with(b"security.")).then(|| format!("{what} ({error})"))
        });
        let lost = lost.collect();
        file.set_permissions(Permissions::from_mode(self.mode))?;
        Ok(lost)
    }
}
