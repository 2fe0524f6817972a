//! Verifies the signature, issuer, audience and time of an identity token.

use std::sync::Arc;

use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::{Validation, dangerous, decode, get_current_timestamp};
use meridian_model::Name;
use meridian_model::issuer::Issuer;
use meridian_model::state::Directory;

use super::{Claims, Identity, IdentityError, Issuers, signatures};

/// The clocks of an issuer and a node may differ by this much.
const LEEWAY_S: u64 = 60;

/// OpenID Connect allows no longer subject, and the log stores it.
const MAX_SUBJECT_BYTES: usize = 255;

fn refused(why: impl Into<String>) -> IdentityError {
    IdentityError::Refused(why.into())
}

/// The claims of a token, which nothing has verified.
pub(super) fn unverified(token: &str) -> Result<Claims, IdentityError> {
    Ok(parse(token)?.claims)
}

fn parse(token: &str) -> Result<jsonwebtoken::TokenData<Claims>, IdentityError> {
    // `alg: none` ends here too, because the library has no such algorithm.
    dangerous::insecure_decode(token).map_err(|_| refused("it is not a signed JSON Web Token"))
}

impl Issuers {
    pub(super) async fn verify(&self, directory: &Directory, token: &str) -> Result<Identity, IdentityError> {
        let jsonwebtoken::TokenData { header, claims } = parse(token)?;
        if !signatures::is_known(header.alg) {
            return Err(refused(format!(
                "its algorithm is {:?}: use RS256, PS256, ES256 or EdDSA",
                header.alg
            )));
        }
        if header.crit.is_some() {
            return Err(refused("it has critical extensions"));
        }
        // Precedes the keys, so that a token cannot make the node call an address of its choice.
        let (issuer_name, issuer) = issuer_of(directory, &claims)?;
        let keys = self.keys(&issuer.url, header.kid.as_deref()).await?;

        let mut validation = Validation::new(header.alg);
        validation.set_required_spec_claims(&["iss", "aud", "sub", "exp"]);
        validation.set_issuer(&[&issuer.url]);
        validation.set_audience(&[&issuer.audience]);
        validation.validate_nbf = true;
        validation.leeway = LEEWAY_S;
        signatures::install();
        let is_other_key =
            |kind: &ErrorKind| matches!(kind, ErrorKind::InvalidSignature | ErrorKind::InvalidAlgorithm);
        let mut attempts = keys.iter().map(|key| decode::<Claims>(token, key, &validation));
        let decoded = attempts.find(|it| !it.as_ref().is_err_and(|error| is_other_key(error.kind())));
        let decoded = decoded.ok_or_else(|| refused("no key of the issuer has signed it"))?;
        let claims = decoded.map_err(|error| explain(error.kind()))?.claims;

        if claims.number("iat").is_some_and(|issued_s| issued_s > (get_current_timestamp() + LEEWAY_S) as f64)
        {
            return Err(explain(&ErrorKind::ImmatureSignature));
        }
        if issuer.people.is_some() && claims.text("azp").is_some_and(|client| client != issuer.audience) {
            return Err(refused("the issuer gave it to another client"));
        }
        let subject = claims.text("sub").filter(|it| (1..=MAX_SUBJECT_BYTES).contains(&it.len()));
        let subject = subject
            .ok_or_else(|| refused(format!("its subject must have 1 to {MAX_SUBJECT_BYTES} bytes")))?;
        Ok(Identity {
            issuer_name: issuer_name.clone(),
            issuer: issuer.clone(),
            subject: subject.to_owned(),
            claims,
            warning: None,
        })
    }
}

fn issuer_of<'a>(
    directory: &'a Directory,
    claims: &Claims,
) -> Result<(&'a Name, &'a Arc<Issuer>), IdentityError> {
    let mut at_address = directory.issuers().filter(|(_, it)| claims.text("iss") == Some(&it.url)).peekable();
    let Some((_, first)) = at_address.peek().copied() else {
        return Err(refused(format!(
            "the cluster does not trust its issuer {}: an administrator adds one with `meridian issuer set`",
            claims.shown("iss")
        )));
    };
    at_address.find(|(_, it)| claims.values("aud").contains(&it.audience)).ok_or_else(|| {
        refused(format!(
            "its audience is {}, and the cluster expects {:?}",
            claims.shown("aud"),
            first.audience
        ))
    })
}

fn explain(kind: &ErrorKind) -> IdentityError {
    match kind {
        ErrorKind::ExpiredSignature => refused("it has expired: get a new one"),
        ErrorKind::ImmatureSignature => {
            refused("it is not valid yet: check the clocks of the issuer and the leader")
        }
        ErrorKind::MissingRequiredClaim(claim) | ErrorKind::InvalidClaimFormat(claim) => {
            refused(format!("its claim {claim} is missing or malformed"))
        }
        _ => refused("it is malformed"),
    }
}
