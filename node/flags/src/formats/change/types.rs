//! Finds the values that change their type, because an application that parses them may reject the whole document.

use std::collections::HashMap;

use crate::findings::{Finding, rule};
use crate::formats::dialect;
use crate::json::path::Path;
use crate::json::{Kind, Node};
use crate::objects::Index;
use crate::objects::outline::Outlined;

/// As for the other rules.
const MAX_FINDINGS: usize = 10;

/// Each level reads its changed part again, so this bounds the work.
const MAX_LEVELS: usize = 16;

/// Stands for every member of an object.
const ANY: &str = "*";

/// Parses only the objects that differ. `null` fits every type.
pub fn changed_types(old: &Index, new: &Index) -> Vec<Finding> {
    let Some(way) = dialect(new.format()).typed_values else { return Vec::new() };
    let mut search = Search { old: old.root(), new: new.root(), way, findings: Vec::new() };
    search.compare(search.old.node, search.new.node, &Path::Root, 0);
    search.findings
}

struct Search<'a> {
    old: Outlined<'a>,
    new: Outlined<'a>,
    way: &'static [&'static str],
    findings: Vec<Finding>,
}

impl<'a> Search<'a> {
    fn compare(&mut self, old: Node<'a>, new: Node<'a>, path: &Path<'_>, level: usize) {
        if old.text() == new.text() || level > MAX_LEVELS || self.findings.len() == MAX_FINDINGS {
            return;
        }
        let step = self.way.get(level).copied();
        match (old.kind(), new.kind()) {
            (Kind::Object, Kind::Object) => {
                let old: HashMap<_, _> = self.old.members_of(old).into_iter().collect();
                for (key, new) in self.new.members_of(new) {
                    if step.is_none_or(|step| step == ANY || step == key)
                        && let Some(old) = old.get(&key)
                    {
                        self.compare(*old, new, &path.key(&key), level + 1);
                    }
                }
            }
            _ if step.is_some() => {}
            (Kind::Array, Kind::Array) => {
                let old = old.items();
                let new = new.items();
                // In a list of another length, an index may name another item.
                if old.len() == new.len() {
                    for (index, (old, new)) in old.into_iter().zip(new).enumerate() {
                        self.compare(old, new, &path.index(index), level + 1);
                    }
                }
            }
            (old, new) if old == new || old == Kind::Null || new == Kind::Null => {}
            (old, new) => {
                let text = format!(
                    "it is {old} and becomes {new}: clients that expect {old} may reject the version"
                );
                self.findings.push(Finding::warning(rule::CHANGE_TYPE, text).at(path));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use meridian_model::Format;

    use super::*;
    use crate::formats;

    #[test]
    fn only_values_that_applications_parse_must_keep_their_type() {
        let cases: [(Format, &str, &str, &str, &[&str]); 8] = [
            (Format::Json, r#"{"pool":X}"#, "8", r#""eight""#, &["$.pool"]),
            (Format::Json, r#"{"pool":X}"#, "8", "8.5", &[]),
            (Format::Json, r#"{"pool":X}"#, "null", "8", &[]),
            (Format::Json, r#"{"a":[1,{"b":X}]}"#, "true", "{}", &["$.a[1].b"]),
            (Format::Json, "[X]", "1", r#""new",1"#, &[]),
            (
                Format::Flagd,
                r#"{"flags":{"f":{"variants":{"v":X},"targeting":X}}}"#,
                "1",
                "{}",
                &["$.flags.f.variants.v"],
            ),
            (
                Format::Statsig,
                r#"{"dynamic_configs":{"c":{"defaultValue":{"mb":X},"rules":[X]}}}"#,
                "25",
                r#""25 MB""#,
                &["$.dynamic_configs.c.defaultValue.mb"],
            ),
            (Format::Unleash, r#"{"version":X}"#, "1", "[]", &[]),
        ];
        for (format, document, old, new, expected) in cases {
            let [old, new] = [old, new].map(|value| document.replace('X', value));
            let [before, after] =
                [&old, &new].map(|text| formats::index(format, text.clone().into()).unwrap());
            let paths: Vec<_> = changed_types(&before, &after).into_iter().map(|it| it.path).collect();
            assert_eq!(paths, expected, "{old} to {new}");
        }
    }
}
