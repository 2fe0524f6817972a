//! What a survey says against "all clients have the version": missing and rejecting clients, and gaps in the client
//! registries.

use std::collections::{BTreeMap, BTreeSet};

use meridian_model::facts::ObjectEdit;
use meridian_model::pin::Cause;
use meridian_model::rollout::duration_text;
use meridian_model::{EnvironmentRef, Version};
use meridian_proto::admin::Diagnosis;
use meridian_proto::admin_v2::ProgressAdditions;
use meridian_proto::relay::{Rejection, Roster};
use meridian_serve::adoption::{self, Missing};
use meridian_serve::observability::diagnosis::Subject;

use super::denials::{Denied, causes};
use super::survey::{NodeCounts, Survey, absence_text};
use super::words::some_of;

impl Survey {
    /// What the nodes know beyond the numbers of [`Self::progress`].
    pub(super) fn additions(&self, at: &EnvironmentRef, version: Version) -> ProgressAdditions {
        let asked = self.answers(at, version, None);
        let answers: Vec<_> = asked.iter().filter_map(|(node, counts)| Some((*node, (*counts)?))).collect();
        let registries = || answers.iter().filter_map(|(_, counts)| counts.roster.as_ref());
        let (awaited, others): (Vec<&Missing>, Vec<&Missing>) =
            self.missing(at, version).iter().partition(|client| client.client_count() > 0);
        let mut additions = ProgressAdditions::default();
        additions.reported_clients = registries().map(|registry| u64::from(registry.reported)).sum();
        additions.awaited_clients = registries().map(|registry| u64::from(registry.awaited)).sum();
        additions.missing_clients = awaited.iter().map(|client| u64::from(client.client_count())).sum();
        additions.has_overflowed = registries().any(|registry| registry.has_overflowed);
        let denied = self.still_denied.get(&(at.to_string(), version)).map_or(&[][..], Vec::as_slice);
        let has_uncounted = self.return_ms > 0 || denied.iter().any(Denied::is_uncounted);
        additions.has_silent_node = has_uncounted || self.has_silent_node(at);
        let reports = answers.iter().flat_map(|(_, counts)| &counts.reports);
        additions.rejecting_clients = reports.map(|key| u64::from(key.rejecting)).sum();
        additions.unreachable_regions = unreachable_regions(&asked);

        let mut laggards = answers.iter().flat_map(|(_, counts)| &counts.laggards);
        let rejection = laggards.find_map(|client| {
            let reason = client.rejected.as_ref()?;
            Some(format!("{} with key {} rejects it: {reason}", client.address, self.key_name(client.key)))
        });
        let clients = |title: &str, missing: &[&Missing]| {
            some_of(missing, |client| self.missing_text(client)).map(|names| format!("{title}: {names}"))
        };
        let nodes = |title: &str, applies: fn(&Roster) -> bool| {
            let nodes: Vec<_> =
                answers.iter().filter(|(_, counts)| counts.roster.as_ref().is_some_and(applies)).collect();
            some_of(&nodes, |(node, _)| node.name()).map(|names| format!("{title} {names}"))
        };
        let restart = if self.return_ms > 0 {
            let time = duration_text(self.return_ms.div_ceil(60_000) * 60);
            Some(format!(
                "the cluster was restored or recovered, so its earlier clients have {time} more to appear"
            ))
        } else {
            nodes("some clients may be unknown after the recent start of", |roster| roster.has_forgotten)
        };
        let doubts = [
            rejection,
            clients("missing", &awaited),
            clients("not counted", &others),
            nodes("the client registry has overflowed on", |registry| {
                registry.has_overflowed || registry.is_crowded
            }),
            restart,
            causes(denied).map(|causes| format!("clients are denied, because {causes}")),
            has_uncounted
                .then(|| "a wait for `clients:99.9%` leaves out the clients that no node counts".to_owned()),
        ];
        additions.doubts = doubts.into_iter().flatten().collect();
        additions
    }

    /// A warning for each environment whose clients reject the served version outside a rollout.
    pub(super) fn rejections(&self) -> Vec<(EnvironmentRef, Diagnosis)> {
        let mut sums = BTreeMap::<EnvironmentRef, Rejection>::new();
        for rejection in
            self.nodes.iter().filter(|node| node.silent_ms.is_none()).flat_map(|node| &node.rejections)
        {
            let at = adoption::parse(&rejection.environment)
                .filter(|at| self.directory.head(at) == rejection.version);
            let Some(at) = at else { continue };
            let sum = sums.entry(at).or_insert_with(|| Rejection { clients: 0, ..rejection.clone() });
            sum.clients = sum.clients.saturating_add(rejection.clients);
        }
        let diagnoses = sums.into_iter().map(|(at, sum)| {
            let is_stop = self.is_stop(&at, sum.version);
            (at, diagnosis(sum, is_stop))
        });
        diagnoses.collect()
    }

    /// Whether this version stops a flag or switches one off.
    fn is_stop(&self, at: &EnvironmentRef, version: Version) -> bool {
        let Some(release) = self.directory.release(at, version) else { return false };
        let provenance = &release.provenance;
        let is_own = |pinned: Version| pinned == version || Some(pinned) == provenance.twin;
        self.directory.pins(at).any(|(_, pin)| pin.cause == Cause::Off && is_own(pin.version))
            || provenance.changed.iter().flat_map(|ids| &ids.first).any(|it| it.edit == ObjectEdit::Off)
    }

    fn missing_text(&self, Missing { answer, key, absence }: &Missing) -> String {
        let region = &self.nodes[*answer].region;
        format!("{} with key {} in {region} {}", absence.address, self.key_name(*key), absence_text(absence))
    }
}

/// The regions whose members could be drained, because no node there answers.
fn unreachable_regions(asked: &[NodeCounts<'_>]) -> Vec<String> {
    let nodes = || asked.iter().map(|(node, _)| node).filter(|node| !node.is_drained);
    let answering: BTreeSet<_> = nodes().filter(|it| it.silent_ms.is_none()).map(|it| &it.region).collect();
    let of_members: BTreeSet<_> = nodes().filter(|it| it.edge.is_none()).map(|it| &it.region).collect();
    of_members.difference(&answering).map(ToString::to_string).collect()
}

fn diagnosis(Rejection { environment: at, version, clients, reason }: Rejection, is_stop: bool) -> Diagnosis {
    let who = if clients == 1 { "1 client rejects".to_owned() } else { format!("{clients} clients reject") };
    let way_out = if is_stop {
        "the version stops a flag, which stays on at each such client, so do not roll it back".to_owned()
    } else {
        format!("`meridian rollback {at}` takes the version back")
    };
    let action = if is_stop {
        "repair the clients now, or publish a correction that keeps the flag stopped"
    } else {
        "roll back or publish a correction before the next deployment"
    };
    let seen = format!(
        "{who} {at} version {version} ({reason:.128}), so a client that restarts without its own copy has no config; \
         {way_out}"
    );
    let advice = format!(
        "{action}. `meridian rollout wait {at} --version {version} --until clients:100% --wait-for 1s` lists the clients"
    );
    Subject::Rejections.warning(seen, advice)
}
