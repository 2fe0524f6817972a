//! Warns of a rule that probably admits too many accounts, or none.
//!
//! It never refuses, because an issuer may give any claim any meaning.

use meridian_client::proto::admin_v2::ClaimCondition;

/// Many accounts share the values of these claims, or each account chooses its own.
#[rustfmt::skip]
const DESCRIPTIVE: &[&str] = &[
    "acr", "amr", "email_verified", "family_name", "given_name", "locale", "name", "nickname", "typ", "ver", "zoneinfo",
];

pub(super) fn of(conditions: &[ClaimCondition]) -> Vec<String> {
    let mut warnings: Vec<_> = conditions.iter().filter_map(of_pattern).collect();
    if conditions.iter().all(|it| DESCRIPTIVE.contains(&it.claim.as_str())) {
        warnings.push(
            "this rule may admit most accounts of the issuer, because none of its claims identifies an account: add one \
             such as --claim groups=shop or --claim 'email=*@example.com'"
                .to_owned(),
        );
    }
    warnings
}

fn of_pattern(ClaimCondition { claim, pattern, .. }: &ClaimCondition) -> Option<String> {
    // A name from a directory, such as `CN=shop,DC=example`, is one value with commas.
    if pattern.contains(',') && !pattern.contains('=') {
        Some(format!(
            "{claim} must be {pattern:?} as a whole, because a comma separates nothing here: make one rule for each value"
        ))
    } else if claim == "email" && pattern.starts_with('@') {
        Some(format!(
            "email must be {pattern:?} as a whole: write '*{pattern}' for all addresses of the domain"
        ))
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::super::condition;
    use super::*;

    #[test]
    fn likely_mistakes_get_one_warning_each() {
        for (claims, expected) in [
            ("locale=en", Some("most accounts")),
            ("name=*a* email_verified=true", Some("most accounts")),
            ("groups=shop,blog", Some("one rule for each value")),
            ("email=@example.com", Some("'*@example.com'")),
            ("groups=shop amr=mfa", None),
            ("groups=CN=shop,DC=example", None),
            ("email=*@example.com", None),
        ] {
            let warnings = of(&claims.split(' ').map(|text| condition(text).unwrap()).collect::<Vec<_>>());
            assert_eq!(warnings.len(), usize::from(expected.is_some()), "{claims}");
            assert!(expected.is_none_or(|part| warnings[0].contains(part)), "{warnings:?}");
        }
    }
}
