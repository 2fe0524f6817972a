//! Compares the ID lists of a directory with the cluster. Lists without a file are left alone.

use meridian_client::proto::admin::{IdList, ListIdListsRequest};
use meridian_client::proto::admin_v2::{Effect, Mode, PinEffect};
use meridian_client::{Client, Error};
use serde::{Deserialize, Serialize};

use super::cluster::ClusterState;
use super::directory::ListFile;
use super::overrides::Overrides;
use super::pins::Stop;
use super::writes;
use crate::commands::id_lists::difference::{Difference, ListName, Summary};
use crate::error::CommandError;
use crate::findings;
use crate::id_file::{self, IdFile};

pub(super) enum Compared {
    Equal {
        checksum: u64,
    },
    /// It differs only in pinned ids, which `--keep-pins` leaves.
    Kept,
    Different(Box<PlannedList>),
}

/// A list that differs from its file.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct PlannedList {
    #[serde(flatten)]
    pub(super) difference: Difference,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) pins: Vec<Stop>,
    /// The environment has a policy with stages, which the list does not follow.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) skips_stages: bool,
    /// About the ids in the file.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) warnings: Vec<String>,
}

/// What the change of a list adds to the cluster.
pub(super) struct Growth {
    pub(super) environment: String,
    pub(super) is_new: bool,
    pub(super) ids: isize,
}

pub(super) async fn compare(
    client: &Client,
    state: &ClusterState,
    ListFile { list, path }: &ListFile,
    overrides: &Overrides,
) -> Result<Compared, CommandError> {
    let path = path.to_string_lossy();
    let about = |error: CommandError| error.about(&path);
    let IdFile { ids: wanted, warnings, .. } = id_file::read(&path, None)?;
    if checksum(client, list).await.map_err(about)? == Some(wanted.checksum()) {
        return Ok(Compared::Equal { checksum: wanted.checksum() });
    }
    let difference = Difference::of(client, list.clone(), &wanted).await.map_err(about)?;
    let warnings = warnings.into_iter().map(|warning| findings::line(&warning.into())).collect();
    let mut planned = PlannedList { difference, pins: Vec::new(), skips_stages: false, warnings };
    let effect = planned.find_pins(client, state, overrides).await.map_err(about)?;
    Ok(if effect == Some(Effect::Unchanged) {
        Compared::Kept
    } else {
        Compared::Different(Box::new(planned))
    })
}

impl PlannedList {
    pub(super) fn id(&self) -> String {
        pin_id(&self.name().name)
    }

    pub(super) fn summary(&self) -> &Summary {
        &self.difference.summary
    }

    pub(super) fn name(&self) -> &ListName {
        &self.summary().list
    }

    /// `project/environment`.
    pub(super) fn environment(&self) -> String {
        format!("{}/{}", self.name().project, self.name().environment)
    }

    pub(super) fn growth(&self) -> Growth {
        let Summary { ids_now, to_add, to_remove, .. } = self.difference.summary;
        let ids = to_add.cast_signed() - to_remove.cast_signed();
        Growth { environment: self.environment(), is_new: ids_now.is_none(), ids }
    }

    /// Asks the cluster which pins stop the change now. Returns the effect of the change, if there are any pins.
    pub(super) async fn find_pins(
        &mut self,
        client: &Client,
        state: &ClusterState,
        overrides: &Overrides,
    ) -> Result<Option<Effect>, CommandError> {
        self.pins.clear();
        if !state.has_pins(&self.environment()) {
            return Ok(None);
        }
        let mut options = writes::from_source();
        options.set_mode(Mode::Plan);
        options.keep_pins = overrides.keep_pins;
        let response = client.write(self.difference.request(options)?).await.map_err(writes::failed)?;
        self.pins = Stop::all_of(&response, PinEffect::Stops);
        Ok(Some(response.effect()))
    }
}

/// The id under which a list is pinned.
pub(super) fn pin_id(list: &str) -> String {
    format!("list/{list}")
}

/// `None` if the list or its environment does not exist.
pub(super) async fn checksum(client: &Client, list: &ListName) -> Result<Option<u64>, CommandError> {
    let lists = of_environment(client, &format!("{}/{}", list.project, list.environment)).await?;
    Ok(lists.iter().find(|it| it.name == list.name).map(|it| it.checksum))
}

/// The lists of `project/environment`, which need not exist.
pub(super) async fn of_environment(client: &Client, name: &str) -> Result<Vec<IdList>, CommandError> {
    let (project, environment) = name.split_once('/').unwrap_or_default();
    let request = ListIdListsRequest { project: project.to_owned(), environment: environment.to_owned() };
    match client.id_lists(request).await {
        Err(Error::NotFound { .. }) => Ok(Vec::new()),
        lists => Ok(lists?),
    }
}
