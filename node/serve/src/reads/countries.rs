//! Finds the country of a user, from a trusted proxy's header or the operator's table.
//!
//! "No country" passes a rule for all countries but one. A table therefore says so only of an address that it could
//! hold, and does not hold.

use std::net::IpAddr;
use std::path::Path;

use anyhow::Context as _;
use axum::http::HeaderMap;
use maxminddb::{LookupResult, PathElement, Reader, WithinOptions, path};
use meridian_evaluation::statsig::UnknownCountry;

use crate::config;

/// Some networks of a sound table have no country, but not so many in a row.
const SAMPLED_NETWORKS: usize = 1_000;

#[derive(Default)]
pub struct Countries {
    header: Option<String>,
    table: Option<Table>,
}

/// A file in MaxMind's format.
pub(crate) struct Table {
    reader: Reader<Vec<u8>>,
    has_ipv4: bool,
}

impl Countries {
    /// Blocks on the disk.
    pub fn load(settings: &config::Countries) -> anyhow::Result<Self> {
        let table = settings.file.as_deref().map(Table::open).transpose()?.flatten();
        Ok(Self { header: settings.header.clone(), table })
    }

    /// Call it only for a trusted proxy, because any other sender could choose its own country.
    pub(crate) fn of_proxy(&self, headers: &HeaderMap) -> Option<String> {
        let named = headers.get(self.header.as_ref()?)?;
        Some(named.to_str().ok()?.to_owned()).filter(|code| code.len() == 2)
    }

    pub(crate) fn table(&self) -> Option<&Table> {
        self.table.as_ref()
    }
}

impl Table {
    /// `None` for an unknown layout. The node still starts, because its other flags need no country.
    fn open(file: &Path) -> anyhow::Result<Option<Self>> {
        let unreadable =
            || format!("cannot read countries.file {}: name an unpacked .mmdb file", file.display());
        let reader = Reader::open_readfile(file).with_context(unreadable)?;
        let networks = reader.networks(WithinOptions::default()).with_context(unreadable)?;
        let sample: Vec<_> = networks.take(SAMPLED_NETWORKS).flatten().collect();
        if !sample.iter().any(|record| code(record).is_some()) {
            tracing::error!(
                file = %file.display(),
                "countries.file has no code of two letters in country.iso_code, country_code or country, so browsers \
                 and phones do not get the flags that need it: name a table of countries or cities"
            );
            return Ok(None);
        }
        // The networks of IPv4 come first.
        let has_ipv4 = sample.iter().any(|record| record.network().is_ok_and(|network| network.is_ipv4()));
        Ok(Some(Self { reader, has_ipv4 }))
    }

    /// `None` for an address in no country, such as a private one.
    pub(crate) fn country_of(&self, address: IpAddr) -> Result<Option<String>, UnknownCountry> {
        let address = address.to_canonical();
        // This fails for IPv6 in a table of IPv4.
        let record = self.reader.lookup(address).map_err(|_| UnknownCountry)?;
        if !record.has_data() && (self.has_ipv4 || address.is_ipv6()) {
            return Ok(None);
        }
        code(&record).map(Some).ok_or(UnknownCountry)
    }
}

/// MaxMind and DB-IP have the first layout, and IPinfo has the other two.
fn code(record: &LookupResult<'_, Vec<u8>>) -> Option<String> {
    let at =
        |path: &[PathElement<'_>]| record.decode_path::<String>(path).ok()?.filter(|code| code.len() == 2);
    at(&path!["country", "iso_code"]).or_else(|| at(&path!["country_code"])).or_else(|| at(&path!["country"]))
}
