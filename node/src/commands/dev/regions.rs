//! The regions of a development cluster.

use std::fmt;
use std::str::FromStr;

use anyhow::{anyhow, ensure};
use meridian_model::ids::Name;

/// Comma-separated region names, with one node each.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Regions(Vec<Name>);

const MAX_REGIONS: usize = 9;

/// Five voters tolerate two failures. More would only slow down each publish.
const MAX_VOTERS: usize = 5;

impl Regions {
    pub fn names(&self) -> &[Name] {
        &self.0
    }

    /// How many of the first regions vote. The number is odd, because an even one tolerates no more failures.
    pub fn voters(&self) -> usize {
        let most = self.0.len().min(MAX_VOTERS);
        most - usize::from(most.is_multiple_of(2))
    }
}

impl Default for Regions {
    fn default() -> Self {
        "us-east,eu-west,ap-south".parse().expect("three different names, each of them valid")
    }
}

impl FromStr for Regions {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Self> {
        let names = text.split(',').map(str::trim).filter(|name| !name.is_empty());
        let names = names.map(str::parse).collect::<Result<Vec<Name>, _>>();
        let names = names.map_err(|error| anyhow!("a region is badly named: {error}"))?;
        ensure!(!names.is_empty(), "no region is named: write names such as us-east,eu-west");
        ensure!(
            names.len() <= MAX_REGIONS,
            "{} regions were given: at most {MAX_REGIONS} nodes run on one machine",
            names.len()
        );
        for (index, name) in names.iter().enumerate() {
            ensure!(!names[..index].contains(name), "region {name} is named twice: give each its own name");
        }
        Ok(Self(names))
    }
}

impl fmt::Display for Regions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<_> = self.0.iter().map(Name::as_str).collect();
        f.write_str(&names.join(","))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn regions_have_odd_number_of_voters() {
        for (good, voters) in [
            ("solo", 1),
            ("a,b", 1),
            ("a,b,c", 3),
            ("a,b,c,d", 3),
            ("a,b,c,d,e", 5),
            ("a,b,c,d,e,f", 5),
            ("a,b,c,d,e,f,g,h,i", 5),
        ] {
            let regions: Regions = good.parse().unwrap();
            assert_eq!((regions.to_string().as_str(), regions.voters()), (good, voters));
        }
        assert_eq!("a, b ,,c,".parse::<Regions>().unwrap().to_string(), "a,b,c");
        assert_eq!(Regions::default().names().len(), 3);
    }

    #[test]
    fn regions_invalid_are_refused_with_reason() {
        let check = |text: &str, reason: &str| {
            let error = text.parse::<Regions>().unwrap_err().to_string();
            assert!(error.contains(reason), "{text:?}: {error}");
        };
        check("", "no region is named");
        check(",", "no region is named");
        check("us/east", "badly named");
        check("../up", "badly named");
        check("a,b,c,d,e,f,g,h,i,j", "10 regions");
        check("a,b,a", "region a is named twice");
    }
}
