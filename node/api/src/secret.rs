//! Generates SDK keys and tokens.

use meridian_client::Secret;
use meridian_proto::SIGN_IN_PREFIX;
use meridian_proto::documents::Format;

/// 32 characters of 62 hold 190 random bits.
const CHARACTERS: usize = 32;

const ALPHABET: &[u8; 62] = b"0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";

/// Bytes from this value on are discarded to avoid modulo bias.
const UNBIASED: u8 = 248;

/// Selects the prefix, which helps people and secret scanners. SDK keys use `secret-`, because Statsig's SDKs
/// log their key and mask only the text after that prefix.
#[derive(Clone, Copy, Debug)]
pub enum Kind {
    SdkKey,
    PublicKey,
    /// A public key of a Statsig environment. Statsig's SDK for Android takes no other prefix.
    ClientKey,
    OperatorToken,
    /// An operator token whose hash is in the configuration of the nodes.
    ConfiguredToken,
    JoinToken,
    /// An operator token that a sign-in registers.
    SignIn,
}

impl Kind {
    /// The kind of a public key. Only Statsig's SDKs mind its prefix, so an environment without a release gets theirs.
    pub fn public(format: Option<Format>) -> Self {
        if format.is_none_or(Format::has_client_keys) { Self::ClientKey } else { Self::PublicKey }
    }
}

/// Generates a prefix and 32 random characters. Fails if the system has no source of randomness.
pub fn generate(kind: Kind) -> Result<Secret, getrandom::Error> {
    let start = match kind {
        Kind::SdkKey => "secret-",
        Kind::PublicKey => "public-",
        Kind::ClientKey => "client-",
        Kind::OperatorToken => "op-",
        Kind::ConfiguredToken => "operator-",
        Kind::JoinToken => "join-",
        Kind::SignIn => SIGN_IN_PREFIX,
    };
    let mut secret = String::from(start);
    let mut random = [0; 2 * CHARACTERS];
    while secret.len() < start.len() + CHARACTERS {
        getrandom::fill(&mut random)?;
        let letters =
            random.iter().filter(|byte| **byte < UNBIASED).map(|byte| ALPHABET[usize::from(*byte) % 62]);
        let missing = start.len() + CHARACTERS - secret.len();
        secret.extend(letters.take(missing).map(char::from));
    }
    Ok(secret.into())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn secrets_have_their_shape_and_differ() {
        let secrets: Vec<_> = (0..100).map(|_| generate(Kind::SdkKey).unwrap()).collect();
        for secret in &secrets {
            let random = secret.expose().strip_prefix("secret-").unwrap();
            assert_eq!(random.len(), CHARACTERS);
            assert!(random.bytes().all(|b| b.is_ascii_alphanumeric()), "{random}");
        }
        let distinct: std::collections::HashSet<_> = secrets.iter().map(Secret::expose).collect();
        assert_eq!(distinct.len(), secrets.len());
        let token = generate(Kind::OperatorToken).unwrap();
        assert!(token.expose().starts_with("op-") && token.expose().len() == 3 + CHARACTERS);
        let letters: std::collections::HashSet<_> =
            secrets.iter().flat_map(|s| s.expose()["secret-".len()..].bytes()).collect();
        assert_eq!(letters.len(), ALPHABET.len(), "all letters occur in 3,200");
    }
}
