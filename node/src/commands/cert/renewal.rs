//! Renews the certificates in a cluster's directory with the names and lifetimes that they have.
//!
//! Every file is read before the first is written, so a refusal changes nothing. Certificates of other authorities
//! stay as they are.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use meridian_model::Name;
use rustls::pki_types::ServerName;

use super::authority::{DAY, Purpose};
use super::folder::{CertificateDir, CertificateRequest, NodeFiles, Pair, cannot_use, check_replaceable};
use super::issued::Issued;
use super::node::Node;

pub(super) struct Renewal {
    pub(super) cluster_id: Name,
    pub(super) certificates: Vec<Renewed>,
    pub(super) warnings: Vec<String>,
}

pub(super) struct Renewed {
    pub(super) files: Pair,
    pub(super) names: Vec<ServerName<'static>>,
    pub(super) days: u32,
    kind: Kind,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Public,
    /// Gets no further names, because an edge could pose as the cluster under them.
    PublicOfEdge,
    /// With the node's id.
    Peer(u64),
    Client,
}

/// `days` replaces the lifetime of every certificate. The `retired` nodes get none, because another node may have their address.
pub(super) fn renew(folder: &CertificateDir, retired: &[u64], days: Option<u32>) -> Result<Renewal> {
    let authority_file = folder.authority().certificate;
    let issuer = Issued::read(&authority_file)?;
    let cluster_id: Name =
        issuer.organization.as_ref().and_then(|name| name.parse().ok()).with_context(|| {
            format!(
                "{} is another authority: renew the certificates where they were issued",
                authority_file.display()
            )
        })?;
    let authority = folder.open(&cluster_id)?;
    let public_names = folder.public_names()?;
    let mut certificates = Vec::new();
    let mut warnings = Vec::new();
    for (files, kind) in
        candidates(folder, retired)?.into_iter().filter(|(files, _)| files.certificate.exists())
    {
        let issued = Issued::read(&files.certificate)?;
        if !issued.names_as_issuer(&issuer) {
            warnings.push(format!(
                "{} is not renewed, because another authority issued it",
                files.certificate.display()
            ));
            continue;
        }
        check_replaceable(&files.certificate)?;
        check_replaceable(&files.key)?;
        let mut names = issued.names;
        if kind == Kind::Public {
            for name in &public_names {
                if !names.contains(name) {
                    names.push(name.clone());
                }
            }
        }
        certificates.push(Renewed { files, names, days: days.unwrap_or(issued.days), kind });
    }
    ensure!(!certificates.is_empty(), "{} holds no certificate of its authority", folder.path().display());

    for Renewed { files, names, days, kind } in &certificates {
        let purpose = match kind {
            Kind::Public | Kind::PublicOfEdge => Purpose::Public(names),
            Kind::Peer(node_id) => Purpose::Peer(*node_id),
            Kind::Client => Purpose::Client,
        };
        files.issue(&authority, purpose, *days)?;
    }
    let left_s =
        u64::try_from(issuer.expires_at_s).unwrap_or(0).saturating_sub(meridian_serve::now_ms() / 1_000);
    let left_days = left_s.div_ceil(DAY.as_secs());
    if certificates.iter().any(|renewed| u64::from(renewed.days) > left_days) {
        warnings.push(format!(
            "the authority expires in {left_days} days, before these certificates: see `meridian help renew-certificates`"
        ));
    }
    Ok(Renewal { cluster_id, certificates, warnings })
}

/// Warns of the names and days that a renewal with explicit options takes from the present certificates.
pub(super) fn losses(folder: &CertificateDir, order: &CertificateRequest) -> Vec<String> {
    let mut warnings = Vec::new();
    for node in &order.nodes {
        let Ok(issued) = Issued::read(&folder.node(node.id).public.certificate) else { continue };
        let dropped: Vec<_> = issued.names.into_iter().filter(|name| !node.names.contains(name)).collect();
        if !dropped.is_empty() {
            let whole = Node { id: node.id, names: [&node.names[..], &dropped[..]].concat() };
            warnings.push(format!(
                "the certificate of node {} no longer has {}, so clients that connect by such a name fail. To keep all \
                 names, repeat the command with `--node {whole}`",
                node.id,
                dropped.iter().map(ServerName::to_str).collect::<Vec<_>>().join(", ")
            ));
        }
        if order.days < issued.days {
            warnings.push(format!(
                "the certificates of node {} are valid for {} days now. To keep their lifetime, repeat the command with \
                 `--days {}`",
                node.id, order.days, issued.days
            ));
        }
    }
    warnings
}

/// The certificates that the directory may have: of nodes, of edges, and of clients.
fn candidates(folder: &CertificateDir, retired: &[u64]) -> Result<Vec<(Pair, Kind)>> {
    let mut candidates = Vec::new();
    for (node_id, directory) in
        numbered(folder.path(), "node-")?.into_iter().filter(|(id, _)| !retired.contains(id))
    {
        let files = NodeFiles::within(&directory);
        candidates.extend([(files.public, Kind::Public), (files.peer, Kind::Peer(node_id))]);
    }
    for (_, directory) in numbered(folder.path(), "edge-")? {
        candidates.push((NodeFiles::within(&directory).public, Kind::PublicOfEdge));
        candidates.push((CertificateDir::at(directory).client(), Kind::Client));
    }
    candidates.push((folder.client(), Kind::Client));
    Ok(candidates)
}

/// The entries whose name is `prefix` and a number, ordered by that number.
fn numbered(directory: &Path, prefix: &str) -> Result<Vec<(u64, PathBuf)>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).with_context(|| cannot_use(directory))? {
        let entry = entry.with_context(|| cannot_use(directory))?;
        let number =
            entry.file_name().to_str().and_then(|name| name.strip_prefix(prefix)?.parse::<u64>().ok());
        found.extend(number.map(|number| (number, entry.path())));
    }
    found.sort();
    Ok(found)
}
