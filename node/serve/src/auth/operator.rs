//! Operators and their permissions.

use std::fmt;
use std::sync::Arc;

use meridian_model::credential::{self, Narrowing, Role, Scope};
use meridian_model::{EnvironmentRef, KeyHash, KeyId, Name};

use super::Reason;

/// An authenticated operator. Cheap to clone.
#[derive(Clone, PartialEq, Eq)]
pub struct Operator {
    token: Arc<credential::Operator>,
    configured: bool,
}

/// The operator lacks a role or a scope.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{needed}: {who}")]
pub struct PermissionError {
    needed: String,
    who: String,
    reason: Reason,
}

impl PermissionError {
    /// [`Reason::Scope`] if the role would do elsewhere, else [`Reason::Role`].
    pub fn reason(&self) -> Reason {
        self.reason
    }
}

impl Operator {
    /// An operator of the replicated state.
    pub fn of_table(token: &credential::Operator) -> Self {
        Self { token: Arc::new(token.clone()), configured: false }
    }

    /// An operator of this node's configuration, who has all rights.
    pub fn of_configuration(token_sha256: [u8; 32]) -> Self {
        let token = credential::Operator {
            hash: KeyHash(token_sha256),
            name: format!("operator-{}", hex::encode(&token_sha256[..4])),
            prefix: String::new(),
            role: Role::Admin,
            projects: Vec::new(),
            narrowing: Narrowing::default(),
            created_at_ms: 0,
            expires_at_ms: None,
            first_token: None,
            keeps_end: false,
            is_extendable: false,
            signed_in: None,
        };
        Self { token: Arc::new(token), configured: true }
    }

    /// A console user without a token. No known token has this hash.
    pub fn anonymous() -> Self {
        let token = credential::Operator {
            name: "onlooker".to_owned(),
            role: Role::Reader,
            ..Self::of_configuration([0; 32]).token().clone()
        };
        Self { token: Arc::new(token), configured: true }
    }

    pub fn hash(&self) -> &KeyHash {
        &self.token.hash
    }

    pub fn id(&self) -> KeyId {
        self.token.hash.id()
    }

    pub fn token(&self) -> &credential::Operator {
        &self.token
    }

    /// Whether the token is in this node's configuration instead of the replicated state.
    pub fn configured(&self) -> bool {
        self.configured
    }

    /// Whether the operator may read the whole cluster, with all projects.
    pub fn reads_whole_cluster(&self) -> bool {
        self.may(Role::Reader, None)
    }

    /// Whether the operator has at least this role in all of the project, or in the whole cluster for `None`.
    pub fn may(&self, role: Role, project: Option<&Name>) -> bool {
        self.token.may(role, project)
    }

    /// As [`Operator::may`], with the reason.
    pub fn must(&self, role: Role, project: Option<&Name>) -> Result<(), PermissionError> {
        if self.may(role, project) {
            return Ok(());
        }
        Err(self.lacks(role, &of(project.cloned().map(Scope::Project).as_slice())))
    }

    pub fn must_in(&self, role: Role, at: &EnvironmentRef) -> Result<(), PermissionError> {
        if self.token.may_in(role, at) {
            Ok(())
        } else if self.token.narrowing.splits(&at.project) {
            Err(self.lacks(role, &format!(" of {at}")))
        } else {
            self.must(role, Some(&at.project))
        }
    }

    /// Checks the role in the token's own scope, which may be less than what the token reads.
    pub fn must_somewhere(&self, role: Role) -> Result<(), PermissionError> {
        // An edge copies whole projects, so the admin of an environment cannot be one.
        if let (Role::Edge, Some(at)) = (role, self.token.narrowing.environments.first()) {
            return self.must(role, Some(&at.project));
        }
        if self.token.role.includes(role) {
            return Ok(());
        }
        // The token's own scope says nothing about the scope that the request needs.
        Err(self.lacks(role, ""))
    }

    /// Refuses a policy-only token. `what` is the option or the command that overrides a policy, a check or a pin.
    pub fn must_override(&self, what: &str) -> Result<(), PermissionError> {
        if !self.is_policy_only() {
            return Ok(());
        }
        let needed = format!("{what} takes a publisher who may override policies, checks and pins");
        Err(PermissionError { needed, who: self.rights(), reason: Reason::Role })
    }

    pub fn is_policy_only(&self) -> bool {
        self.token.narrowing.is_policy_only
    }

    fn lacks(&self, role: Role, place: &str) -> PermissionError {
        PermissionError {
            needed: format!("this takes {}{place}", article(role)),
            who: self.rights(),
            reason: if self.token.role.includes(role) { Reason::Scope } else { Reason::Role },
        }
    }

    fn rights(&self) -> String {
        let role = if self.is_policy_only() { "a policy-only publisher" } else { article(self.token.role) };
        format!("{self} is {role}{}", of(&self.token.scopes()))
    }

    /// The validity of this token, which bounds that of the tokens it creates. `None` if it never expires.
    pub fn longest_ms(&self) -> Option<u64> {
        Some(self.token.expires_at_ms?.saturating_sub(self.token.created_at_ms))
    }
}

/// The actor in audit records. A configured operator's name contains its id already.
impl fmt::Display for Operator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.configured {
            f.write_str(&self.token.name)
        } else {
            f.write_str(&actor(&self.token.name, self.id()))
        }
    }
}

/// How audit records name the holder of a token.
pub fn actor(name: &str, id: KeyId) -> String {
    /// Audit records cut texts at 256 bytes, and a long name must not push out the id.
    const NAME_BYTES: usize = 200;
    format!("{} ({id})", &name[..name.floor_char_boundary(NAME_BYTES)])
}

impl fmt::Debug for Operator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

fn article(role: Role) -> &'static str {
    match role {
        Role::Reader => "a reader",
        Role::Publisher => "a publisher",
        Role::Admin => "an admin",
        Role::Edge => "an edge",
    }
}

/// Describes scopes, shortened because a token may have many.
fn of(scopes: &[Scope]) -> String {
    const SHOWN: usize = 3;
    let shown = scopes.iter().take(SHOWN).map(Scope::to_string).collect::<Vec<_>>().join(", ");
    let kind = match scopes {
        [] => return " of the whole cluster".to_owned(),
        _ if scopes.iter().any(|scope| matches!(scope, Scope::Environment(_))) => "",
        [_] => "project ",
        _ => "projects ",
    };
    match scopes.len().saturating_sub(SHOWN) {
        0 => format!(" of {kind}{shown}"),
        more => format!(" of {kind}{shown} and {more} more"),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn operator(role: Role, projects: &[&str]) -> Operator {
        Operator::of_table(&credential::Operator {
            hash: KeyHash([0x1f; 32]),
            name: "alice".to_owned(),
            prefix: String::new(),
            role,
            projects: projects.iter().map(|name| name.parse().unwrap()).collect(),
            narrowing: Narrowing::default(),
            created_at_ms: 1_000,
            expires_at_ms: None,
            first_token: None,
            keeps_end: false,
            is_extendable: false,
            signed_in: None,
        })
    }

    #[test]
    fn permission_error_names_needed_and_held_role() {
        use Role::{Admin, Publisher, Reader};
        let shop = Some(&"shop".parse().unwrap());
        assert_eq!(operator(Admin, &[]).must(Admin, None), Ok(()));
        assert_eq!(operator(Admin, &[]).must(Reader, shop), Ok(()));
        assert_eq!(operator(Publisher, &["shop"]).must(Publisher, shop), Ok(()));
        let check = |error: PermissionError, reason, needed: &str, held: &str| {
            let text = format!("this takes {needed}: alice (1f1f1f1f1f1f1f1f) is {held}");
            assert_eq!((error.reason(), error.to_string()), (reason, text));
        };
        let error = operator(Publisher, &["shop"]).must(Admin, shop).unwrap_err();
        check(error, Reason::Role, "an admin of project shop", "a publisher of project shop");
        let error = operator(Admin, &["blog", "wiki"]).must(Reader, shop).unwrap_err();
        check(error, Reason::Scope, "a reader of project shop", "an admin of projects blog, wiki");
        let error = operator(Admin, &["a", "b", "c", "d", "e"]).must(Admin, None).unwrap_err();
        check(
            error,
            Reason::Scope,
            "an admin of the whole cluster",
            "an admin of projects a, b, c and 2 more",
        );
    }

    #[test]
    fn operator_with_long_name_keeps_id_in_audit_text() {
        let named =
            credential::Operator { name: "🦀".repeat(64), ..operator(Role::Admin, &[]).token().clone() };
        let shown = Operator::of_table(&named).to_string();
        assert!(shown.len() <= 256 && shown.ends_with(" (1f1f1f1f1f1f1f1f)"), "{shown}");
    }

    #[test]
    fn configured_operator_is_admin_named_by_hash() {
        let configured = Operator::of_configuration([0xab; 32]);
        assert_eq!(configured.to_string(), "operator-abababab");
        assert!(configured.configured() && configured.may(Role::Admin, None));
        assert_eq!(configured.longest_ms(), None);
    }
}
