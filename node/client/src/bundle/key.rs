//! Ed25519 keys that sign and verify bundles.

use std::fmt;
use std::str::FromStr;

use aws_lc_rs::signature::{ED25519, Ed25519KeyPair, KeyPair as _, UnparsedPublicKey};
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::pki_types::pem::PemObject as _;

const ALGORITHM: &str = "ed25519:";

const KEY_BYTES: usize = 32;

/// A key cannot be parsed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    /// The public key is malformed.
    #[error(
        "is not a public key for bundles: write ed25519: and 64 hex digits, as `meridian bundle key` shows it"
    )]
    Public,
    /// The private key is malformed. The message never quotes the input.
    #[error("holds no private key of Ed25519 in PEM (PKCS #8): make one with `meridian bundle key`")]
    Private,
}

/// Verifies bundles. As text it is `ed25519:` and 64 hex digits.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct PublicKey([u8; KEY_BYTES]);

impl PublicKey {
    pub(super) fn has_signed(&self, message: &[u8], signature: &[u8]) -> bool {
        UnparsedPublicKey::new(&ED25519, self.0).verify(message, signature).is_ok()
    }
}

impl fmt::Display for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{ALGORITHM}{}", hex::encode(self.0))
    }
}

impl fmt::Debug for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

impl FromStr for PublicKey {
    type Err = KeyError;

    fn from_str(text: &str) -> Result<Self, KeyError> {
        let digits = text.trim().strip_prefix(ALGORITHM).ok_or(KeyError::Public)?;
        let mut key = [0; KEY_BYTES];
        hex::decode_to_slice(digits, &mut key).map_err(|_| KeyError::Public)?;
        Ok(Self(key))
    }
}

/// Signs bundles. `Debug` shows its public key.
pub struct Signer(Ed25519KeyPair);

impl Signer {
    /// A private key in PEM, as `meridian bundle key` and `openssl genpkey -algorithm ed25519` write it.
    pub fn from_pem(pem: &[u8]) -> Result<Self, KeyError> {
        let key = PrivatePkcs8KeyDer::from_pem_slice(pem).map_err(|_| KeyError::Private)?;
        let pair = Ed25519KeyPair::from_pkcs8_maybe_unchecked(key.secret_pkcs8_der());
        Ok(Self(pair.map_err(|_| KeyError::Private)?))
    }

    /// The key that verifies its signatures.
    pub fn public_key(&self) -> PublicKey {
        let key = self.0.public_key().as_ref().try_into();
        PublicKey(key.expect("public keys of Ed25519 have 32 bytes"))
    }

    pub(super) fn sign(&self, message: &[u8]) -> [u8; 64] {
        self.0.sign(message).as_ref().try_into().expect("signatures of Ed25519 have 64 bytes")
    }
}

impl fmt::Debug for Signer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Signer").field(&self.public_key()).finish()
    }
}

#[cfg(test)]
pub(super) mod testing {
    #![allow(clippy::unwrap_used)]
    use super::*;

    pub(crate) fn signer(seed: u8) -> Signer {
        Signer(Ed25519KeyPair::from_seed_unchecked(&[seed; KEY_BYTES]).unwrap())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::testing::signer;
    use super::*;

    /// `openssl genpkey -algorithm ed25519`, and its public key by `openssl pkey -pubout`.
    const PEM: &str = "-----BEGIN PRIVATE KEY-----\nMC4CAQAwBQYDK2VwBCIEIP3KBTpUmCOhvg7GXJAn1kXYopi37ZqY4oqIvOClpVSD\n-----END PRIVATE KEY-----\n";
    const PUBLIC: &str = "ed25519:b440866e03e4e72f56211b9aa90cfa1a671af422954d43db3717ae87e6747be4";

    #[test]
    fn signer_accepts_openssl_key() {
        let signer = Signer::from_pem(PEM.as_bytes()).unwrap();
        assert_eq!(signer.public_key().to_string(), PUBLIC);
        let signature = signer.sign(b"message");
        assert!(signer.public_key().has_signed(b"message", &signature));
        assert!(!signer.public_key().has_signed(b"massage", &signature));
    }

    #[test]
    fn key_malformed_is_refused() {
        let key = signer(1).public_key();
        assert_eq!(format!(" {key}\n").parse(), Ok(key));
        for text in ["", "ed25519:", "ed25519:00", &key.to_string()[8..], &format!("{key}00"), "rsa:00"] {
            assert_eq!(text.parse::<PublicKey>(), Err(KeyError::Public), "{text:?}");
        }
        let cut = PEM.replace("MC4CAQ", "MC4");
        for pem in ["", "no key", &cut, "-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n"] {
            assert_eq!(Signer::from_pem(pem.as_bytes()).unwrap_err(), KeyError::Private, "{pem:?}");
        }
    }
}
