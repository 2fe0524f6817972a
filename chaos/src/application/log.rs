//! Keeps the beginning and the end of an application's output.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Write as _};
use std::path::Path;

use anyhow::Context as _;

/// The size of each of the two parts. CI systems limit the size of what a job keeps.
const PART_BYTES: usize = 1 << 20;

/// What a report quotes.
const QUOTED_BYTES: usize = 1_000;

pub(super) struct Log {
    file: File,
    total_bytes: usize,
    /// The newest output, of which the file may have a part.
    tail: VecDeque<u8>,
    written: io::Result<()>,
}

impl Log {
    pub(super) fn create(path: &Path) -> anyhow::Result<Self> {
        let file = File::create(path).with_context(|| format!("cannot write {}", path.display()))?;
        Ok(Self { file, total_bytes: 0, tail: VecDeque::new(), written: Ok(()) })
    }

    pub(super) fn write(&mut self, bytes: &[u8]) {
        let remaining = PART_BYTES.saturating_sub(self.total_bytes).min(bytes.len());
        if self.written.is_ok() {
            self.written = self.file.write_all(&bytes[..remaining]);
        }
        self.total_bytes += bytes.len();
        self.tail.extend(bytes);
        self.tail.drain(..self.tail.len().saturating_sub(PART_BYTES));
    }

    /// Writes the end, and returns the last lines.
    pub(super) fn finish(mut self) -> io::Result<String> {
        self.written?;
        let tail = self.tail.make_contiguous();
        let last = |bytes: usize| &tail[tail.len().saturating_sub(bytes)..];
        let unwritten = self.total_bytes.saturating_sub(PART_BYTES);
        if unwritten > PART_BYTES {
            write!(self.file, "\n[{} bytes are left out]\n", unwritten - PART_BYTES)?;
        }
        self.file.write_all(last(unwritten))?;
        Ok(String::from_utf8_lossy(last(QUOTED_BYTES)).trim().to_owned())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn long_output_loses_only_its_middle() {
        for (middle_bytes, left_out) in
            [(0, ""), (PART_BYTES, ""), (2 * PART_BYTES, "\n[9 bytes are left out]\n")]
        {
            let file = tempfile::NamedTempFile::new().unwrap();
            let mut log = Log::create(file.path()).unwrap();
            for part in ["first", &"x".repeat(middle_bytes), "last"] {
                log.write(part.as_bytes());
            }
            assert!(log.finish().unwrap().ends_with("last"));
            let kept = std::fs::read_to_string(file.path()).unwrap();
            assert_eq!(kept.replace('x', ""), format!("first{left_out}last"));
            assert_eq!(kept.len(), (middle_bytes + 9).min(2 * PART_BYTES) + left_out.len());
        }
    }
}
