//! The directory of a development cluster: credentials, certificates and the configuration of each node.

use std::path::PathBuf;
use std::time::Duration;
use std::{fs, io};

use anyhow::{Context as _, ensure};
use meridian_api::secret::Kind;
use meridian_client::tls::Identity;
use meridian_client::{Client, Options, Tls};
use meridian_serve::config::ClientCertificates;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{Args, Encryption, Ports, Regions};
use crate::commands::cert::folder::{
    Ca, CertificateDir, CertificateRequest, PRIVATE_MODE, make_directory, write_atomically,
};
use crate::commands::init::{DEFAULT_BASE_PORT, NodeConfig, Site};
use crate::commands::token;

const RECORD_FILE: &str = "cluster.json";

/// Names the files of the spare node, as a region names those of its node.
pub(super) const SPARE_NAME: &str = "one-more";

/// All development clusters share the id. Their ports keep them apart.
const CLUSTER_ID: &str = "meridian-dev";

/// Enough for one run, because each start renews the certificates.
const CERTIFICATE_DAYS: u32 = 30;

#[derive(Debug)]
pub(super) struct DataDir {
    pub(super) path: PathBuf,
    pub(super) record: Record,
    /// One node per region, voters first.
    pub(super) sites: Vec<Site>,
    /// An extra node that the user can start by hand.
    pub(super) spare: Site,
    voters: usize,
    temporary: Option<TempDir>,
}

/// The content of `cluster.json`. It never changes, because ports and regions are part of the membership.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Record {
    regions: String,
    pub(super) base_port: u16,
    pub(super) operator_token: String,
    pub(super) sdk_key: String,
    #[serde(default)]
    pub(super) tls: Encryption,
}

impl DataDir {
    /// Opens the stored cluster or creates one, and renews its certificates.
    pub(super) fn open(args: &Args) -> anyhow::Result<Self> {
        let (path, temporary) = match &args.data_dir {
            Some(path) => (std::path::absolute(path)?, None),
            None => {
                let temporary =
                    TempDir::with_prefix("meridian-dev-").context("cannot make a temporary directory")?;
                (temporary.path().to_owned(), Some(temporary))
            }
        };
        let advice = || format!("cannot use {}: choose another --data-dir", path.display());
        fs::create_dir_all(&path).with_context(advice)?;
        let file = path.join(RECORD_FILE);
        let record: Record = match fs::read_to_string(&file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let record = Record::new(args)?;
                write_atomically(&file, &serde_json::to_string_pretty(&record)?, PRIVATE_MODE)
                    .with_context(advice)?;
                record
            }
            text => serde_json::from_str(&text.with_context(advice)?)
                .with_context(|| format!("{} is damaged: choose another --data-dir", file.display()))?,
        };
        record.check(args).with_context(|| format!("{} holds another cluster", path.display()))?;

        let regions: Regions = record.regions.parse()?;
        let (names, voters) = (regions.names(), regions.voters());
        let ports = Ports::new(record.base_port, names.len() + 1)?;
        let site = |index: usize, region, zone| {
            format!("{}={region}/{zone}@{}", index + 1, ports.of_region(index).grpc).parse::<Site>()
        };
        let sites = (0..).zip(names).map(|(index, name)| site(index, name, "a")).collect::<Result<_, _>>()?;
        let spare = site(names.len(), &names[names.len() - 1], "b")?;
        let dir = Self { path, record, sites, spare, voters, temporary };
        dir.renew_certificates()
            .context("cannot renew the certificates: remove them, or choose another --data-dir")?;
        Ok(dir)
    }

    /// Keeps an existing CA, so that clients go on trusting the cluster.
    fn renew_certificates(&self) -> anyhow::Result<()> {
        let Some(folder) = self.certificates() else { return Ok(()) };
        let nodes = self.sites.iter().chain([&self.spare]).map(|site| site.certificate_names(&[])).collect();
        let signer = if folder.authority().key.exists() { Ca::Existing } else { Ca::New };
        folder.make(
            &CertificateRequest { cluster_id: CLUSTER_ID.parse()?, nodes, days: CERTIFICATE_DAYS },
            signer,
        )
    }

    pub(super) fn certificates(&self) -> Option<CertificateDir> {
        (self.record.tls != Encryption::None).then(|| CertificateDir::at(self.path.join("certificates")))
    }

    /// A temporary directory is gone when the user reads the error.
    pub(super) fn way_to_logs(&self) -> String {
        match self.temporary {
            Some(_) => "pass --data-dir and read the logs there".to_owned(),
            None => format!("read the logs in {}", self.path.display()),
        }
    }

    pub(super) fn config_file(&self, name: &str) -> PathBuf {
        self.path.join(format!("{name}.toml"))
    }

    /// Writes a node's configuration and returns its path. The file is private, because it may hold a token.
    pub(super) fn write_config(&self, site: &Site, name: &str) -> anyhow::Result<PathBuf> {
        let clients = match self.record.tls {
            Encryption::Mutual => ClientCertificates::Required,
            Encryption::None | Encryption::Server => ClientCertificates::None,
        };
        let config = NodeConfig {
            cluster_id: CLUSTER_ID,
            site,
            founders: &self.sites[..self.voters],
            data_dir: self.path.join("data").join(name),
            operator_token: &self.record.operator_token,
            join_token: Some(self.join_token()),
            tls: self.certificates().map(|folder| (folder.node(site.id), clients)),
            hides_names: false,
            extra_tables:
                "\n[console]\nopen = true\n\n[drain]\nwindow_ms = 3000\n\n[http]\nallowed_origins = [\"*\"]\n"
                    .to_owned(),
        };
        make_directory(&config.data_dir)?;
        let path = self.config_file(name);
        write_atomically(&path, &config.to_toml()?, PRIVATE_MODE)?;
        Ok(path)
    }

    /// Derived from the operator token by a hash, so that the record needs no further secret.
    pub(super) fn join_token(&self) -> String {
        format!("join-{}", &token::hash(&format!("join {}", self.record.operator_token))[..32])
    }

    /// Returns an operator's client for these nodes.
    pub(super) fn client(&self, sites: &[Site], deadline: Duration) -> anyhow::Result<Client> {
        let endpoints = sites.iter().map(|site| site.grpc().parse().expect("an address is host:port"));
        let token = Some(self.record.operator_token.as_str().into());
        let mut options = Options { token, deadline, ..Options::new(endpoints) };
        // All nodes share this machine, so leaving a slow node for another gains nothing.
        options.attempt_timeout = options.attempt_timeout.max(deadline / 2);
        options.keepalive.timeout = options.keepalive.timeout.max(deadline / 2);
        if let Some(folder) = self.certificates() {
            let ca_pem = Some(fs::read(folder.authority().certificate)?);
            let certificate_pem = fs::read(folder.client().certificate)?;
            let identity = Some(Identity { certificate_pem, key_pem: fs::read(folder.client().key)? });
            options.tls = Some(Tls { ca_pem, identity, server_name: None });
        }
        Ok(Client::new(options)?)
    }
}

impl Record {
    fn new(args: &Args) -> anyhow::Result<Self> {
        let regions = args.regions.clone().unwrap_or_default();
        let nodes = regions.names().len() + 1;
        let ports = match args.base_port.unwrap_or(DEFAULT_BASE_PORT) {
            0 => Ports::free(nodes)?,
            base => Ports::new(base, nodes)?,
        };
        Ok(Self {
            regions: regions.to_string(),
            base_port: ports.base(),
            operator_token: token::generate(Kind::ConfiguredToken)?,
            sdk_key: token::generate(Kind::SdkKey)?,
            tls: args.tls.unwrap_or_default(),
        })
    }

    /// Fails if a flag contradicts the stored cluster.
    fn check(&self, args: &Args) -> anyhow::Result<()> {
        for (flag, stored, given) in [
            ("--regions", json!(self.regions), json!(args.regions.as_ref().map(Regions::to_string))),
            ("--base-port", json!(self.base_port), json!(args.base_port.filter(|port| *port != 0))),
            ("--tls", json!(self.tls), json!(args.tls)),
        ] {
            ensure!(
                given == Value::Null || given == stored,
                "it was created with {flag} {stored}, not {given}: leave {flag} out, or choose another --data-dir"
            );
        }
        Ok(())
    }
}

#[cfg(test)]
pub(super) mod tests {
    #![allow(clippy::unwrap_used)]
    use std::os::unix::fs::PermissionsExt as _;
    use std::path::Path;

    use super::*;
    use meridian_serve::config::{self, Clients, Config, Role, Sources};

    fn args(regions: &str, base_port: u16, tls: Encryption) -> Args {
        let regions = Some(regions.parse().unwrap());
        Args { regions, base_port: Some(base_port), tls: Some(tls), ..Args::default() }
    }

    pub(in super::super) fn temporary(regions: &str, tls: Encryption) -> DataDir {
        DataDir::open(&args(regions, 7400, tls)).unwrap()
    }

    fn open(path: &Path, args: Args) -> Result<DataDir, String> {
        DataDir::open(&Args { data_dir: Some(path.to_owned()), ..args }).map_err(|error| format!("{error:#}"))
    }

    fn config(dir: &DataDir, site: &Site) -> Config {
        let file = dir.write_config(site, "node").unwrap();
        assert!(!fs::read_to_string(&file).unwrap().contains(&dir.record.operator_token));
        config::load(Sources::of_file(file)).unwrap().config
    }

    #[test]
    fn dev_directory_reopened_keeps_credentials_ports_and_ca() {
        let tls = Encryption::Server;
        let state = |dir: &DataDir| {
            let ca = fs::read(dir.certificates().unwrap().authority().certificate).unwrap();
            (dir.join_token(), dir.sites.clone(), ca)
        };
        let first = temporary("a,b,c", tls);
        let before = state(&first);
        for args in [Args::default(), args("a,b,c", 0, tls), args("a,b,c", 7400, tls)] {
            let again = open(&first.path, args).unwrap();
            assert_eq!((&again.record, &state(&again)), (&first.record, &before));
        }
        assert_eq!(fs::metadata(first.path.join(RECORD_FILE)).unwrap().permissions().mode() & 0o777, 0o600);
    }

    #[test]
    fn dev_directory_with_other_flags_or_damage_is_refused() {
        let dir = temporary("a,b,c", Encryption::None);
        let check = |args, reason: &str| {
            let error = open(&dir.path, args).unwrap_err();
            assert!(error.contains(reason), "{error}");
        };
        check(args("a,b,d", 0, Encryption::None), "--regions");
        check(args("a,b,c", 22_000, Encryption::None), "--base-port");
        check(args("a,b,c", 0, Encryption::Mutual), "--tls");
        fs::write(dir.path.join(RECORD_FILE), "{\"regions\":").unwrap();
        check(Args::default(), "cluster.json is damaged");
    }

    #[test]
    fn dev_config_makes_first_regions_founders_and_others_learners() {
        let dir = temporary("a,b,c,d", Encryption::None);
        let founder = config(&dir, &dir.sites[1]);
        assert_eq!((founder.node_id, founder.region.as_str(), founder.role), (2, "b", Role::Voter));
        assert_eq!((founder.data_dir, founder.listen.admin.port()), (dir.path.join("data/node"), 7413));
        let peers: Vec<_> = founder.founders.iter().map(|(id, it)| format!("{id}={}", it.peer)).collect();
        assert_eq!(peers, ["1=127.0.0.1:7401", "2=127.0.0.1:7411", "3=127.0.0.1:7421"]);
        assert!(founder.join.token.is_none());
        assert_eq!(hex::encode(founder.join.token_sha256.concat()), token::hash(&dir.join_token()));

        assert_eq!(dir.spare, "5=d/b@127.0.0.1:7440".parse().unwrap());
        for site in [&dir.sites[3], &dir.spare] {
            let Config { node_id, role, founders, join, .. } = config(&dir, site);
            assert_eq!((node_id, role, founders.len(), join.seeds.len()), (site.id, Role::Learner, 0, 3));
            assert_eq!(join.token.unwrap().expose(), dir.join_token());
            assert_eq!(join.token_sha256, founder.join.token_sha256);
        }
    }

    #[test]
    fn dev_config_follows_tls_mode() {
        let settings = |tls| {
            let dir = temporary("a", tls);
            let config = config(&dir, &dir.spare);
            (config.insecure, config.tls.map(|tls| tls.clients), config.peer_tls.is_some())
        };
        assert_eq!(settings(Encryption::None), (true, None, false));
        assert_eq!(settings(Encryption::Server), (false, Some(Clients::Unasked), true));
        assert!(matches!(settings(Encryption::Mutual), (false, Some(Clients::Required(_)), true)));
    }
}
