//! The change that makes a list hold a given set of ids. It applies only to the list that it was computed from.

use std::fmt;

use meridian_client::proto::admin::GetIdListRequest;
use meridian_client::proto::admin_v2::write_request::What;
use meridian_client::proto::admin_v2::{ListChange, Options, WriteRequest};
use meridian_client::{Client, Error, IdSet};
use serde::{Deserialize, Serialize};

use crate::commands::write;
use crate::error::CommandError;
use crate::names::EnvironmentName;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct ListName {
    pub(crate) project: String,
    pub(crate) environment: String,
    pub(crate) name: String,
}

/// The JSON form is part of a saved plan. Checksums are text, because JSON tools round large numbers.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Difference {
    #[serde(flatten)]
    pub(crate) summary: Summary,
    pub(crate) expect_checksum: String,
    /// The checksum after the change.
    pub(crate) checksum: String,
    /// Whether `added_hashes` is the whole list, which is chosen if that is smaller than the difference.
    pub(crate) replace: bool,
    /// In hex.
    pub(crate) added_hashes: String,
    pub(crate) removed_hashes: String,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Summary {
    #[serde(flatten)]
    pub(crate) list: ListName,
    /// `None` if the list does not exist.
    pub(crate) ids_now: Option<usize>,
    pub(crate) to_add: usize,
    pub(crate) to_remove: usize,
}

impl Difference {
    pub(crate) async fn of(client: &Client, list: ListName, wanted: &IdSet) -> Result<Self, CommandError> {
        let ListName { project, environment, name } = list.clone();
        let now = match client.id_list(GetIdListRequest { project, environment, name }).await {
            Err(Error::NotFound { .. }) => None,
            now => Some(now?),
        };
        let (ids_now, now) = (now.as_ref().map(IdSet::len), now.unwrap_or_default());
        let (added, removed) = (wanted.without(&now), now.without(wanted));
        let replace = added.len() + removed.len() > wanted.len();
        Ok(Self {
            summary: Summary { list, ids_now, to_add: added.len(), to_remove: removed.len() },
            expect_checksum: now.checksum().to_string(),
            checksum: wanted.checksum().to_string(),
            replace,
            added_hashes: hex::encode(if replace { wanted } else { &added }.to_bytes()),
            removed_hashes: if replace { String::new() } else { hex::encode(removed.to_bytes()) },
        })
    }

    pub(crate) fn request(&self, options: Options) -> Result<WriteRequest, CommandError> {
        let ListName { project, environment, name } = self.summary.list.clone();
        let mut change = ListChange::default();
        change.name = name;
        change.added = hex::decode(&self.added_hashes).map_err(|_| self.damaged())?.into();
        change.removed = hex::decode(&self.removed_hashes).map_err(|_| self.damaged())?.into();
        change.replace = self.replace;
        change.expect_checksum = Some(self.expect_checksum.parse().map_err(|_| self.damaged())?);
        Ok(write::request_to(&project, &environment, What::List(change), options))
    }

    fn damaged(&self) -> CommandError {
        CommandError::local(format!("the plan is damaged at {}", self.summary.list)).hint("plan again")
    }
}

impl Summary {
    /// Whether the cluster refuses the change unless it is accepted.
    pub(crate) fn removes_most(&self) -> bool {
        self.to_remove > self.ids_now.unwrap_or(0) / 2
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { list, ids_now, to_add, to_remove } = self;
        match ids_now {
            None => write!(f, "{list}: new, {to_add} to add"),
            Some(ids) => write!(f, "{list}: {to_add} to add, {to_remove} of {ids} to remove"),
        }
    }
}

impl ListName {
    pub(crate) fn new(environment: &EnvironmentName, name: &str) -> Self {
        let (project, environment) = environment.parts();
        Self { project, environment, name: name.to_owned() }
    }
}

impl fmt::Display for ListName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "list {} of {}/{}", self.name, self.project, self.environment)
    }
}
