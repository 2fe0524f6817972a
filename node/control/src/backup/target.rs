//! The location of a backup: a local file or an S3 object.
//!
//! Both appear atomically. A local file is synced and renamed, and an object exists once its upload
//! completes.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, bail, ensure};
use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use object_store::aws::AmazonS3Builder;
use object_store::buffered::BufWriter;
use object_store::local::LocalFileSystem;
use object_store::path::PathPart;
use object_store::{GetOptions, GetRange, ObjectStoreExt as _};
use sha2::{Digest as _, Sha256};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::Progress;
use super::connection::Connection;

/// The part size of a multipart upload. S3 takes 10,000 parts of at least 5 MB, and a snapshot has up to 64 GiB.
const PART_BYTES: usize = 8 << 20;

/// Each part waits in memory, and all share the link.
const PARTS_AT_ONCE: usize = 4;

/// One backup, or a directory of backups (see [`Target::child`]).
#[derive(Clone, Debug)]
pub struct Target {
    connection: Arc<Connection>,
    path: object_store::path::Path,
    local: Option<PathBuf>,
    shown: String,
}

struct Download {
    /// Tells this object from a later one of the same name.
    tag: Option<String>,
    pieces: BoxStream<'static, object_store::Result<Bytes>>,
    resumed_at: u64,
    offset: u64,
}

impl Target {
    /// Parses a path, `file:///path` or `s3://bucket/key`. S3 settings come from the usual variables, such as
    /// `AWS_ACCESS_KEY_ID`, `AWS_REGION`, `AWS_ENDPOINT` and `AWS_ALLOW_HTTP`.
    pub fn file(text: &str) -> anyhow::Result<Self> {
        match scheme(text) {
            None => {
                let path = Path::new(text.strip_prefix("file://").unwrap_or(text));
                let name = path.file_name().and_then(|name| name.to_str());
                let name = name.with_context(|| unknown(text))?;
                let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
                Self::directory(parent.unwrap_or(Path::new(".")), text)?.child(name)
            }
            Some(_) => Self::bucket(text, AmazonS3Builder::from_env()),
        }
    }

    /// Parses an existing directory, or a prefix in a bucket.
    pub fn place(text: &str) -> anyhow::Result<Self> {
        match scheme(text) {
            None => Self::directory(Path::new(text.strip_prefix("file://").unwrap_or(text)), text),
            Some(_) => Self::bucket(text, AmazonS3Builder::from_env()),
        }
    }

    fn directory(path: &Path, shown: &str) -> anyhow::Result<Self> {
        let missing = || format!("cannot use directory {}: make it first", path.display());
        let path = path.canonicalize().with_context(missing)?;
        let store = LocalFileSystem::new_with_prefix(&path).with_context(|| format!("cannot use {shown}"))?;
        Ok(Self {
            connection: Arc::new(Connection::local(store.with_fsync(true))),
            path: object_store::path::Path::default(),
            shown: path.display().to_string(),
            local: Some(path),
        })
    }

    fn bucket(text: &str, settings: AmazonS3Builder) -> anyhow::Result<Self> {
        let key = match (scheme(text), text.split_once("://").and_then(|(_, rest)| rest.split_once('/'))) {
            (Some("s3"), key) => key.map_or("", |(_, key)| key),
            _ => bail!(unknown(text)),
        };
        let path =
            object_store::path::Path::parse(key.trim_end_matches('/')).ok().with_context(|| unknown(text))?;
        let connection =
            Connection::s3(settings.with_url(text)).with_context(|| format!("cannot use {text}"))?;
        Ok(Self {
            connection: Arc::new(connection),
            path,
            local: None,
            shown: text.trim_end_matches('/').to_owned(),
        })
    }

    /// The file with this name in the directory. Fails if the store would alter the name.
    pub fn child(&self, name: &str) -> anyhow::Result<Self> {
        // `PathPart::from` would percent-encode `#`, `~` and other characters.
        let part = PathPart::parse(name).ok();
        let part = part.filter(|part| self.local.is_none() || is_kept_as_written(part)).with_context(|| {
            format!("no backup can be kept under the name {name:?}: choose one of letters, digits, dots, dashes and underscores")
        })?;
        Ok(Self {
            connection: self.connection.clone(),
            path: self.path.clone().join(part),
            local: self.local.as_ref().map(|local| local.join(name)),
            shown: format!("{}/{name}", self.shown),
        })
    }

    pub fn local(&self) -> Option<PathBuf> {
        self.local.clone()
    }

    /// Fails for a device, pipe, link or directory, because a backup must not replace it.
    pub async fn exists(&self) -> anyhow::Result<bool> {
        if self.local.as_ref().is_some_and(|path| path.symlink_metadata().is_ok_and(|found| !found.is_file()))
        {
            bail!("{self} is not a regular file: name a file, or write to stdout with `meridian backup -`");
        }
        match self.connection.request(|store| async move { store.head(&self.path).await }).await {
            Ok(_) => Ok(true),
            Err(object_store::Error::NotFound { .. }) => Ok(false),
            Err(error) => Err(error).with_context(|| format!("cannot look at {self}")),
        }
    }

    /// Uploads a file atomically, and returns the SHA-256 of the bytes sent. An upload follows no redirect, so
    /// [`Self::exists`] or [`Self::names`] must have found the bucket's region.
    pub(super) async fn put(&self, from: &Path, progress: &Progress) -> anyhow::Result<[u8; 32]> {
        let file = tokio::fs::File::open(from).await;
        let mut file = file.with_context(|| format!("cannot open {}", from.display()))?;
        progress.begin("storing the backup", file.metadata().await.ok().map(|found| found.len()));
        let mut writer = BufWriter::with_capacity(self.connection.store(), self.path.clone(), PART_BYTES)
            .with_max_concurrency(PARTS_AT_ONCE);
        let mut hash = Sha256::new();
        loop {
            let mut piece = Vec::with_capacity(PART_BYTES);
            let read = (&mut file).take(PART_BYTES as u64).read_to_end(&mut piece).await;
            if read.with_context(|| format!("cannot read {}", from.display()))? == 0 {
                break;
            }
            hash.update(&piece);
            let bytes = piece.len();
            if let Err(error) = writer.put(Bytes::from(piece)).await {
                // If the abort fails too, the parts stay until the bucket's lifecycle rules remove them.
                let _ = writer.abort().await;
                return Err(error).with_context(|| format!("cannot write {self}"));
            }
            progress.advance(bytes);
        }
        writer.shutdown().await.with_context(|| format!("cannot write {self}"))?;
        Ok(hash.finalize().into())
    }

    /// Reads the stored backup and returns its SHA-256.
    pub(super) async fn digest(&self, progress: &Progress) -> anyhow::Result<[u8; 32]> {
        let mut hash = Sha256::new();
        let mut pieces = self.read("reading the stored backup back", progress).await?;
        while let Some(piece) = pieces.try_next().await.with_context(|| format!("cannot read {self}"))? {
            hash.update(&piece);
        }
        Ok(hash.finalize().into())
    }

    pub(super) async fn fetch(&self, to: &Path, progress: &Progress) -> anyhow::Result<()> {
        let cannot_write = || format!("cannot write {}", to.display());
        let mut pieces = self.read("downloading the backup", progress).await?;
        let mut file = tokio::fs::File::create(to).await.with_context(cannot_write)?;
        while let Some(piece) = pieces.try_next().await.with_context(|| format!("cannot read {self}"))? {
            file.write_all(&piece).await.with_context(cannot_write)?;
        }
        file.flush().await.with_context(cannot_write)
    }

    /// Resumes a broken download for as long as it gets further, because the store's client counts its retries
    /// over the whole download.
    async fn read<'a>(
        &'a self,
        step: &'static str,
        progress: &'a Progress,
    ) -> anyhow::Result<BoxStream<'a, anyhow::Result<Bytes>>> {
        progress.begin(step, None);
        let found = self.connection.request(|store| async move { store.get(&self.path).await }).await;
        let found = found.with_context(|| format!("cannot read {self}"))?;
        progress.begin(step, Some(found.meta.size));
        let download =
            Download { tag: found.meta.e_tag.clone(), pieces: found.into_stream(), resumed_at: 0, offset: 0 };
        let pieces = stream::try_unfold(download, move |mut download| async move {
            Ok(self.next_piece(&mut download).await?.map(|piece| (piece, download)))
        });
        Ok(pieces.inspect_ok(|piece: &Bytes| progress.advance(piece.len())).boxed())
    }

    async fn next_piece(&self, download: &mut Download) -> anyhow::Result<Option<Bytes>> {
        loop {
            match download.pieces.try_next().await {
                Ok(piece) => {
                    download.offset += piece.as_ref().map_or(0, |piece| piece.len() as u64);
                    return Ok(piece);
                }
                Err(error) if download.offset == download.resumed_at => return Err(error.into()),
                Err(_) => {}
            }
            let rest = GetOptions { range: Some(GetRange::Offset(download.offset)), ..GetOptions::default() };
            let found = self.connection.store().get_opts(&self.path, rest).await?;
            ensure!(
                found.meta.e_tag == download.tag,
                "it was replaced while it was read: repeat the command"
            );
            download.pieces = found.into_stream();
            download.resumed_at = download.offset;
        }
    }

    /// Lists the files directly in this directory.
    pub(super) async fn names(&self) -> anyhow::Result<Vec<String>> {
        let found = self.connection.request(|store| store.list(Some(&self.path)).try_collect()).await;
        let found: Vec<_> = found.with_context(|| format!("cannot list {self}"))?;
        let directly_here = |location: object_store::path::Path| {
            let mut parts = location.prefix_match(&self.path)?;
            let name = parts.next()?;
            parts.next().is_none().then(|| name.as_ref().to_owned())
        };
        Ok(found.into_iter().filter_map(|meta| directly_here(meta.location)).collect())
    }

    pub(super) async fn remove(&self) -> anyhow::Result<()> {
        self.connection.store().delete(&self.path).await.with_context(|| format!("cannot remove {self}"))
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.shown)
    }
}

fn unknown(text: &str) -> String {
    format!("{text:?} is not a backup location: write a path, file:///path, or s3://bucket/key")
}

fn scheme(text: &str) -> Option<&str> {
    text.split_once("://").map(|(scheme, _)| scheme).filter(|scheme| *scheme != "file")
}

/// The local store reserves names like `backup#1`, and reads names like `C|` as a drive.
fn is_kept_as_written(name: &PathPart<'_>) -> bool {
    let path = object_store::path::Path::ROOT.join(name.clone());
    let kept = LocalFileSystem::new().path_to_filesystem(&path);
    kept.is_ok_and(|kept| kept.file_name() == Some(name.as_ref().as_ref()))
}

#[cfg(test)]
mod link_tests;

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[tokio::test]
    async fn backup_target_keeps_special_characters_in_names() {
        let dir = tempfile::tempdir().unwrap();
        let from = dir.path().join("from");
        std::fs::write(&from, "backup").unwrap();
        // The directory's own name must not be changed either.
        let odd = dir.path().join("50% #1 [eu]");
        std::fs::create_dir(&odd).unwrap();
        let names = [
            "plain", "a#b", "~", "50%", "%41", "[1]", "{a}", "a^b", "a|b", "*", "\"a\"", "a?b=1", "a b",
            "`<>`", "a\\b", "ä", "a+b&c:d",
        ];
        for name in names {
            let target = Target::file(odd.join(name).to_str().unwrap());
            let Ok(target) = target else { panic!("{name:?}: {}", target.unwrap_err()) };
            assert!(!target.exists().await.unwrap(), "{name:?}");
            target.put(&from, &Progress::default()).await.unwrap();
            assert_eq!(std::fs::read(odd.join(name)).unwrap(), b"backup", "{name:?}");
            assert_eq!(
                target.local().unwrap().canonicalize().unwrap(),
                odd.join(name).canonicalize().unwrap()
            );
            assert_eq!(target.to_string(), target.local().unwrap().to_str().unwrap());
            assert_eq!(Target::place(odd.to_str().unwrap()).unwrap().names().await.unwrap(), [name]);
            target.remove().await.unwrap();
        }
    }

    #[test]
    fn backup_target_refuses_reserved_names() {
        let dir = tempfile::tempdir().unwrap();
        for name in ["backup#1", "#22", "C|", "a\nb", "a\u{7f}"] {
            let refused = Target::file(dir.path().join(name).to_str().unwrap());
            let error = refused.unwrap_err().to_string();
            assert!(error.contains(&format!("under the name {name:?}")), "{error}");
        }
    }
}
