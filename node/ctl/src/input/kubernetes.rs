//! Takes the flag set out of a Kubernetes resource of OpenFeature's Operator. Its text stays as it is.
//!
//! A manifest may have other resources too. Several flag sets are not merged, because their evaluators and
//! metadata apply to different flags.

use std::fmt;

use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;

use crate::text::clean;

/// The second is the kind of the Operator's alpha versions.
const KINDS: [&str; 2] = ["FeatureFlag", "FeatureFlagConfiguration"];

/// Keeps the message about a large manifest on a few lines.
const MAX_NAMED: usize = 8;

/// Each variant has the names of the resources.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum ResourceError {
    NoFlags(Vec<String>),
    Several(Vec<String>),
}

#[derive(Deserialize)]
struct Resource<'a> {
    #[serde(rename = "apiVersion")]
    _api_version: IgnoredAny,
    kind: String,
    #[serde(default)]
    metadata: Metadata,
    #[serde(borrow)]
    spec: Option<Spec<'a>>,
    /// Those of a `List`, which `kubectl get` prints.
    #[serde(borrow, default)]
    items: Vec<&'a RawValue>,
    /// A flag set may have any further members, so one with `flags` is not a resource.
    flags: Option<IgnoredAny>,
}

#[derive(Default, Deserialize)]
struct Metadata {
    #[serde(default)]
    name: String,
}

#[derive(Deserialize)]
struct Spec<'a> {
    #[serde(borrow, rename = "flagSpec", alias = "featureFlagSpec")]
    flag_set: Option<&'a RawValue>,
}

pub(super) fn is_resource(json: &str) -> bool {
    Resource::parse(json).is_some()
}

/// One resource that holds all of these.
pub(super) fn list(resources: &[String]) -> String {
    format!(r#"{{"apiVersion":"v1","kind":"List","items":[{}]}}"#, resources.join(","))
}

/// The one flag set in a resource or a list of them. `None` if the text is not a resource.
pub(super) fn flag_set(json: &str) -> Result<Option<String>, ResourceError> {
    let Some(root) = Resource::parse(json) else { return Ok(None) };
    let resources = if root.items.is_empty() {
        vec![root]
    } else {
        root.items.iter().filter_map(|item| Resource::parse(item.get())).collect()
    };
    let with_flags: Vec<_> = resources.iter().filter(|resource| resource.flag_set().is_some()).collect();
    match with_flags[..] {
        [] => Err(ResourceError::NoFlags(resources.iter().map(Resource::name).collect())),
        [one] => Ok(one.flag_set()),
        _ => Err(ResourceError::Several(with_flags.into_iter().map(Resource::name).collect())),
    }
}

impl<'a> Resource<'a> {
    fn parse(json: &'a str) -> Option<Self> {
        // serde would also read a struct from an array.
        let object = Some(json.trim_start()).filter(|json| json.starts_with('{'))?;
        serde_json::from_str::<Self>(object).ok().filter(|resource| resource.flags.is_none())
    }

    fn flag_set(&self) -> Option<String> {
        if !KINDS.contains(&&*self.kind) {
            return None;
        }
        let json = self.spec.as_ref()?.flag_set?.get();
        // Version v1alpha1 has its JSON in a string.
        Some(serde_json::from_str(json).unwrap_or_else(|_| json.to_owned()))
    }

    fn name(&self) -> String {
        format!("{:.100}", clean(format!("{} {}", self.kind, self.metadata.name).trim_end()))
    }
}

impl ResourceError {
    pub(super) fn hint(&self) -> &'static str {
        match self {
            Self::NoFlags(_) => "name the file that has the FeatureFlag, or the flag set itself",
            Self::Several(_) => {
                "give each its own file and environment; `kubectl get featureflag NAME -o yaml` prints one"
            }
        }
    }
}

impl fmt::Display for ResourceError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = match self {
            Self::NoFlags(names) => {
                f.write_str("is a Kubernetes manifest without a FeatureFlag that has `spec.flagSpec`")?;
                names
            }
            Self::Several(names) => {
                write!(
                    f,
                    "is a Kubernetes manifest with {} flag sets, and an environment has one",
                    names.len()
                )?;
                names
            }
        };
        let more = if names.len() > MAX_NAMED { ", …" } else { "" };
        write!(f, " (it has {}{more})", names[..names.len().min(MAX_NAMED)].join(", "))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::input::yaml;

    fn resource(kind: &str, name: &str, spec: &str) -> String {
        format!("apiVersion: x/v1\nkind: {kind}\nmetadata: {{name: {name}}}\nspec: {spec}\n")
    }

    #[test]
    fn manifest_gives_its_one_flag_set() {
        let shop = resource("FeatureFlag", "shop", "{flagSpec: {flags: {a: 1.50}}}");
        let source = resource("FeatureFlagSource", "source", "{sources: []}");
        let found = || Ok(Some(r#"{"flags":{"a":1.50}}"#.to_owned()));
        let names = |names: &[&str]| names.iter().map(|name| name.to_string()).collect();
        for (manifest, expected) in [
            (shop.clone(), found()),
            (format!("---\n{source}---\n# none\n---\n{shop}---\n"), found()),
            (resource("FeatureFlagConfiguration", "a", "{featureFlagSpec: {flags: {a: 1.50}}}"), found()),
            (
                resource("FeatureFlagConfiguration", "a", r#"{featureFlagSpec: '{"flags":{"a":1.50}}'}"#),
                found(),
            ),
            (format!("{shop}flags: {{}}"), Ok(None)),
            (source.clone(), Err(ResourceError::NoFlags(names(&["FeatureFlagSource source"])))),
            (
                format!("{shop}---\n{source}---\n{}", shop.replace("shop", "blog")),
                Err(ResourceError::Several(names(&["FeatureFlag shop", "FeatureFlag blog"]))),
            ),
        ] {
            assert_eq!(flag_set(&yaml::to_json(&manifest).unwrap()), expected, "{manifest}");
        }
    }

    #[test]
    fn flag_set_beside_a_resource_is_refused() {
        let shop = resource("FeatureFlag", "shop", "{flagSpec: {flags: {}}}");
        for manifest in [format!("{shop}---\nflags: {{}}"), format!("flags: {{}}\n---\n{shop}")] {
            let error = yaml::to_json(&manifest).unwrap_err();
            assert!(error.contains("a second document begins"), "{error}");
        }
    }
}
