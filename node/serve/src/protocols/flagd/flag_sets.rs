//! Serves flagd's selector `flagSetId=NAME`, with flagd's meaning: a flag belongs to the `flagSetId` in its metadata,
//! or else to that of the document. The empty name selects the flags without one.
//!
//! The client chooses the name, so a selector protects nothing. It filters what the key may read.

use std::collections::BTreeSet;

use bytes::Bytes;
use meridian_model::{Digest, EnvironmentRef};
use meridian_replication::reads::catalog::Served;
use serde::de::Error as _;

use super::normalize::flag_map;
use super::render;
use crate::render::cache::{self, Renderings, Variant};
use crate::render::coding::Coding;
use crate::render::object::Object;

const ID: &str = "flagSetId";

/// Renders one flag set of a release through the cache.
pub(super) async fn cached(
    renderings: &Renderings,
    served: &Served,
    at: &EnvironmentRef,
    name: &str,
    coding: Coding,
) -> Result<Bytes, cache::Error> {
    let digest = Digest::of(name.as_bytes());
    // Without this step, each name that a client makes up would cost a rendering and a place in the cache.
    let known = renderings
        .foreign(served, Variant::FlagSetIds, Coding::Identity, |document| Ok(digests(&document.plain)?));
    if !known.await?.as_chunks().0.contains(&digest.0) {
        return coding.pack_quickly(render::empty(at));
    }
    let variant = Variant::FlagSet(at.clone(), digest);
    let at = at.clone();
    let name = name.to_owned();
    let selected = renderings.foreign(served, variant, coding, move |document| {
        Ok(render::render_part(&select(&document.plain, &name)?, document.plain.len(), &at)?)
    });
    selected.await
}

/// The digests of all names, one after the other.
fn digests(document: &[u8]) -> serde_json::Result<Bytes> {
    let mut digests = BTreeSet::new();
    visit_flags(&parse(document)?, |name, _, _| {
        digests.insert(Digest::of(name.as_bytes()).0);
    })?;
    Ok(digests.into_iter().flatten().collect())
}

/// The document with only the flags of this set.
fn select(document: &[u8], wanted: &str) -> serde_json::Result<Bytes> {
    let mut document = parse(document)?;
    let mut selected = Object::default();
    visit_flags(&document, |name, key, flag| {
        if name == wanted {
            selected.set_json(key, flag.to_owned());
        }
    })?;
    document.set_json("flags", selected.to_string());
    Ok(document.to_string().into())
}

fn parse(document: &[u8]) -> serde_json::Result<Object<'_>> {
    Object::parse(str::from_utf8(document).map_err(serde_json::Error::custom)?)
}

/// Visits each flag with the name of its set, its key and its JSON.
fn visit_flags(document: &Object<'_>, mut visit: impl FnMut(&str, &str, &str)) -> serde_json::Result<()> {
    // As in flagd, an id that is not a string hides that of the document.
    let name_in = |owner: &Object<'_>| -> serde_json::Result<Option<String>> {
        let metadata = owner.object("metadata")?;
        Ok(metadata.json(ID).map(|_| metadata.get(ID).unwrap_or_default()))
    };
    let inherited = name_in(document)?.unwrap_or_default();
    for (key, flag) in flag_map(document)?.members() {
        visit(name_in(&Object::parse(flag)?)?.as_deref().unwrap_or(&inherited), key, flag);
    }
    Ok(())
}
