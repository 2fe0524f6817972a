//! Matches claims against the rules of an issuer, and refuses rules that would admit strangers.

use std::collections::BTreeMap;

use meridian_model::Name;
use meridian_model::issuer::{Condition, Rule};
use meridian_model::state::Directory;

use super::claims::OF_THE_TOKEN;
use super::{Claims, Identity};

/// An issuer at which any stranger gets a token, with any audience.
struct Public {
    url: &'static str,
    /// The claims that a stranger cannot choose. The first one serves as the example.
    owners: &'static [&'static str],
}

const PUBLIC: [Public; 3] = [
    Public {
        url: "https://token.actions.githubusercontent.com",
        // `job_workflow_ref` is missing, because any repository may call a public workflow.
        owners: &[
            "repository",
            "repository_id",
            "repository_owner",
            "repository_owner_id",
            "enterprise_id",
            "workflow_ref",
            "sub",
        ],
    },
    Public {
        url: "https://gitlab.com",
        owners: &[
            "project_path",
            "project_id",
            "namespace_path",
            "namespace_id",
            "groups_direct",
            "email",
            "sub",
        ],
    },
    Public { url: "https://accounts.google.com", owners: &["hd", "email", "sub"] },
];

/// At any issuer, the tokens of unrelated holders share the values of these claims.
const SHARED: [&str; 13] = [
    "branch",
    "email_verified",
    "ref",
    "ref_type",
    "ref_path",
    "ref_protected",
    "environment",
    "environment_protected",
    "event_name",
    "pipeline_source",
    "workflow",
    "repository_visibility",
    "runner_environment",
];

/// The value of such a claim begins with its owner, or ends with it after an `@`.
const OWNED: [&str; 4] = ["sub", "email", "repository", "project_path"];

/// A stranger can register `acme-2`, which `acme*` matches, but nothing below `acme/`.
fn has_whole_owner(pattern: &str) -> bool {
    pattern.split_once('*').is_none_or(|(start, _)| start.contains('/'))
}

/// Refuses conditions that do not say whose tokens they mean.
pub(crate) fn check_breadth(issuer_url: &str, conditions: &[Condition]) -> Result<(), String> {
    let Some(public) = PUBLIC.iter().find(|public| public.url == issuer_url) else {
        let narrows = |Condition { claim, pattern }: &Condition| {
            let is_shared = OF_THE_TOKEN.contains(&claim.as_str()) || SHARED.contains(&claim.as_str());
            let has_whole_domain = pattern.rsplit('*').next().is_some_and(|end| end.contains('@'));
            let lacks_owner =
                OWNED.contains(&claim.as_str()) && !has_whole_owner(pattern) && !has_whole_domain;
            !is_shared && !lacks_owner && pattern.chars().any(char::is_alphanumeric)
        };
        return conditions.iter().any(narrows).then_some(()).ok_or_else(|| {
            format!(
                "this rule would admit every account of {issuer_url}: add a claim that names a group, a person or a \
                 repository, such as --claim groups=shop or --claim 'email=*@example.com'"
            )
        });
    };
    let names_owner =
        |it: &Condition| public.owners.contains(&it.claim.as_str()) && has_whole_owner(&it.pattern);
    conditions.iter().any(names_owner).then_some(()).ok_or_else(|| {
        format!(
            "this rule would admit people outside your organisation, because any account gets tokens from \
             {issuer_url}: add --claim {}=…, or another of {}; a `*` may only follow a slash, as in acme/*",
            public.owners[0],
            public.owners[1..].join(", "),
        )
    })
}

impl Identity {
    /// The matching rules, or only the `asked` one. The error names the contact.
    pub(crate) fn rules(
        &self,
        directory: &Directory,
        asked: Option<&Name>,
    ) -> Result<BTreeMap<Name, Rule>, String> {
        let rules =
            directory.rules_of(&self.issuer_name).filter(|(name, _)| asked.is_none_or(|it| it == *name));
        let matching = rules.filter(|(_, rule)| self.claims.meet(&rule.conditions));
        let matching: BTreeMap<_, _> = matching.map(|(name, rule)| (name.clone(), rule.clone())).collect();
        if !matching.is_empty() {
            return Ok(matching);
        }
        let contact = match self.issuer.contact.as_str() {
            "" => "an administrator of this cluster",
            contact => contact,
        };
        Err(format!(
            "no rule{} of issuer {} admits {}: ask {contact} for one. {}These claims arrived: {}",
            asked.map(|name| format!(" named {name}")).unwrap_or_default(),
            self.issuer_name,
            self.claims.name(),
            self.warning.as_ref().map(|warning| format!("Note that {warning}. ")).unwrap_or_default(),
            self.claims.all_shown(),
        ))
    }
}

impl Claims {
    fn meet(&self, conditions: &[Condition]) -> bool {
        conditions.iter().all(|it| self.values(&it.claim).iter().any(|value| matches(&it.pattern, value)))
    }
}

fn matches(pattern: &str, value: &str) -> bool {
    let Some((start, rest)) = pattern.split_once('*') else { return pattern == value };
    let (middle, end) = rest.rsplit_once('*').unwrap_or(("", rest));
    let between = value.strip_prefix(start).and_then(|rest| rest.strip_suffix(end));
    let after = |text| middle.split('*').try_fold(text, |text: &str, part| Some(text.split_once(part)?.1));
    between.and_then(after).is_some()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::json;

    use super::*;

    fn conditions(text: &str) -> Vec<Condition> {
        let pairs = text.split_whitespace().map(|pair| pair.split_once('=').unwrap());
        pairs.map(|(claim, pattern)| Condition { claim: claim.into(), pattern: pattern.into() }).collect()
    }

    #[test]
    fn conditions_match_whole_values_lists_and_nested_claims() {
        let claims = json!({
            "email": "ada@example.com", "groups": ["shop", "blog"], "id": 7, "realm": { "roles": ["ops"] },
            "https://example.com/team": "web", "ref": "refs/heads/main",
        });
        let claims: Claims = serde_json::from_value(claims).unwrap();
        for met in [
            "groups=blog id=7",
            "email=*@example.com",
            "realm.roles=ops",
            "https://example.com/team=web",
            "ref=r*/h*/*n",
        ] {
            assert!(claims.meet(&conditions(met)), "{met}");
        }
        for unmet in [
            "groups=sho",
            "groups=shop id=8",
            "email=*@example.co",
            "realm=*",
            "missing=*",
            "ref=refs/heads/main*main",
        ] {
            assert!(!claims.meet(&conditions(unmet)), "{unmet}");
        }
    }

    #[test]
    fn unverified_email_neither_matches_nor_names() {
        let claims = json!({ "email": "boss@example.com", "email_verified": false, "name": "a\u{1b}[2J", "sub": "17" });
        let claims: Claims = serde_json::from_value(claims).unwrap();
        assert!(!claims.meet(&conditions("email=*@example.com")));
        assert_eq!(claims.name(), "17");
    }

    #[test]
    fn rule_must_name_an_owner() {
        let [github, gitlab, google] = PUBLIC.map(|public| public.url);
        let own = "https://id.example.com";
        for (issuer, text, is_narrow) in [
            (github, "repository=acme/configs", true),
            (github, "sub=repo:acme/* ref=refs/heads/main", true),
            (github, "ref=refs/heads/main environment=production", false),
            (github, "sub=repo:*:ref:refs/heads/main", false),
            (github, "repository=acme*", false),
            (github, "repository=*/configs", false),
            (github, "job_workflow_ref=acme/shared/.github/workflows/apply.yaml@refs/heads/main", false),
            (gitlab, "namespace_id=42", true),
            (gitlab, "ref_protected=true", false),
            (google, "hd=example.com", true),
            (google, "email=*@gmail.com", false),
            (own, "email=*@example.com", true),
            (own, "sub=repo:acme/*", true),
            (own, "sub=repo:* repository=*/configs branch=main email=*.com", false),
            (own, "", false),
            (own, "sub=* email=*@* aud=meridian ref=main", false),
        ] {
            assert_eq!(check_breadth(issuer, &conditions(text)).is_ok(), is_narrow, "{text} at {issuer}");
        }
    }
}
