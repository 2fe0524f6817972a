//! Authenticates operator tokens and SDK keys.
//!
//! The node holds and compares only SHA-256 hashes, so the timing of a lookup does not reveal a secret. A new
//! credential may not have reached this node yet: check [`meridian_replication::Handle::readiness`] before
//! denying it.
//!
//! A token in the node's configuration has all rights on that node, so that the machine's owner cannot be
//! locked out. Other tokens have a role in some projects or in the whole cluster ([`Operator`]).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use axum::http::HeaderMap;
use axum::http::header::AUTHORIZATION;
use meridian_model::credential::Role;
use meridian_model::fleet::TokenPrefix;
use meridian_model::state::Directory;
use meridian_model::{EnvironmentRef, KeyHash, KeyKind, SdkKey};
use meridian_replication::Catalog;

use crate::claimant::Claimant;
use crate::observability::slo::ProbeKeys;
use crate::{listener, now_ms};

pub mod denials;
mod last_use;
mod operator;
pub mod origin;

pub use denials::{Denials, Reason};
pub(crate) use last_use::LastUse;
pub use operator::actor;
pub use operator::{Operator, PermissionError};
pub use origin::{Addresses, origin};

/// Knows every credential that this node accepts.
#[derive(Debug)]
pub struct Auth {
    configured: Vec<Operator>,
    anonymous: Option<Operator>,
    catalog: Arc<Catalog>,
    probe_keys: ProbeKeys,
    denials: Denials,
    last_use: LastUse,
    /// An agent knows only some keys, so it cannot tell whether the cluster knows another.
    is_agent: bool,
    /// The cluster has refused the agent's own key, so the agent no longer hears which public keys are revoked.
    is_refused_upstream: AtomicBool,
    hides_names: bool,
}

/// A valid credential.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Credential {
    Operator(Operator),
    /// An SDK key, and the one environment that it reads.
    Key(KeyHash, EnvironmentRef),
}

/// The credential of an authorized reader, for later checks by [`Holder::still_reads`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Holder {
    Key(KeyHash),
    /// Only [`Auth::evaluator`] gives it, so that no other route can hand a document to a public key.
    PublicKey(KeyHash),
    /// A token of the replicated state.
    Operator(KeyHash),
    /// A token of this node's configuration.
    Configured(KeyHash),
}

/// Why a credential does not read an environment.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DeniedError {
    #[error("this credential is not known: it was never created, it expired, or it was revoked")]
    Unknown,
    #[error("this credential has expired")]
    Expired,
    #[error("this sdk key reads another environment than the one asked for")]
    OtherEnvironment,
    #[error(
        "this agent serves only the sdk key with which it was started, its partner in a rotation, and public keys with the same targets"
    )]
    NotTheAgentsKey,
    #[error("this is a public key, which can only have flags evaluated")]
    OnlyEvaluates,
    #[error(
        "the cluster refuses this agent's own key, so the agent cannot tell whether a public key is still valid"
    )]
    AgentRefused,
    #[error(transparent)]
    Permission(#[from] PermissionError),
}

impl DeniedError {
    /// Whether a node that lags would deny a valid credential so. It then catches up first, because clients take a denial as final.
    pub(crate) fn may_be_new(&self) -> bool {
        matches!(self, Self::Unknown | Self::Expired | Self::NotTheAgentsKey)
    }

    pub fn reason(&self) -> Reason {
        match self {
            Self::Unknown | Self::Expired => Reason::Unknown,
            Self::OtherEnvironment | Self::NotTheAgentsKey | Self::OnlyEvaluates | Self::AgentRefused => {
                Reason::Scope
            }
            Self::Permission(lack) => lack.reason(),
        }
    }
}

impl Auth {
    /// Takes the hashes of the configured tokens. Other credentials are looked up in the current catalog.
    pub fn new(
        operator_token_sha256: impl IntoIterator<Item = [u8; 32]>,
        catalog: Arc<Catalog>,
        denials: Denials,
    ) -> Self {
        let configured: Vec<_> = operator_token_sha256.into_iter().map(Operator::of_configuration).collect();
        let last_use = LastUse::new(configured.iter().map(Operator::id).collect());
        Self {
            configured,
            anonymous: None,
            catalog,
            probe_keys: ProbeKeys::default(),
            denials,
            last_use,
            is_agent: false,
            is_refused_upstream: AtomicBool::new(false),
            hides_names: false,
        }
    }

    /// Lets anonymous users of the console read the whole cluster without a token.
    pub fn with_anonymous_console(self) -> Self {
        Self { anonymous: Some(Operator::anonymous()), ..self }
    }

    pub fn hiding_names(self, hides_names: bool) -> Self {
        Self { hides_names, ..self }
    }

    /// Whether the configuration keeps the names of projects and upstreams from clients without a token.
    pub(crate) fn hides_names(&self) -> bool {
        self.hides_names
    }

    pub fn of_agent(self) -> Self {
        Self { is_agent: true, ..self }
    }

    pub fn is_agent(&self) -> bool {
        self.is_agent
    }

    pub fn is_refused_upstream(&self) -> bool {
        self.is_refused_upstream.load(Relaxed)
    }

    pub fn set_refused_upstream(&self, is_refused: bool) {
        self.is_refused_upstream.store(is_refused, Relaxed);
    }

    /// Looks up a key or token that a client presents, and records its use. `None` for a public key.
    pub fn authenticate(&self, credential: &str) -> Option<Credential> {
        let hash = KeyHash::of(credential);
        let view = self.catalog.view();
        let known = match self.operator_in(&view.directory, &hash) {
            Some(operator) => Credential::Operator(operator),
            None => Credential::Key(hash, environment_of(&view.directory, &hash)?),
        };
        self.record_use(match &known {
            Credential::Operator(_) => Claimant::Token(hash.id()),
            Credential::Key(_, environment) => Claimant::Server(environment, hash.id()),
        });
        Some(known)
    }

    /// Looks up an SDK key of any kind, and records its use. Only for routes that give out no rules.
    pub(crate) fn evaluator(&self, secret: &str) -> Option<(Holder, EnvironmentRef)> {
        let view = self.catalog.view();
        let key = view.directory.key(&KeyHash::of(secret))?;
        if key.kind == KeyKind::Public && self.is_refused_upstream() {
            return None;
        }
        let holder = Holder::of(key);
        self.record_use(holder.claimant(&key.environment));
        Some((holder, key.environment.clone()))
    }

    /// Also gives the client's connection a slot.
    fn record_use(&self, claimant: Claimant<'_>) {
        self.last_use.record(claimant.id(), now_ms());
        listener::show(claimant);
    }

    /// Why a credential is not valid. Edges do not keep expired tokens, and call them unknown.
    pub(crate) fn denial(&self, credential: &str) -> DeniedError {
        let hash = KeyHash::of(credential);
        let directory = &self.catalog.view().directory;
        if directory.has_expired(&hash) {
            DeniedError::Expired
        } else if directory.key(&hash).is_some_and(|key| key.kind == KeyKind::Public) {
            if self.is_refused_upstream() { DeniedError::AgentRefused } else { DeniedError::OnlyEvaluates }
        } else if self.is_agent {
            DeniedError::NotTheAgentsKey
        } else {
            DeniedError::Unknown
        }
    }

    /// Looks up an operator token that a client presents, and records its use.
    pub fn identify(&self, token: &str) -> Option<Operator> {
        self.operator(&KeyHash::of(token)).inspect(|operator| self.record_use(Claimant::Token(operator.id())))
    }

    /// The operator whose token has this hash.
    pub fn operator(&self, hash: &KeyHash) -> Option<Operator> {
        self.operator_in(&self.catalog.view().directory, hash)
    }

    fn operator_in(&self, directory: &Directory, hash: &KeyHash) -> Option<Operator> {
        configured(&self.configured, hash)
            .filter(|operator| !is_retired(directory, operator.hash()))
            .or_else(|| directory.operator(hash).map(Operator::of_table))
            .or_else(|| self.anonymous.clone().filter(|anonymous| anonymous.hash() == hash))
    }

    /// Whether this was a first token, and has left the files of all voters.
    pub(crate) fn is_retired(&self, token: &str) -> bool {
        is_retired(&self.catalog.view().directory, &KeyHash::of(token))
    }

    /// The identity of a console user without a token, if the configuration allows one.
    pub fn anonymous(&self) -> Option<&Operator> {
        self.anonymous.as_ref()
    }

    pub fn sdk_key(&self, hash: &KeyHash) -> Option<EnvironmentRef> {
        environment_of(&self.catalog.view().directory, hash)
    }

    /// Authenticates a credential, and checks that it may read this environment.
    pub fn may_read(&self, credential: &str, at: &EnvironmentRef) -> Result<Holder, DeniedError> {
        match self.authenticate(credential).ok_or_else(|| self.denial(credential))? {
            Credential::Operator(operator) => Ok(operator.reads(at)?),
            Credential::Key(hash, own) if own == *at => Ok(Holder::Key(hash)),
            Credential::Key(..) => Err(DeniedError::OtherEnvironment),
        }
    }

    /// Whether there is any token that would be accepted.
    pub fn has_operators(&self) -> bool {
        !self.configured.is_empty() || self.catalog.view().directory.operators().next().is_some()
    }

    /// The operators of this node's configuration.
    pub fn configured(&self) -> &[Operator] {
        &self.configured
    }

    pub fn probe_keys(&self) -> &ProbeKeys {
        &self.probe_keys
    }

    pub fn denials(&self) -> &Denials {
        &self.denials
    }

    pub fn last_use(&self) -> &LastUse {
        &self.last_use
    }
}

impl Operator {
    pub fn holder(&self) -> Holder {
        if self.configured() { Holder::Configured(*self.hash()) } else { Holder::Operator(*self.hash()) }
    }

    pub fn reads(&self, at: &EnvironmentRef) -> Result<Holder, PermissionError> {
        self.must_in(Role::Reader, at)?;
        Ok(self.holder())
    }
}

impl Holder {
    pub fn of(key: &SdkKey) -> Self {
        if key.kind == KeyKind::Public { Self::PublicKey(key.hash) } else { Self::Key(key.hash) }
    }

    pub fn hash(&self) -> &KeyHash {
        match self {
            Self::Key(hash) | Self::PublicKey(hash) | Self::Operator(hash) | Self::Configured(hash) => hash,
        }
    }

    pub(crate) fn claimant<'a>(&self, at: &'a EnvironmentRef) -> Claimant<'a> {
        match self {
            Self::Key(hash) => Claimant::Server(at, hash.id()),
            Self::PublicKey(hash) => Claimant::ClientSide(at, hash.id()),
            Self::Operator(hash) | Self::Configured(hash) => Claimant::Token(hash.id()),
        }
    }

    /// Checks that the credential is still valid for this environment. Returns the key, or `None` for a token.
    pub fn still_reads<'d>(
        &self,
        at: &EnvironmentRef,
        directory: &'d Directory,
    ) -> Result<Option<&'d SdkKey>, DeniedError> {
        let valid = match self {
            // An operator can revoke a secret, and import it again as a public key.
            Self::Key(hash) | Self::PublicKey(hash) => {
                directory.key(hash).filter(|key| key.environment == *at && Self::of(key) == *self).map(Some)
            }
            Self::Operator(hash) => {
                directory.operator(hash).filter(|operator| operator.may_in(Role::Reader, at)).map(|_| None)
            }
            Self::Configured(hash) => (!is_retired(directory, hash)).then_some(None),
        };
        valid.ok_or(DeniedError::Unknown)
    }
}

/// The environment of an SDK key that is not public.
fn environment_of(directory: &Directory, hash: &KeyHash) -> Option<EnvironmentRef> {
    Some(directory.key(hash).filter(|key| key.kind != KeyKind::Public)?.environment.clone())
}

fn is_retired(directory: &Directory, first_token: &KeyHash) -> bool {
    directory.fleet().first_tokens().is_retired(TokenPrefix::of(first_token))
}

/// Compares with all configured tokens in constant time.
fn configured(operators: &[Operator], shown: &KeyHash) -> Option<Operator> {
    let is_shown = |known: &Operator| {
        let difference =
            known.hash().0.iter().zip(&shown.0).fold(0, |difference, (a, b)| difference | (a ^ b));
        std::hint::black_box(difference) == 0
    };
    operators.iter().fold(None, |found, known| if is_shown(known) { Some(known) } else { found }).cloned()
}

/// The credential in `authorization: Bearer …`.
pub fn bearer(headers: &HeaderMap) -> Option<&str> {
    let (scheme, credential) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    let credential = credential.trim();
    (scheme.eq_ignore_ascii_case("bearer") && !credential.is_empty()).then_some(credential)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use meridian_model::credential::Role;

    use super::*;
    use crate::grpc::testing::Shop;

    const SECRET: &str = "secret-abcdefghijklmnop";
    const TOKEN: &str = "operator-abcdefghijklmnop";

    #[test]
    fn holder_reads_until_credential_is_revoked() {
        let mut shop = Shop::default();
        shop.project("shop");
        shop.environment("shop", "live");
        shop.key("shop", "live", SECRET);
        shop.operator(TOKEN, Role::Reader, &["shop"]);
        let known = shop.directory();
        shop.revoke(SECRET);
        shop.revoke_operator(TOKEN);
        let revoked = shop.directory();

        let [live, test, blog] = [("shop", "live"), ("shop", "test"), ("blog", "live")]
            .map(|(project, environment)| EnvironmentRef::parse(project, environment).unwrap());
        let (key, operator) = (Holder::Key(KeyHash::of(SECRET)), Holder::Operator(KeyHash::of(TOKEN)));
        let configured = Holder::Configured(KeyHash::of("configured"));
        for (holder, at, before, after) in [
            (key, &live, true, false),
            (key, &test, false, false),
            (operator, &live, true, false),
            (operator, &test, true, false),
            (operator, &blog, false, false),
            (configured, &blog, true, true),
        ] {
            let reads = (holder.still_reads(at, &known).is_ok(), holder.still_reads(at, &revoked).is_ok());
            assert_eq!(reads, (before, after), "{holder:?} {at}");
        }
    }

    #[test]
    fn bearer_parses_authorization_header() {
        for (header, expected) in [
            ("Bearer abc", Some("abc")),
            ("bearer  abc ", Some("abc")),
            ("Bearer ", None),
            ("Bearer", None),
            ("Basic abc", None),
            ("abc", None),
            ("", None),
        ] {
            let headers = HeaderMap::from_iter([(AUTHORIZATION, header.parse().unwrap())]);
            assert_eq!(bearer(&headers), expected, "{header:?}");
        }
        assert_eq!(bearer(&HeaderMap::new()), None);
    }

    #[test]
    fn configured_operator_is_found_by_token_hash() {
        let operators = ["first", "second"].map(|token| Operator::of_configuration(KeyHash::of(token).0));
        for (token, expected) in
            [("first", Some(0)), ("second", Some(1)), ("third", None), ("", None), ("First", None)]
        {
            let known = configured(&operators, &KeyHash::of(token));
            assert_eq!(known, expected.map(|place: usize| operators[place].clone()), "{token:?}");
        }
        assert_eq!(configured(&[], &KeyHash::of("first")), None);
    }
}
