//! The loopback ports of a development cluster.

use std::net::{Ipv4Addr, TcpListener};

use anyhow::{anyhow, bail, ensure};
use meridian_serve::config::Listen;

/// Region number `i` has the four ports from `base + 10 * i` on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ports {
    base: u16,
    regions: usize,
}

const STEP: u16 = 10;

/// Below the ephemeral port range, so that a port stays free while its node restarts.
const SEARCH_RANGE: std::ops::Range<u16> = 10_240..30_000;

const MAX_ATTEMPTS: usize = 64;

impl Ports {
    pub fn new(base: u16, regions: usize) -> anyhow::Result<Self> {
        let last = usize::from(base) + usize::from(STEP) * regions;
        ensure!(
            base > 0 && last <= usize::from(u16::MAX),
            "{regions} regions do not fit above port {base}: choose a lower --base-port"
        );
        Ok(Self { base, regions })
    }

    /// Picks a free block at random, so that several clusters can start at once.
    pub fn free(regions: usize) -> anyhow::Result<Self> {
        let span = u16::try_from(regions).ok().and_then(|count| STEP.checked_mul(count)).unwrap_or(u16::MAX);
        let blocks = ((SEARCH_RANGE.end - SEARCH_RANGE.start) / span.max(1)).max(1);
        for _ in 0..MAX_ATTEMPTS {
            let block = u16::try_from(getrandom::u32()? % u32::from(blocks))?;
            let ports = Self::new(SEARCH_RANGE.start + block * span, regions)?;
            if ports.check_free().is_ok() {
                return Ok(ports);
            }
        }
        bail!("no block of free ports was found: choose one with --base-port N")
    }

    pub fn base(&self) -> u16 {
        self.base
    }

    pub fn of_region(&self, index: usize) -> Listen {
        assert!(index < self.regions, "region {index} of {}", self.regions);
        Listen::consecutive(Ipv4Addr::LOCALHOST.into(), self.base + STEP * index as u16)
    }

    pub fn check_free(&self) -> anyhow::Result<()> {
        for index in 0..self.regions {
            for (_, address) in self.of_region(index).by_key() {
                TcpListener::bind(address).map_err(|error| {
                    anyhow!(
                        "cannot listen on {address}: {error}; stop whatever uses that port, or choose others with \
                         --base-port N, or --base-port 0 for free ones"
                    )
                })?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn ports_above_65535_are_refused() {
        assert!(Ports::new(65_505, 3).is_ok());
        for (base, regions) in [(65_506, 3), (0, 1)] {
            let error = Ports::new(base, regions).unwrap_err().to_string();
            assert!(error.contains("choose a lower --base-port"), "{error}");
        }
    }
}
