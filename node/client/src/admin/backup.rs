//! Downloads a backup.

use std::time::Duration;

use bytes::Bytes;
use meridian_proto::admin::backup_part::Part;
use meridian_proto::admin::{BackupHeader, BackupPart};
use tokio::time::timeout;

use crate::Error;
use crate::retry_policy::classify;
use crate::stubs::Messages;

/// A backup that one node is streaming. It cannot be resumed: start again if it is cut short.
///
/// [`Backup::next`] returns `None` only after exactly the announced number of bytes. `meridian restore`
/// verifies the checksum.
#[derive(Debug)]
pub struct Backup {
    header: BackupHeader,
    stream: Messages<BackupPart>,
    received_bytes: u64,
}

impl Backup {
    pub(crate) async fn begin(mut stream: Messages<BackupPart>, wait: Duration) -> Result<Self, Error> {
        let first = match timeout(wait, stream.next()).await {
            Ok(first) => first.map_err(|status| Error::Unavailable { message: classify(&status).why() })?,
            Err(_) => return Err(Error::Unavailable { message: "the backup does not begin".to_owned() }),
        };
        match first.and_then(|first| first.part) {
            Some(Part::Header(header)) => Ok(Self { header, stream, received_bytes: 0 }),
            _ => Err(Error::Malformed { missing: "BackupHeader" }),
        }
    }

    /// The backup's cluster, revision and size.
    pub fn header(&self) -> &BackupHeader {
        &self.header
    }

    /// Returns the next chunk, or `None` at the end. Fails with [`Error::CutShort`] if the size is wrong.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        loop {
            let part = match self.stream.next().await {
                Ok(Some(part)) => part.part,
                Ok(None) if self.received_bytes == self.header.size_bytes => return Ok(None),
                Ok(None) => return Err(self.cut_short("the stream ended".to_owned())),
                Err(status) => return Err(self.cut_short(classify(&status).why())),
            };
            let Some(Part::Chunk(chunk)) = part else { continue };
            self.received_bytes += chunk.len() as u64;
            if self.received_bytes > self.header.size_bytes {
                return Err(self.cut_short("more came than was announced".to_owned()));
            }
            return Ok(Some(chunk));
        }
    }

    fn cut_short(&self, message: String) -> Error {
        let (received_bytes, expected_bytes) = (self.received_bytes, self.header.size_bytes);
        Error::CutShort { received_bytes, expected_bytes, message }
    }
}
