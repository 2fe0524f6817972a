//! A test fixture that builds replicated state with real commands.

#![allow(clippy::unwrap_used)]
#![allow(dead_code, reason = "the tests of `serve` and of `control` each use a part")]

use bytes::Bytes;
use meridian_model::state::Directory;
use meridian_model::{
    Command, Document, EnvironmentRef, Format, KeyHash, Mutation, Outcome, RequestId, Role, State,
};

#[derive(Default)]
pub(crate) struct Shop {
    state: State,
    commands: u64,
}

impl Shop {
    pub(crate) fn directory(&self) -> Directory {
        self.state.directory().clone()
    }

    pub(crate) fn project(&mut self, project: &str) {
        self.apply(Mutation::CreateProject { project: project.parse().unwrap() });
    }

    pub(crate) fn environment(&mut self, project: &str, environment: &str) {
        let environment = EnvironmentRef::parse(project, environment).unwrap();
        self.apply(Mutation::CreateEnvironment { environment });
    }

    pub(crate) fn key(&mut self, project: &str, environment: &str, secret: &str) {
        self.apply(Mutation::CreateKey {
            environment: EnvironmentRef::parse(project, environment).unwrap(),
            hash: KeyHash::of(secret),
            prefix: secret[..8].to_owned(),
            label: String::new(),
            targets: None,
            kind: meridian_model::KeyKind::Service,
            no_history: false,
            on_server: false,
            valid_for_ms: None,
        });
    }

    pub(crate) fn revoke(&mut self, secret: &str) {
        self.apply(Mutation::RevokeKey { id: KeyHash::of(secret).id() });
    }

    pub(crate) fn operator(&mut self, token: &str, role: Role, projects: &[&str]) {
        self.apply(Mutation::CreateOperator {
            hash: KeyHash::of(token),
            prefix: token[..8].to_owned(),
            name: "alice".to_owned(),
            role,
            narrowing: Default::default(),
            projects: projects.iter().map(|name| name.parse().unwrap()).collect(),
            valid_for_ms: None,
            ends_by_ms: None,
            is_extendable: false,
        });
    }

    pub(crate) fn revoke_operator(&mut self, token: &str) {
        self.apply(Mutation::RevokeOperator { id: KeyHash::of(token).id() });
    }

    pub(crate) fn publish(&mut self, project: &str, environment: &str, document: &str) {
        self.apply(Mutation::Publish {
            environment: EnvironmentRef::parse(project, environment).unwrap(),
            document: Document::seal(Format::Json, Bytes::copy_from_slice(document.as_bytes())),
            expect_version: None,
            message: String::new(),
            keep_format: false,
            settled: None,
            pace: Default::default(),
            overrides: Default::default(),
        });
    }

    fn apply(&mut self, mutation: Mutation) {
        self.commands += 1;
        let request_id = Some(RequestId(u128::from(self.commands).to_be_bytes()));
        let command = Command {
            request_id,
            actor: "test".to_owned(),
            origin: String::new(),
            time_ms: self.commands,
            mutation,
            facts: None,
        };
        let outcome = self.state.apply(command).outcome;
        assert!(!matches!(outcome, Outcome::Refused(_)), "{outcome:?}");
    }
}
