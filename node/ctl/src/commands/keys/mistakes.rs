//! Warns of an imported secret that looks like a mistake. No warning quotes the secret.

use std::path::Path;

use meridian_client::Secret;
use meridian_client::proto::admin::SdkKey;

use crate::output::Output;

/// It does not refuse, because a secret may be any text.
pub(crate) fn warn(secret: &Secret, key: &SdkKey, output: Output) {
    if let Some(mistake) = mistake(secret.expose()) {
        output.warn(&format!(
            "the secret {mistake}, and the key is that very text. If that is wrong, run `meridian key revoke {}`, put only \
             the secret into a file, and import that with `--import - < FILE`",
            key.id
        ));
    }
}

/// Base64 has `/` and a final `=`, but no dot.
fn mistake(secret: &str) -> Option<&'static str> {
    let is_quoted = secret.starts_with(['"', '\'', '`']) || secret.ends_with(['"', '\'', '`']);
    let is_assignment = secret.trim_end_matches('=').contains('=');
    let has_extension =
        secret.rsplit_once('.').is_some_and(|(_, end)| ["key", "txt", "token", "secret"].contains(&end));
    let is_path = has_extension
        || secret.starts_with(['/', '~', '@'])
        || secret.contains(['/', '\\']) && secret.contains('.')
        || Path::new(secret).exists();
    if is_assignment {
        Some("looks like NAME=VALUE")
    } else if is_quoted {
        Some("has quotes")
    } else {
        is_path.then_some("looks like the path of a file")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mistakes_are_told_from_secrets() {
        for secret in ["secret-A1b2C3d4E5f6", "*:production.0123456789abcdef", "ab/cd+ef0123456789AB=="] {
            assert_eq!(mistake(secret), None, "{secret}");
        }
        for (secret, told) in [
            ("tokens/web-production.pem", "path"),
            ("web-production.key", "path"),
            ("/run/secrets/unleash", "path"),
            ("\"secret-A1b2C3d4E5f6\"", "quotes"),
            ("UNLEASH_TOKEN='*:production.0123456789abcdef'", "NAME="),
        ] {
            assert!(mistake(secret).is_some_and(|mistake| mistake.contains(told)), "{secret}");
        }
    }
}
