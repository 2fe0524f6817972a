//! `meridian token`: generates an operator token. Nodes store only its hash.

use anyhow::Context as _;
use meridian_api::secret::{self, Kind};
use sha2::{Digest as _, Sha256};

pub fn run(as_json: bool) -> anyhow::Result<String> {
    let token = generate(Kind::ConfiguredToken)?;
    let hash = hash(&token);
    if as_json {
        return Ok(serde_json::json!({ "token": token, "sha256": hash }).to_string());
    }
    Ok(format!(
        "token   {token}\nsha256  {hash}\n\nPut the hash into auth.operator_token_sha256 of every node, and \
         keep the token: it is stored nowhere."
    ))
}

pub(super) fn generate(kind: Kind) -> anyhow::Result<String> {
    Ok(secret::generate(kind).context("cannot generate a token")?.expose().to_owned())
}

/// The value for `auth.operator_token_sha256` or `join.token_sha256`.
pub(super) fn hash(token: &str) -> String {
    hex::encode(Sha256::digest(token))
}
