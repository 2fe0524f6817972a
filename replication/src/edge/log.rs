//! What a relay has on its disk: the messages that lead to the state it serves, those of a whole copy first.
//!
//! A change is written and synced before readers see it, so that a restart never falls behind what they saw. Once more was
//! added than the copy is large, a new file takes the place of the old one.
//!
//! ```text
//! record*   length u32   the same inverted   SHA-256 of the message   message, a `meridian.relay.v1.FollowResponse`
//! ```
//!
//! Integers are big-endian. Of a change that was cut off while it was written, the beginning is dropped; nobody saw it. What is
//! damaged in another way is set aside as a whole.

use std::collections::HashSet;
use std::fs::{self, File, OpenOptions};
use std::io::{BufRead as _, BufReader, BufWriter, Read as _, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use meridian_model::checksum::{self, Checksum};
use meridian_proto::relay::{Beginning, FollowResponse};
use prost::Message as _;

use super::decoder::Intake;
use super::sender::{Base, Packer, Scope, items};
use crate::reads::catalog::View;
use crate::storage::{Error, files, identity};

/// Before the message: its length, twice, or a changed bit in it would look like a write that was cut off; its checksum.
const HEAD_BYTES: usize = 4 + 4 + size_of::<Checksum>();

/// Messages are a quarter of a megabyte, or one document.
const MESSAGE_BYTES: usize = 8 << 20;

/// What may be added before it is worth a new file, however small the copy is.
const ADDED_BYTES: u64 = 64 << 20;

/// After a write that failed.
const PAUSE_AFTER_ERROR: Duration = Duration::from_secs(10);

/// The file, and the right to write it.
#[derive(Debug)]
pub(super) struct Journal {
    path: PathBuf,
    beginning: Beginning,
    scope: Scope,
    /// `None`: there is none yet, or nobody knows what is in it.
    file: Option<File>,
    bytes: u64,
    /// Of the copy that it began with.
    copy_bytes: u64,
    not_before: Option<Instant>,
    _lock: File,
}

impl Journal {
    /// Opens the directory, which no other process may use, and reads what was served last. A copy of another cluster is an
    /// error; one of another region is of no use, and is forgotten.
    pub(super) fn open(
        dir: &Path,
        beginning: Beginning,
        scope: Scope,
    ) -> Result<(Self, Option<View>), Error> {
        files::create_dir(dir)?;
        let lock = identity::lock(dir)?;
        let path = dir.join("relayed");
        let mut journal = Self {
            path,
            beginning,
            scope,
            file: None,
            bytes: 0,
            copy_bytes: 0,
            not_before: None,
            _lock: lock,
        };
        if !journal.path.exists() {
            return Ok((journal, None));
        }
        match journal.load() {
            Ok(view) => Ok((journal, view)),
            Err(damaged @ Error::Damaged { .. }) => {
                tracing::error!(%damaged, "setting the copy on disk aside: this edge is ready once it has another one");
                let aside = journal.path.with_extension("damaged");
                fs::rename(&journal.path, &aside).map_err(Error::machine("rename", &journal.path))?;
                Ok((journal, None))
            }
            Err(error) => Err(error),
        }
    }

    fn load(&mut self) -> Result<Option<View>, Error> {
        let file = OpenOptions::new().read(true).write(true).open(&self.path);
        let mut reader = BufReader::new(file.map_err(Error::machine("open", &self.path))?);
        let mut intake = Intake::beside(self.scope.region.clone(), &View::default());
        // Up to the end of the last change that is whole.
        let (mut read, mut last) = (0, None);
        while let Some((message, bytes)) = self.record(&mut reader)? {
            if let Some(beginning) = &message.beginning {
                if beginning.cluster_id != self.beginning.cluster_id {
                    let why = format!("is a copy of cluster {:?}", beginning.cluster_id);
                    return Err(Error::Foreign { path: self.path.clone(), why });
                }
                if beginning.region != self.beginning.region {
                    tracing::info!(
                        region = beginning.region,
                        "the copy on disk is another region's: not used"
                    );
                    return Ok(None);
                }
            }
            read += bytes;
            let taken =
                intake.take(message).map_err(|error| Error::damaged(&self.path, error.to_string()))?;
            if taken.is_some() {
                last = Some((intake.view().clone(), read));
                self.copy_bytes = if self.copy_bytes == 0 { read } else { self.copy_bytes };
            }
        }
        let Some((view, whole)) = last else { return Ok(None) };
        let mut file = reader.into_inner();
        let cut = file.set_len(whole).and_then(|()| file.seek(SeekFrom::Start(whole)));
        cut.map_err(Error::machine("cut", &self.path))?;
        (self.file, self.bytes) = (Some(file), whole);
        Ok(Some(view))
    }

    /// The next record, with its length; `None` at the end, or where writing was cut off.
    fn record(&self, reader: &mut BufReader<File>) -> Result<Option<(FollowResponse, u64)>, Error> {
        let machine = |error| Error::machine("read", &self.path)(error);
        let mut head = Vec::with_capacity(HEAD_BYTES);
        reader.by_ref().take(HEAD_BYTES as u64).read_to_end(&mut head).map_err(machine)?;
        if head.len() < HEAD_BYTES {
            return Ok(None);
        }
        let (lengths, sum) = head.split_at(8);
        let number =
            |at: usize| lengths[at..at + 4].iter().fold(0, |number, byte| number << 8 | u32::from(*byte));
        let length = number(0) as usize;
        if number(4) != !number(0) || length > MESSAGE_BYTES {
            return Err(Error::damaged(&self.path, "the length of a message is malformed"));
        }
        let mut body = Vec::new();
        reader.by_ref().take(length as u64).read_to_end(&mut body).map_err(machine)?;
        let is_last = body.len() < length || reader.fill_buf().map_err(machine)?.is_empty();
        match checksum::of([&body])[..] == *sum {
            true if body.len() == length => {
                let message = FollowResponse::decode(bytes::Bytes::from(body));
                let message = message.map_err(|error| Error::damaged(&self.path, error.to_string()))?;
                Ok(Some((message, (HEAD_BYTES + length) as u64)))
            }
            _ if is_last => Ok(None),
            _ => Err(Error::damaged(&self.path, "a message does not have its checksum")),
        }
    }

    /// Makes durable what leads from one state to the next. After an error it tries again with a whole copy, a while later:
    /// until then, a restart falls back.
    pub(super) fn write(&mut self, base: Base, view: &View) -> Result<(), Error> {
        if self.not_before.is_some_and(|moment| Instant::now() < moment) {
            return Ok(());
        }
        let written = match self.file.take() {
            Some(file) if self.bytes <= 2 * self.copy_bytes + ADDED_BYTES => {
                self.append(&file, &self.path, Some(base), view).map(|bytes| {
                    self.file = Some(file);
                    self.bytes += bytes;
                })
            }
            _ => self.replace(view),
        };
        self.not_before = written.is_err().then(|| Instant::now() + PAUSE_AFTER_ERROR);
        written
    }

    /// Begins a new file with a whole copy.
    fn replace(&mut self, view: &View) -> Result<(), Error> {
        let temporary = files::temporary_beside(&self.path);
        let file = File::create(&temporary).map_err(Error::machine("create", &temporary))?;
        let bytes = self.append(&file, &temporary, None, view)?;
        fs::rename(&temporary, &self.path).map_err(Error::machine("rename", &temporary))?;
        files::sync_parent(&self.path)?;
        (self.file, self.bytes, self.copy_bytes) = (Some(file), bytes, bytes);
        Ok(())
    }

    /// Writes and syncs one change, or a full copy without a base. Returns the number of bytes written.
    fn append(&self, file: &File, path: &Path, base: Option<Base>, view: &View) -> Result<u64, Error> {
        let mut beginning = base.is_none().then(|| self.beginning.clone());
        let (mut writer, mut bytes) = (BufWriter::new(file), 0);
        let mut write = |message| {
            let body = FollowResponse { beginning: beginning.take(), ..message }.encode_to_vec();
            let length = u32::try_from(body.len()).expect("a message is a few megabytes at most");
            bytes += (HEAD_BYTES + body.len()) as u64;
            let record: [&[u8]; 4] =
                [&length.to_be_bytes(), &(!length).to_be_bytes(), &checksum::of([&body]), &body];
            record.iter().try_for_each(|part| writer.write_all(part)).map_err(Error::machine("write", path))
        };
        let mut packer = Packer::default();
        for item in items(base, view, &self.scope, HashSet::new()) {
            let item = item.map_err(|_| Error::refused("a copy", "a served document is missing"))?;
            packer.push(item).map_or(Ok(()), &mut write)?;
        }
        write(packer.finish(view))?;
        writer.flush().map_err(Error::machine("write", path))?;
        file.sync_data().map_err(Error::machine("sync", path))?;
        Ok(bytes)
    }
}
