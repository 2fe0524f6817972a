//! `meridian bundle`: manages signing keys and verifies signed configs.
//!
//! [`meridian_client::bundle`] defines the format, and applications verify bundles with the same code.

use std::fs::OpenOptions;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, bail, ensure};
use clap::Subcommand;
use meridian_client::bundle::{Bundle, PublicKey};
use meridian_serve::millis;
use meridian_serve::tls::validity::about;
use rcgen::{KeyPair, PKCS_ED25519};
use serde_json::json;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Print the public key of a signing key, or generate a new key
    ///
    /// All nodes sign with the key in `bundle.key_file`. Applications verify bundles with the public key,
    /// which is not secret. To rotate, give applications the new public key in addition to the old one, then
    /// replace the file.
    #[command(after_help = "Examples:\n  \
        meridian bundle key /etc/meridian/bundle-key.pem --new\n  \
        meridian bundle key /etc/meridian/bundle-key.pem")]
    Key {
        /// The private key, in PEM
        #[arg(value_name = "FILE")]
        file: PathBuf,
        /// Generate the key; an existing file is never overwritten
        #[arg(long)]
        new: bool,
    },

    /// Verify a bundle's signature and describe its config
    ///
    /// Needs no node. The config follows the first three lines: `tail -n +4 FILE`.
    #[command(after_help = "Example:\n  \
        curl -f -H \"authorization: Bearer $KEY\" -o shop.bundle http://node:7402/v1/projects/shop/environments/live/bundle\n  \
        meridian bundle verify shop.bundle --key \"$PUBLIC_KEY\" --max-age 7d\n\n\
        Exit codes: 0 it is good, 1 it is not, 2 usage")]
    Verify {
        /// The bundle
        #[arg(value_name = "FILE")]
        file: PathBuf,
        /// A trusted public key; repeat for each
        #[arg(long = "key", value_name = "ED25519:…", required = true)]
        keys: Vec<PublicKey>,
        /// Refuse a bundle that is older than this by the local clock: 12h, 7d, 4w
        #[arg(long, value_name = "TIME", value_parser = meridian_ctl::up_to_ten_years)]
        max_age: Option<Duration>,
    },
}

pub fn run(command: Command, as_json: bool) -> anyhow::Result<String> {
    match command {
        Command::Key { file, new } => {
            if new {
                make(&file)?;
            }
            let key = meridian_serve::tls::signing::read("FILE", &file)?.public_key().to_string();
            Ok(if as_json { json!({ "public_key": key }).to_string() } else { key })
        }
        Command::Verify { file, keys, max_age } => {
            let read = Bundle::read(&file, &keys);
            let (bundle, signer) = read.with_context(|| format!("{} is not good", file.display()))?;
            let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
            let age = now.saturating_sub(Duration::from_millis(bundle.config.freshness.fresh_as_of_ms));
            ensure!(
                max_age.is_none_or(|max_age| age <= max_age),
                "{} is too old: it was current {} ago",
                file.display(),
                about(age.as_secs())
            );
            Ok(describe(&bundle, signer, age, as_json))
        }
    }
}

fn make(path: &Path) -> anyhow::Result<()> {
    let pem = KeyPair::generate_for(&PKCS_ED25519).context("cannot make a key")?.serialize_pem();
    let written =
        OpenOptions::new().write(true).create_new(true).mode(0o600).open(path).and_then(|mut file| {
            file.write_all(pem.as_bytes())?;
            file.sync_all()
        });
    match written {
        // Nodes may be signing with the existing key.
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            bail!(
                "{} is there already: name another file, or leave --new out to see its public key",
                path.display()
            )
        }
        written => written.with_context(|| format!("cannot write {}", path.display())),
    }
}

fn describe(bundle: &Bundle, signer: PublicKey, age: Duration, as_json: bool) -> String {
    let Bundle { cluster_id, project, environment, config } = bundle;
    let (release, freshness) = (&config.release, &config.freshness);
    if as_json {
        let facts = json!({
            "cluster_id": cluster_id,
            "project": project,
            "environment": environment,
            "version": release.version,
            "digest": release.digest,
            "size_bytes": release.size_bytes,
            "time_ms": release.time_ms,
            "fresh_as_of_ms": freshness.fresh_as_of_ms,
            "age_ms": millis(age),
            "signed_with": signer.to_string(),
        });
        return facts.to_string();
    }
    format!(
        "good: {project}/{environment} version {} of cluster {cluster_id}, {} bytes, as of {} ago\nsigned with {signer}",
        release.version,
        release.size_bytes,
        about(age.as_secs()),
    )
}
