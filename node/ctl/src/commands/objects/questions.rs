//! `meridian object list`, `get` and `refs`.

use std::io::{self, Write};

use clap::Args;
use meridian_client::Client;
use meridian_client::proto::admin::{
    self, GetObjectsRequest, ListObjectsRequest, ListObjectsResponse, ListReferencesRequest,
    ListReferencesResponse,
};
use serde::Serialize;

use super::file;
use crate::commands::history::Release;
use crate::flags::or_empty;
use crate::names::EnvironmentName;
use crate::output::{Exit, Output};
use crate::table::Table;
use crate::text::clean;
use crate::view::View;

/// The most that a node lists at once.
const PAGE_SIZE: u32 = 1_000;

#[derive(Clone, Debug, Args)]
struct Source {
    /// The environment
    #[arg(value_name = "PROJECT/ENV")]
    environment: EnvironmentName,
    /// Look at this version [default: the newest]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    version: Option<u64>,
}

impl Source {
    fn parts(&self) -> (String, String, u64) {
        let (project, environment) = self.environment.parts();
        (project, environment, self.version.unwrap_or(0))
    }
}

#[derive(Clone, Debug, Args)]
pub struct List {
    #[command(flatten)]
    source: Source,
    /// Only ids with this text, in any letter case
    #[arg(long, value_name = "TEXT")]
    contains: Option<String>,
    /// Only this type: gate, config, layer, bandit, store, flag, evaluator or entry
    #[arg(long = "type", value_name = "TYPE")]
    of_type: Option<String>,
    /// Only this kind, such as segment or experiment
    #[arg(long)]
    kind: Option<String>,
    /// Only objects for this application
    #[arg(long, value_name = "NAME")]
    target: Option<String>,
    /// Only objects that are switched off
    #[arg(long)]
    off: bool,
    /// Only objects that are switched on
    #[arg(long, conflicts_with = "off")]
    on: bool,
}

#[derive(Clone, Debug, Args)]
pub struct Get {
    #[command(flatten)]
    source: Source,
    /// TYPE/NAME, a NAME that only one object has, or `rest` for what belongs to no object
    #[arg(value_name = "ID", required = true)]
    ids: Vec<String>,
}

#[derive(Clone, Debug, Args)]
pub struct Refs {
    #[command(flatten)]
    source: Source,
    /// An object, target/NAME or list/NAME
    id: String,
    /// Only references of this type, such as passes, fails or uses
    #[arg(long, value_name = "TYPE")]
    connection: Option<String>,
    /// Follow the references on, to everything that a change can reach
    #[arg(long)]
    indirect: bool,
}

pub(super) async fn list(client: &Client, list: List, output: Output) -> Result<(), Exit> {
    let (project, environment, version) = list.source.parts();
    let mut request = ListObjectsRequest {
        project,
        environment,
        version,
        r#type: or_empty(list.of_type),
        kind: or_empty(list.kind),
        contains: or_empty(list.contains),
        target: or_empty(list.target),
        enabled: (list.on || list.off).then_some(list.on),
        limit: PAGE_SIZE,
        after: String::new(),
    };
    let mut all = client.objects(request.clone()).await?;
    // All pages come from one version.
    request.version = all.release.as_ref().map_or(0, |release| release.version);
    while let Some(last) = all.objects.last().filter(|_| all.more) {
        let page = client.objects(ListObjectsRequest { after: last.id.clone(), ..request.clone() }).await?;
        all.more = page.more;
        all.objects.extend(page.objects);
    }
    output.show(&Objects::from(all))
}

pub(super) async fn get(client: &Client, Get { source, ids }: Get, output: Output) -> Result<(), Exit> {
    let (project, environment, version) = source.parts();
    let answer = client.get_objects(GetObjectsRequest { project, environment, version, ids }).await?;
    let (release, objects) =
        (answer.release.unwrap_or_default(), answer.objects.into_iter().map(Object::from).collect());
    output.show(&Texts { version: release.version, release: release.into(), objects })
}

pub(super) async fn refs(client: &Client, refs: Refs, output: Output) -> Result<(), Exit> {
    let Refs { source, id, connection, indirect } = refs;
    let ((project, environment, version), connection) = (source.parts(), or_empty(connection));
    let answer = client
        .references(ListReferencesRequest { project, environment, version, id, connection, indirect })
        .await?;
    output.show(&References::new(None, answer))
}

#[derive(Serialize)]
struct Object {
    id: String,
    kind: String,
    digest: String,
    enabled: Option<bool>,
    elsewhere: Option<bool>,
    targets: Vec<String>,
    referrers: u32,
    /// A string, because the parsers of browsers and scripts round large numbers.
    #[serde(skip_serializing_if = "String::is_empty")]
    text: String,
}

impl From<admin::Object> for Object {
    fn from(
        admin::Object { id, kind, digest, enabled, elsewhere, targets, referrers, text }: admin::Object,
    ) -> Self {
        Self {
            id,
            kind,
            digest,
            enabled,
            elsewhere,
            targets,
            referrers,
            text: String::from_utf8_lossy(&text).into_owned(),
        }
    }
}

#[derive(Serialize)]
pub(crate) struct Objects {
    release: Option<Release>,
    objects: Vec<Object>,
    more: bool,
    total: u32,
    regions: Vec<String>,
    kinds: Vec<String>,
    targets: Vec<String>,
}

impl From<ListObjectsResponse> for Objects {
    fn from(
        ListObjectsResponse { release, objects, more, total, regions, kinds, targets }: ListObjectsResponse,
    ) -> Self {
        let (release, objects) =
            (release.map(Release::from), objects.into_iter().map(Object::from).collect());
        Self { release, objects, more, total, regions, kinds, targets }
    }
}

impl View for Objects {
    fn text(&self, _now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        let word = |enabled: Option<bool>| enabled.map_or("-", |on| if on { "on" } else { "off" });
        let mut table = Table::new(["ID", "KIND", "ON", "TARGETS", "REFERRED TO BY"]);
        for Object { id, kind, enabled, elsewhere, targets, referrers, .. } in &self.objects {
            let switch = match elsewhere {
                Some(_) => format!(
                    "{} in {}, {} elsewhere",
                    word(*enabled),
                    self.regions.join("+"),
                    word(*elsewhere)
                ),
                None => word(*enabled).to_owned(),
            };
            let targets = if targets.is_empty() { "-".to_owned() } else { targets.join(",") };
            table.row([id.clone(), kind.clone(), switch, targets, referrers.to_string()]);
        }
        table.write(to)
    }
}

#[derive(Serialize)]
struct Texts {
    #[serde(skip)]
    version: u64,
    release: Release,
    objects: Vec<Object>,
}

impl View for Texts {
    fn text(&self, _now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        file::write(self.version, self.objects.iter().map(|object| (&*object.id, &*object.text)), to)
    }
}

#[derive(Serialize)]
struct Reference {
    from: String,
    connection: String,
    to: String,
    path: String,
}

#[derive(Serialize)]
pub(crate) struct References {
    release: Option<Release>,
    id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    object: Option<Object>,
    to_it: Vec<Reference>,
    from_it: Vec<Reference>,
}

impl References {
    pub(crate) fn new(object: Option<admin::Object>, answer: ListReferencesResponse) -> Self {
        let reference =
            |admin::Reference { from, connection, to, path }| Reference { from, connection, to, path };
        let [to_it, from_it] =
            [answer.to_it, answer.from_it].map(|list| list.into_iter().map(reference).collect());
        Self {
            release: answer.release.map(Release::from),
            id: answer.id,
            object: object.map(Object::from),
            to_it,
            from_it,
        }
    }
}

impl View for References {
    fn text(&self, _now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        for (verb, references, is_incoming) in
            [("is referred to by", &self.to_it, true), ("refers to", &self.from_it, false)]
        {
            writeln!(
                to,
                "{} {verb}{}",
                clean(&self.id),
                if references.is_empty() { " nothing" } else { "" }
            )?;
            let mut table = Table::default();
            for Reference { from, connection, to, path } in references {
                let (far, near) = if is_incoming { (from, to) } else { (to, from) };
                let through = if *near == self.id { String::new() } else { format!("through {near}") };
                table.row([format!("  {far}"), connection.clone(), path.clone(), through]);
            }
            table.write(to)?;
        }
        Ok(())
    }
}
