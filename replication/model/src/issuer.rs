//! The issuers whose identity tokens the cluster trusts, and the rules that give those tokens a role.
//!
//! The leader verifies a token and matches its claims. The log only checks that the issuer and the rules are
//! still those that the leader saw, so no decision of the log depends on a provider.

use std::collections::BTreeMap;
use std::fmt;

use sha2::{Digest as _, Sha256};

use crate::credential::{Grant, Role};
use crate::ids::{KeyHash, Name};

/// The proposer validates its fields.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Issuer {
    /// The claim `iss`.
    pub url: String,
    /// The claim `aud`. For people it is the client's id.
    pub audience: String,
    /// `None` for an issuer of pipelines.
    pub people: Option<People>,
    pub valid_for_ms: u64,
    /// The team that a person without a rule should ask. May be empty.
    pub contact: String,
}

/// How people sign in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct People {
    /// What a sign-in asks for besides `openid`.
    pub scopes: Vec<String>,
    /// The addresses above `console/`, each with a final slash. A browser returns to no other.
    pub consoles: Vec<String>,
}

/// Gives a role to the identity tokens that meet all conditions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rule {
    pub conditions: Vec<Condition>,
    pub grant: Grant,
}

impl Rule {
    fn rank(&self) -> u8 {
        let narrowing = &self.grant.narrowing;
        match self.grant.role {
            Role::Edge | Role::Reader => 0,
            // Each combination has a rank of its own, so that no right spreads to the scopes of another rule.
            Role::Publisher => 1 + 2 * narrowing.approvals as u8 + u8::from(!narrowing.is_policy_only),
            Role::Admin => u8::MAX,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Condition {
    pub claim: String,
    /// `*` stands for any text.
    pub pattern: String,
}

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.claim, self.pattern)
    }
}

/// A verified identity token, and the operator token that it gets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SignIn {
    pub hash: KeyHash,
    pub prefix: String,
    /// Validated by [`crate::credential::parse_operator_name`].
    pub name: String,
    /// The claim `sub`.
    pub subject: String,
    pub issuer_name: Name,
    pub issuer: Issuer,
    /// Those of the highest rank give the token its role. Lower ones let it read in their scopes.
    pub rules: BTreeMap<Name, Rule>,
}

impl SignIn {
    /// Earlier builds would give the role of one rule in the scopes of all.
    pub const LOWER_RULES_STATE_VERSION: u32 = 5;

    /// The role of the token and its scopes. `None` without a rule.
    pub fn grant(&self) -> Option<Grant> {
        let top_rank = self.top_rank();
        let highest = self.rules.values().filter(|rule| rule.rank() == top_rank);
        Grant::join(&highest.map(|rule| &rule.grant).collect::<Vec<_>>())
    }

    /// A reader's grant in the scopes of all rules. `None` if the lower rules add no scope.
    pub fn reading(&self) -> Option<Grant> {
        let mut reading = Grant::join(&self.rules.values().map(|rule| &rule.grant).collect::<Vec<_>>())?;
        reading.role = Role::Reader;
        reading.narrowing.is_policy_only = false;
        reading.narrowing.approvals = Default::default();
        (reading.scopes() != self.grant()?.scopes()).then_some(reading)
    }

    pub(crate) fn has_lower_rules(&self) -> bool {
        let top_rank = self.top_rank();
        self.rules.values().any(|rule| rule.rank() < top_rank)
    }

    pub fn drop_lower_rules(&mut self) {
        let top_rank = self.top_rank();
        self.rules.retain(|_, rule| rule.rank() == top_rank);
    }

    fn top_rank(&self) -> u8 {
        self.rules.values().map(Rule::rank).max().unwrap_or_default()
    }
}

/// Where a token from a sign-in comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SignedIn {
    pub issuer: Name,
    pub principal: Principal,
    /// The token ends when one of them changes.
    pub rules: Vec<Name>,
    /// See [`SignIn::reading`].
    pub reading: Option<Grant>,
}

/// A person or a pipeline across its sign-ins: a digest of the issuer's address and the subject.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Principal(pub [u8; 16]);

impl Principal {
    /// The id of a token has only hex digits, so it never begins like this.
    const PREFIX: &str = "sign-in:";

    pub fn of(issuer_url: &str, subject: &str) -> Self {
        // An address has no zero byte.
        let digest =
            Sha256::new().chain_update(issuer_url).chain_update([0]).chain_update(subject).finalize();
        Self(std::array::from_fn(|index| digest[index]))
    }

    /// Whether [`Operator::principal`](crate::Operator::principal) gave this text for a token from a sign-in.
    pub fn is_meant_by(principal: &str) -> bool {
        principal.starts_with(Self::PREFIX)
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", Self::PREFIX, hex::encode(self.0))
    }
}
