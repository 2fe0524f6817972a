//! The heaviest and the refused clients of the last seconds, and the note that names a spike's source and victims.

use std::fmt;

use meridian_proto::admin_v2;
use serde::Serialize;

/// Scanners send some requests without a valid key to any public port, which deserves no note.
const MIN_DENIALS_PER_S: f64 = 10.0;

/// Keeps the note readable.
const MAX_NAMED_VICTIMS: usize = 3;

#[derive(Default, Serialize)]
pub struct Traffic {
    /// Each environment is followed by some of its keys, and each key by some of its addresses.
    pub sources: Vec<TrafficSource>,
    /// A fact about each node or edge whose requests are missing.
    pub uncounted: Vec<String>,
}

/// The fields are those of `meridian.admin.v2.TrafficSource`.
#[derive(Clone, Default, Serialize)]
pub struct TrafficSource {
    /// `None` for requests without a valid key.
    pub environment: Option<String>,
    pub key: Option<String>,
    pub key_label: Option<String>,
    pub address: Option<String>,
    pub admitted_per_second: f64,
    pub refused_per_second: f64,
    pub refused_streams_per_second: f64,
    pub refused_light_per_second: f64,
    pub limits: Vec<String>,
    pub nodes: Vec<String>,
}

/// Displays as one sentence.
#[derive(Serialize)]
pub struct Refusals {
    /// The key that is refused most, or the requests without a valid key.
    pub source: TrafficSource,
    /// The address that has at least half of the source's refusals.
    pub address: Option<String>,
    /// The environments whose light clients are refused.
    pub victims: Vec<TrafficSource>,
    /// Whether all nodes and edges are counted.
    pub is_complete: bool,
}

impl From<admin_v2::Traffic> for Traffic {
    fn from(traffic: admin_v2::Traffic) -> Self {
        Self { sources: traffic.sources.into_iter().map(Into::into).collect(), uncounted: traffic.uncounted }
    }
}

impl From<admin_v2::TrafficSource> for TrafficSource {
    fn from(source: admin_v2::TrafficSource) -> Self {
        let given = |text: String| Some(text).filter(|text| !text.is_empty());
        Self {
            environment: given(source.environment),
            key: given(source.key),
            key_label: source.key_label,
            address: given(source.address),
            admitted_per_second: source.admitted_per_second,
            refused_per_second: source.refused_per_second,
            refused_streams_per_second: source.refused_streams_per_second,
            refused_light_per_second: source.refused_light_per_second,
            limits: source.limits,
            nodes: source.nodes,
        }
    }
}

impl Traffic {
    /// `None` if the nodes refuse nothing worth a note.
    pub fn refusals(&self) -> Option<Refusals> {
        let sums = self.sources.iter().filter(|it| it.address.is_none());
        let keys = sums.clone().filter(|it| it.key.is_some() || it.environment.is_none());
        let refused = keys.filter(|it| !it.limits.is_empty() || it.refused_per_second >= MIN_DENIALS_PER_S);
        let source = refused.max_by(|a, b| a.refusals().total_cmp(&b.refusals()))?;
        let mut of_source =
            self.sources.iter().filter(|it| it.environment == source.environment && it.key == source.key);
        let address = of_source.find(|it| it.address.is_some() && it.refusals() >= source.refusals() / 2.0);
        let victims = sums.filter(|it| it.key.is_none() && it.refused_light_per_second > 0.0);
        Some(Refusals {
            source: source.clone(),
            address: address.and_then(|it| it.address.clone()),
            victims: victims.cloned().collect(),
            is_complete: self.uncounted.is_empty(),
        })
    }
}

impl TrafficSource {
    /// Such as `key 9f86d081884c7d65 (web)`. `None` for a source without a key.
    pub fn key_name(&self) -> Option<String> {
        let id = self.key.as_ref()?;
        Some(match self.key_label.as_deref() {
            Some("") => format!("key {id}"),
            Some(label) => format!("key {id} ({label})"),
            None => format!("token or revoked key {id}"),
        })
    }

    fn refusals(&self) -> f64 {
        self.refused_per_second + self.refused_streams_per_second
    }
}

impl fmt::Display for Refusals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "nodes refuse {} requests a second ", rate_text(self.source.refusals()))?;
        match self.source.key_name().zip(self.source.environment.as_ref()) {
            Some((key, environment)) => write!(f, "with {key} of {environment}")?,
            None => write!(f, "without a valid key")?,
        }
        match &self.address {
            Some(address) => write!(f, ", most from {address}; ")?,
            None => write!(f, ", from several addresses; ")?,
        }
        if self.victims.is_empty() {
            let scope = if self.is_complete { "" } else { " on the nodes that report their traffic" };
            return write!(f, "no light client is refused{scope}");
        }
        let rate = rate_text(self.victims.iter().map(|it| it.refused_light_per_second).sum());
        write!(f, "light clients are refused {rate} times a second")?;
        let names: Vec<_> = self.victims.iter().filter_map(|it| it.environment.as_deref()).collect();
        match names.split_at(names.len().min(MAX_NAMED_VICTIMS)) {
            ([], _) => Ok(()),
            (named, []) => write!(f, ", in {}", named.join(", ")),
            (named, more) => write!(f, ", in {} and {} more", named.join(", "), more.len()),
        }
    }
}

/// A rate above 0 never looks like 0.
pub fn rate_text(per_second: f64) -> String {
    if per_second > 0.0 && per_second < 9.95 {
        format!("{:.1}", per_second.max(0.1))
    } else {
        format!("{per_second:.0}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `path` has the environment, the key and the address. `-` leaves one out.
    fn source(path: &str, refused: f64, light: f64, limit: &str) -> TrafficSource {
        let part = |index| path.split(' ').nth(index).filter(|part| *part != "-").map(str::to_owned);
        TrafficSource {
            environment: part(0),
            key: part(1),
            key_label: Some("web".into()),
            address: part(2),
            refused_per_second: refused,
            refused_light_per_second: light,
            limits: limit.split_whitespace().map(str::to_owned).collect(),
            ..TrafficSource::default()
        }
    }

    #[test]
    fn note_names_source_and_victims() {
        let note = |sources: &[TrafficSource], uncounted: &[String]| {
            let traffic = Traffic { sources: sources.to_vec(), uncounted: uncounted.to_vec() };
            traffic.refusals().map(|refusals| refusals.to_string()).unwrap_or_default()
        };
        let of_loop =
            ["shop/test", "shop/test 9f", "shop/test 9f 10.0.0.7"].map(|it| source(it, 450.0, 0.0, "key"));
        let victims = ["shop/live", "shop/live 3a"].map(|path| source(path, 2.5, 2.5, "project"));
        let named = "nodes refuse 450 requests a second with key 9f (web) of shop/test, most from 10.0.0.7";
        assert_eq!(note(&of_loop, &[]), format!("{named}; no light client is refused"));
        assert_eq!(
            note(&of_loop, &["node 2 in b does not answer".into()]),
            format!("{named}; no light client is refused on the nodes that report their traffic")
        );
        assert_eq!(
            note(&[&victims[..], &of_loop[..]].concat(), &[]),
            format!("{named}; light clients are refused 2.5 times a second, in shop/live")
        );
        assert_eq!(
            note(&[source("-", 80.0, 0.0, ""), source("- - 10.0.0.7", 30.0, 0.0, "")], &[]),
            "nodes refuse 80 requests a second without a valid key, from several addresses; no light client is refused"
        );
        assert_eq!(note(&[source("-", 2.0, 0.0, ""), source("shop/live 3a", 0.0, 0.0, "")], &[]), "");
    }
}
