//! Where a command gets its token, at its start and again after a node has denied it.

use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use meridian_client::proto::text;
use meridian_client::{Error, Secret};
use tokio::io::AsyncReadExt as _;
use tokio::process::Command;

/// Far above any token. It bounds the read in case the source is a device or a log.
const MAX_BYTES: u64 = 16 << 10;

/// Leaves a person the time to unlock a password manager.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(120);

/// Set for a token command. A `meridian` inside it would otherwise start the same command again, without end.
const INSIDE_COMMAND: &str = "INSIDE_MERIDIAN_TOKEN_COMMAND";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum TokenSource {
    File(PathBuf),
    /// A shell command that prints the token.
    Command(String),
}

impl TokenSource {
    pub(crate) async fn read(&self) -> Result<Secret, Error> {
        match self {
            Self::File(path) => {
                let path = path.clone();
                let read = tokio::task::spawn_blocking(move || read_file(&path)).await;
                read.unwrap_or_else(|error| Err(no_token(format!("the token file was not read: {error}"))))
            }
            Self::Command(command) => {
                let printed = run(command).await.and_then(|bytes| one_token(&bytes));
                printed.map_err(|why| no_token(format!("the context's token command {why}")))
            }
        }
    }
}

pub(crate) fn read_file(path: &Path) -> Result<Secret, Error> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(MAX_BYTES).read_to_end(&mut bytes));
    let token = read.map_err(|error| format!("cannot be read: {error}")).and_then(|_| one_token(&bytes));
    token.map_err(|why| no_token(format!("the token file {} {why}", path.display())))
}

/// The command keeps stderr and the terminal, so that it can ask for a password. It gets no stdin, because that may be
/// a document.
async fn run(command: &str) -> Result<Vec<u8>, String> {
    if std::env::var_os(INSIDE_COMMAND).is_some() {
        return Err("would run inside a token command: give the inner `meridian` a --token-file".to_owned());
    }
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", command]).env(INSIDE_COMMAND, "1");
    shell.stdin(Stdio::null()).stdout(Stdio::piped()).kill_on_drop(true);
    let ended = tokio::time::timeout(COMMAND_TIMEOUT, async {
        let mut child = shell.spawn()?;
        let mut bytes = Vec::new();
        child.stdout.take().expect("stdout is piped").take(MAX_BYTES).read_to_end(&mut bytes).await?;
        std::io::Result::Ok((child.wait().await?, bytes))
    });
    match ended.await {
        Ok(Ok((status, bytes))) if status.success() => Ok(bytes),
        Ok(Ok((status, _))) => Err(format!("failed with {status}")),
        Ok(Err(error)) => Err(format!("cannot run: {error}")),
        Err(_) => Err(format!("did not end within {} s", COMMAND_TIMEOUT.as_secs())),
    }
}

/// The error never quotes the bytes.
fn one_token(bytes: &[u8]) -> Result<Secret, String> {
    let text = text::decode(bytes).map_err(|error| format!("gives no text: {error}"))?;
    match text.trim() {
        "" => Err("gives no token".to_owned()),
        token if token.bytes().all(|byte| byte.is_ascii_graphic()) && (bytes.len() as u64) < MAX_BYTES => {
            Ok(token.into())
        }
        _ => Err("gives more than a token: it must give one token on one line".to_owned()),
    }
}

fn no_token(message: String) -> Error {
    Error::Unauthenticated { message }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_is_read_as_editors_save_it() {
        for saved in ["op-1", "op-1\n", "op-1\r\n", "\u{feff}op-1\r\n\r\n", "  op-1 "] {
            assert_eq!(one_token(saved.as_bytes()), Ok("op-1".into()), "{saved:?}");
        }
        assert_eq!(one_token(b"\xff\xfeo\0p\0\r\0\n\0"), Ok("op".into()));
        let endless = vec![b'x'; MAX_BYTES as usize];
        for (saved, why) in [
            (&b"\n"[..], "no token"),
            (b"op-1\nop-2", "one line"),
            (b"token: op-1", "one line"),
            (b"o\0p\0", "UTF-16 without a byte order mark"),
            (&endless, "more than a token"),
        ] {
            assert!(one_token(saved).is_err_and(|error| error.contains(why)), "{why}");
        }
    }
}
