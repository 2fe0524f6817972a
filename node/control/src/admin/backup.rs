//! Streams a consistent backup in chunks.

use std::fs::File;
use std::io::Read as _;
use std::sync::Arc;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use meridian_proto::admin::backup_part::Part;
use meridian_proto::admin::{BackupHeader, BackupPart};
use meridian_proto::reason;
use meridian_replication::platform::offload;
use tokio::sync::OwnedSemaphorePermit;
use tonic::Status;

use super::caller::Caller;
use crate::status;

/// Only a few chunks are in memory at once, whatever the backup's size.
const CHUNK_BYTES: usize = 1 << 20;

pub(super) async fn backup(caller: Caller) -> Result<BoxStream<'static, Result<BackupPart, Status>>, Status> {
    let text = "this node is sending too many backups: wait for one, or ask another node";
    let permit = caller.shared.backups.clone().try_acquire_owned();
    let permit = permit
        .map_err(|_| status::because(tonic::Code::ResourceExhausted, reason::BACKUP_UNDER_WAY, text))?;
    caller.view()?;
    let export = caller.handle().export().await.map_err(|error| status::read(&error))?;
    let header = BackupHeader {
        cluster_id: caller.handle().cluster_id().to_owned(),
        revision: export.revision,
        fresh_as_of_ms: export.fresh_as_of_ms,
        size_bytes: export.size_bytes,
        software_version: env!("CARGO_PKG_VERSION").to_owned(),
    };
    let header = BackupPart { part: Some(Part::Header(header)) };
    let chunks = chunks(export.file, export.size_bytes, permit, move || caller.check_token());
    Ok(stream::once(async { Ok(header) }).chain(chunks).boxed())
}

/// Reads a file at the caller's pace, while the caller's token is valid.
struct Reading<F> {
    file: Arc<File>,
    left_bytes: u64,
    may_go_on: F,
    _permit: OwnedSemaphorePermit,
}

fn chunks(
    file: File,
    size_bytes: u64,
    permit: OwnedSemaphorePermit,
    may_go_on: impl Fn() -> Result<(), Status> + Send,
) -> impl stream::Stream<Item = Result<BackupPart, Status>> + Send {
    let reading = Reading { file: Arc::new(file), left_bytes: size_bytes, may_go_on, _permit: permit };
    stream::try_unfold(reading, |mut reading| async {
        let length = reading.left_bytes.min(CHUNK_BYTES as u64);
        if length == 0 {
            return Ok(None);
        }
        (reading.may_go_on)()?;
        let file = reading.file.clone();
        let read = offload(move || {
            let mut chunk = vec![0; length as usize];
            (&*file).read_exact(&mut chunk).map(|()| chunk)
        });
        let chunk = read.await.map_err(|_| Status::internal("reading the copy was interrupted"))?;
        let chunk =
            chunk.map_err(|error| Status::unavailable(format!("the copy cannot be read: {error}")))?;
        reading.left_bytes -= length;
        Ok(Some((BackupPart { part: Some(Part::Chunk(Bytes::from(chunk))) }, reading)))
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::io::{Seek as _, Write as _};
    use std::sync::atomic::{AtomicUsize, Ordering};

    use futures::TryStreamExt as _;
    use tokio::sync::Semaphore;

    use tonic::Code;

    use super::*;

    #[tokio::test]
    async fn backup_stream_is_complete_or_fails() {
        let permits = Arc::new(Semaphore::new(1));
        for (written, announced) in [(0, 0), (1, 1), (CHUNK_BYTES, CHUNK_BYTES), (3 << 20, (3 << 20) + 1)] {
            let content: Vec<u8> = (0..written).map(|n| (n % 251) as u8).collect();
            let mut file = tempfile::tempfile().unwrap();
            file.write_all(&content).unwrap();
            file.rewind().unwrap();
            let permit = permits.clone().try_acquire_owned().unwrap();
            let chunks: Result<Vec<BackupPart>, Status> =
                chunks(file, announced as u64, permit, || Ok(())).try_collect().await;
            let read = chunks.map(|chunks| {
                let bytes = chunks.into_iter().flat_map(|chunk| match chunk.part {
                    Some(Part::Chunk(bytes)) => bytes,
                    other => panic!("{other:?}"),
                });
                bytes.collect::<Vec<u8>>()
            });
            if written == announced {
                assert!(read.unwrap() == content)
            } else {
                assert_eq!(read.unwrap_err().code(), Code::Unavailable)
            }
        }
    }

    #[tokio::test]
    async fn backup_stream_ends_when_token_is_revoked() {
        let file = tempfile::tempfile().unwrap();
        file.set_len(3 * CHUNK_BYTES as u64).unwrap();
        let (permits, request) = (Arc::new(Semaphore::new(1)), AtomicUsize::new(0));
        let may_go_on = || match request.fetch_add(1, Ordering::Relaxed) {
            0 => Ok(()),
            _ => Err(Status::permission_denied("revoked")),
        };
        let permit = permits.clone().try_acquire_owned().unwrap();
        let chunks: Vec<_> = chunks(file, 3 * CHUNK_BYTES as u64, permit, may_go_on).collect().await;
        let codes: Vec<_> =
            chunks.into_iter().map(|chunk| chunk.map(drop).map_err(|end| end.code())).collect();
        assert_eq!(codes, [Ok(()), Err(Code::PermissionDenied)]);
        assert_eq!(permits.available_permits(), 1, "the next one may have its turn");
    }
}
