//! Reads from a stored certificate what a renewal keeps: the names and the lifetime.
//!
//! Verifies nothing.

use std::net::IpAddr;
use std::path::Path;

use anyhow::Context as _;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName};
use x509_parser::extensions::GeneralName;
use x509_parser::parse_x509_certificate;

use super::MAX_DAYS;
use super::authority::{CLOCK_SKEW, DAY};
use super::folder::read;

pub(super) struct Issued {
    /// Encoded, as is `subject`.
    issuer: Vec<u8>,
    subject: Vec<u8>,
    /// The subject's organization, which is the cluster id in our certificates.
    pub(super) organization: Option<String>,
    /// Host names and IP addresses.
    pub(super) names: Vec<ServerName<'static>>,
    /// The `--days` that give this lifetime.
    pub(super) days: u32,
    /// Unix seconds.
    pub(super) expires_at_s: i64,
}

impl Issued {
    /// Reads the first certificate in the file.
    pub(super) fn read(path: &Path) -> anyhow::Result<Self> {
        let certificate = CertificateDer::from_pem_slice(read(path)?.as_bytes()).ok();
        certificate.and_then(|der| Self::parse(&der)).with_context(|| {
            format!("{} is not a certificate in PEM: put it back, or move it away", path.display())
        })
    }

    pub(super) fn names_as_issuer(&self, authority: &Self) -> bool {
        self.issuer == authority.subject
    }

    fn parse(der: &[u8]) -> Option<Self> {
        let (_, certificate) = parse_x509_certificate(der).ok()?;
        let valid_from_s = certificate.validity().not_before.timestamp();
        let expires_at_s = certificate.validity().not_after.timestamp();
        let life_s = expires_at_s.abs_diff(valid_from_s).saturating_sub(CLOCK_SKEW.as_secs());
        let days = life_s.div_ceil(DAY.as_secs()).clamp(1, MAX_DAYS.unsigned_abs());
        let organization = certificate.subject().iter_organization().find_map(|name| name.as_str().ok());
        let alternatives = certificate.subject_alternative_name().ok()?;
        let names = alternatives.iter().flat_map(|extension| &extension.value.general_names);
        Some(Self {
            issuer: certificate.issuer().as_raw().to_vec(),
            subject: certificate.subject().as_raw().to_vec(),
            organization: organization.map(str::to_owned),
            names: names.filter_map(server_name).collect(),
            days: days.try_into().ok()?,
            expires_at_s,
        })
    }
}

fn server_name(name: &GeneralName<'_>) -> Option<ServerName<'static>> {
    match *name {
        GeneralName::DNSName(host) => ServerName::try_from(host.to_owned()).ok(),
        GeneralName::IPAddress(bytes) => {
            let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
            let address = v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()?;
            Some(address.into())
        }
        _ => None,
    }
}
