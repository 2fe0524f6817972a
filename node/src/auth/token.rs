//! Tokens: made here, kept by whoever is to show them, known to the nodes by their hash only.

use std::io;

use sha2::{Digest as _, Sha256};

/// A new token of an operator. Its start lets people and secret scanners tell what it is.
pub fn generate() -> io::Result<String> {
    secret("operator")
}

/// A new token with which nodes are let in.
pub fn generate_join() -> io::Result<String> {
    secret("join")
}

/// What `auth.operator_token_sha256` or `join.token_sha256` holds of it.
pub fn hash(token: &str) -> String {
    hex::encode(Sha256::digest(token))
}

/// 256 random bits.
fn secret(kind: &str) -> io::Result<String> {
    let mut secret = [0; 32];
    getrandom::fill(&mut secret).map_err(io::Error::other)?;
    Ok(format!("{kind}-{}", hex::encode(secret)))
}
