//! Decides issuers, their rules, and sign-ins.
//!
//! A token from a sign-in never outlives the issuer or the rules from which it has its rights.

use std::collections::BTreeSet;
use std::sync::Arc;

use rpds::{RedBlackTreeMapSync, RedBlackTreeSetSync};

use super::{Changes, Directory, State, within};
use crate::bounds;
use crate::credential::{Grant, Operator};
use crate::ids::{KeyHash, KeyId, Name};
use crate::issuer::{Issuer, Principal, Rule, SignIn, SignedIn};
use crate::outcome::{Outcome, Refusal};
use crate::row::RowKey;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Issuers {
    pub(crate) by_name: RedBlackTreeMapSync<Name, Arc<Issuer>>,
    /// By issuer and name.
    pub(crate) rules: RedBlackTreeMapSync<(Name, Name), Rule>,
    /// Derived from the operators, not stored.
    tokens: RedBlackTreeSetSync<Token>,
}

/// Sorts the tokens of a principal by their age.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Token {
    principal: Principal,
    created_at_ms: u64,
    hash: KeyHash,
}

impl Token {
    fn of(operator: &Operator) -> Option<Self> {
        let principal = operator.signed_in.as_ref()?.principal;
        Some(Self { principal, created_at_ms: operator.created_at_ms, hash: operator.hash })
    }
}

impl Directory {
    /// All issuers, by name.
    pub fn issuers(&self) -> impl Iterator<Item = (&Name, &Arc<Issuer>)> {
        self.issuers.by_name.iter()
    }

    pub fn issuer(&self, name: &Name) -> Option<&Arc<Issuer>> {
        self.issuers.by_name.get(name)
    }

    pub fn find_issuer(&self, name: &Name) -> Result<&Arc<Issuer>, Refusal> {
        self.issuer(name).ok_or_else(|| Refusal::UnknownIssuer(format!("issuer {name}")))
    }

    /// The rules of all issuers, by issuer and name.
    pub fn issuer_rules(&self) -> impl Iterator<Item = (&(Name, Name), &Rule)> {
        self.issuers.rules.iter()
    }

    /// The rules of one issuer, by name.
    pub fn rules_of<'a>(&'a self, issuer: &'a Name) -> impl Iterator<Item = (&'a Name, &'a Rule)> {
        let from_there = self.issuers.rules.range((issuer.clone(), Name::first())..);
        from_there.take_while(move |((of, _), _)| of == issuer).map(|((_, name), rule)| (name, rule))
    }

    pub(crate) fn issuer_rule(&self, issuer: &Name, name: &Name) -> Option<&Rule> {
        self.issuers.rules.get(&(issuer.clone(), name.clone()))
    }

    /// The valid tokens from sign-ins.
    pub fn sign_in_count(&self) -> usize {
        self.issuers.tokens.size()
    }

    pub(crate) fn issuer_keys(&self) -> impl Iterator<Item = RowKey> {
        let rules = self.issuers.rules.keys().cloned().map(|(issuer, name)| RowKey::IssuerRule(issuer, name));
        self.issuers.by_name.keys().cloned().map(RowKey::Issuer).chain(rules)
    }

    pub(crate) fn insert_operator(&mut self, operator: Operator) {
        self.remove_operator(&operator.hash);
        if let Some(token) = Token::of(&operator) {
            self.issuers.tokens.insert_mut(token);
        }
        self.operators.insert_mut(operator.hash, Arc::new(operator));
    }

    pub(crate) fn remove_operator(&mut self, hash: &KeyHash) {
        if let Some(token) = self.operator(hash).and_then(Token::of) {
            self.issuers.tokens.remove_mut(&token);
        }
        self.operators.remove_mut(hash);
    }

    /// Whether the issuer and the rules are as the leader saw them.
    pub(super) fn still_admits(&self, sign_in: &SignIn) -> bool {
        let SignIn { issuer_name, issuer, rules, .. } = sign_in;
        self.issuer(issuer_name).is_some_and(|stored| **stored == *issuer)
            && rules.iter().all(|(name, rule)| self.issuer_rule(issuer_name, name) == Some(rule))
    }

    /// Oldest first.
    fn tokens_of(&self, principal: Principal) -> impl Iterator<Item = &Token> {
        let first = Token { principal, created_at_ms: 0, hash: KeyHash([0; 32]) };
        self.issuers.tokens.range(first..).take_while(move |token| token.principal == principal)
    }
}

impl State {
    pub(super) fn set_issuer(
        &mut self,
        name: Name,
        issuer: Issuer,
        changes: &mut Changes,
    ) -> Result<Outcome, Refusal> {
        match self.directory.issuer(&name) {
            // The rules were written for the claims of the first address.
            Some(old) if old.url != issuer.url => {
                return Err(Refusal::Exists(format!("issuer {name} with another address")));
            }
            Some(_) => {}
            None => within(self.directory.issuers.by_name.size(), bounds::MAX_ISSUERS, "issuers")?,
        }
        let is_twin = |other: &Issuer| other.url == issuer.url && other.audience == issuer.audience;
        if let Some((twin, _)) = self.directory.issuers().find(|(other, it)| **other != name && is_twin(it)) {
            return Err(Refusal::Exists(format!("issuer {twin} with this address and audience")));
        }
        self.edit_row(RowKey::Issuer(name.clone()), changes, |directory| {
            directory.issuers.by_name.insert_mut(name, Arc::new(issuer));
        });
        Ok(Outcome::Done)
    }

    pub(super) fn remove_issuer(&mut self, name: &Name, changes: &mut Changes) -> Result<Outcome, Refusal> {
        self.directory.find_issuer(name)?;
        for rule in self.directory.rules_of(name).map(|(rule, _)| rule.clone()).collect::<Vec<_>>() {
            self.remove_row(RowKey::IssuerRule(name.clone(), rule), changes);
        }
        self.remove_row(RowKey::Issuer(name.clone()), changes);
        self.revoke_signed_in(|signed_in| signed_in.issuer == *name, changes);
        Ok(Outcome::Done)
    }

    pub(super) fn set_issuer_rule(
        &mut self,
        issuer: Name,
        name: Name,
        rule: Option<Rule>,
        changes: &mut Changes,
    ) -> Result<Outcome, Refusal> {
        self.directory.find_issuer(&issuer)?;
        let key = RowKey::IssuerRule(issuer.clone(), name.clone());
        let old = self.directory.issuer_rule(&issuer, &name);
        match rule {
            None if old.is_none() => {
                return Err(Refusal::UnknownIssuer(format!("rule {name} of issuer {issuer}")));
            }
            None => self.remove_row(key, changes),
            Some(rule) if old == Some(&rule) => return Ok(Outcome::Done),
            Some(rule) => {
                if old.is_none() {
                    within(
                        self.directory.issuers.rules.size(),
                        bounds::MAX_ISSUER_RULES,
                        "rules of issuers",
                    )?;
                }
                within(
                    rule.grant.projects.len(),
                    bounds::MAX_PROJECTS_PER_OPERATOR + 1,
                    "projects of one rule",
                )?;
                for project in &rule.grant.projects {
                    self.directory.find_project(project)?;
                }
                for at in &rule.grant.narrowing.environments {
                    self.directory.find_environment(at)?;
                }
                self.edit_row(key, changes, |directory| {
                    directory.issuers.rules.insert_mut((issuer.clone(), name.clone()), rule);
                });
            }
        }
        self.revoke_signed_in(|it| it.issuer == issuer && it.rules.contains(&name), changes);
        Ok(Outcome::Done)
    }

    pub(super) fn sign_in(
        &mut self,
        sign_in: SignIn,
        time_ms: u64,
        changes: &mut Changes,
    ) -> Result<Outcome, Refusal> {
        let Grant { role, projects, narrowing } = sign_in.grant().ok_or(Refusal::Stale)?;
        let reading = sign_in.reading();
        let SignIn { hash, prefix, name, subject, issuer_name, issuer, rules } = sign_in;
        let principal = Principal::of(&issuer.url, &subject);
        let signed_in =
            SignedIn { issuer: issuer_name, principal, rules: rules.into_keys().collect(), reading };
        let operator = Operator {
            hash,
            name,
            prefix,
            role,
            projects,
            narrowing,
            created_at_ms: time_ms,
            expires_at_ms: Some(time_ms.saturating_add(issuer.valid_for_ms)),
            first_token: None,
            keeps_end: true,
            is_extendable: false,
            signed_in: Some(Arc::new(signed_in)),
        };
        self.create_operator(operator, changes)
    }

    pub(super) fn sign_out(&mut self, id: KeyId, changes: &mut Changes) -> Result<Outcome, Refusal> {
        let operator = self.require_operator(id)?;
        self.drop_operator(&operator, changes);
        self.touch_readable(&[operator], changes);
        Ok(Outcome::Done)
    }

    /// Frees capacity for another token of this operator's principal. It never ends the operator's own token.
    pub(super) fn ensure_capacity_for_sign_in(
        &mut self,
        operator: &Operator,
        changes: &mut Changes,
    ) -> Result<(), Refusal> {
        let own = Token::of(operator).into_iter().flat_map(|it| self.directory.tokens_of(it.principal));
        let own: Vec<_> = own.map(|token| token.hash).collect();
        if own.len() < bounds::MAX_SIGN_INS_PER_PRINCIPAL {
            return within(self.directory.sign_in_count(), bounds::MAX_SIGN_INS, "tokens from sign-ins");
        }
        let oldest = own.iter().find(|hash| **hash != operator.hash).ok_or(Refusal::Stale)?;
        self.sign_out(oldest.id(), changes).map(drop)
    }

    /// Drops the queued changes of each principal whose last token from a sign-in was just revoked. The leader cannot
    /// tell that later, because an expired token from a sign-in leaves no row.
    pub(super) fn drop_queued_of(&mut self, revoked: &[Arc<Operator>], changes: &mut Changes) {
        let principals = revoked.iter().filter_map(|operator| Some(operator.signed_in.as_ref()?.principal));
        let gone = principals.filter(|principal| self.directory.tokens_of(*principal).next().is_none());
        let gone: BTreeSet<_> = gone.map(|principal| principal.to_string()).collect();
        if gone.is_empty() {
            return;
        }
        let queued = self.directory.queue.iter().filter(|(_, change)| gone.contains(&change.principal));
        for ((at, number), by) in
            queued.map(|(key, change)| (key.clone(), change.by.clone())).collect::<Vec<_>>()
        {
            let why = Refusal::QueueDropped(format!("the token of {by} was revoked"));
            self.leave_queue(&at, number, Outcome::Refused(why), false, changes);
        }
    }

    fn revoke_signed_in(&mut self, is_meant: impl Fn(&SignedIn) -> bool, changes: &mut Changes) {
        let tokens = self.directory.operators.values();
        let meant = tokens.filter(|operator| operator.signed_in.as_deref().is_some_and(&is_meant));
        self.revoke_operators(&meant.cloned().collect::<Vec<_>>(), changes);
    }
}
