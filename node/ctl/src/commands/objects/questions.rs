//! `meridian flag get` and `refs`.

use std::io::{self, Write};

use clap::Args;
use meridian_api::views::{Object, Objects, Reference, References, Release};
use meridian_client::Client;
use meridian_client::proto::admin::{GetObjectsRequest, ListObjectsRequest, ListReferencesRequest};
use meridian_client::proto::admin_v2::DescribeObjectsRequest;
use serde::Serialize;
use serde_json::Value;

use super::file;
use crate::flags::or_empty;
use crate::names::EnvironmentName;
use crate::output::{Exit, Output};
use crate::table::Table;
use crate::text::clean;
use crate::view::View;

#[derive(Clone, Debug, Args)]
pub(super) struct Source {
    /// The environment
    #[arg(value_name = "PROJECT/ENV")]
    environment: EnvironmentName,
    /// Look at this version [default: the newest]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    version: Option<u64>,
}

impl Source {
    pub(super) fn parts(&self) -> (String, String, u64) {
        let (project, environment) = self.environment.parts();
        (project, environment, self.version.unwrap_or(0))
    }
}

#[derive(Clone, Debug, Args)]
pub struct Get {
    #[command(flatten)]
    source: Source,
    /// The name of a flag or segment, TYPE/NAME if the name is ambiguous, or `rest` for the remaining fields of the
    /// document
    #[arg(value_name = "ID", required = true)]
    ids: Vec<String>,
    /// Print the rules in words instead
    #[arg(long)]
    rules: bool,
}

#[derive(Clone, Debug, Args)]
pub struct RulesOf {
    #[command(flatten)]
    source: Source,
    /// The name of a flag or segment. If the name is ambiguous, write TYPE/NAME
    id: String,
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
    /// Also follow indirect references, to show everything that a change can affect
    #[arg(long)]
    indirect: bool,
}

pub(super) async fn get(
    client: &Client,
    Get { source, ids, rules }: Get,
    output: Output,
) -> Result<(), Exit> {
    if source.parts().2 == 0 {
        super::note_running_rollout(client, &source.environment, output).await;
    }
    if rules {
        return get_rules(client, &source, ids, output).await;
    }
    let (project, environment, version) = source.parts();
    let answer = client.get_objects(GetObjectsRequest { project, environment, version, ids }).await?;
    let (release, objects) =
        (answer.release.unwrap_or_default(), answer.objects.into_iter().map(Object::from).collect());
    output.show(&Texts { at: source.environment, version: release.version, release: release.into(), objects })
}

pub(super) async fn rules(
    client: &Client,
    RulesOf { source, id }: RulesOf,
    output: Output,
) -> Result<(), Exit> {
    get(client, Get { source, ids: vec![id], rules: true }, output).await
}

async fn get_rules(client: &Client, source: &Source, ids: Vec<String>, output: Output) -> Result<(), Exit> {
    let (project, environment, version) = source.parts();
    let mut request = DescribeObjectsRequest::default();
    request.base = Some(ListObjectsRequest { project, environment, version, ..Default::default() });
    let mut rules = Rules { objects: Vec::new() };
    for id in ids {
        request.id = id;
        let described = Objects::from(client.describe_objects(request.clone()).await?);
        rules.objects.extend(described.objects);
    }
    output.show(&rules)
}

pub(super) async fn refs(client: &Client, refs: Refs, output: Output) -> Result<(), Exit> {
    let Refs { source, id, connection, indirect } = refs;
    let ((project, environment, version), connection) = (source.parts(), or_empty(connection));
    let answer = client
        .references(ListReferencesRequest { project, environment, version, id, connection, indirect })
        .await?;
    output.show(&References::new(answer, None))
}

#[derive(Serialize)]
struct Rules {
    objects: Vec<Object>,
}

impl View for Rules {
    fn text(&self, _now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        let text = |value: &Value| clean(value.as_str().unwrap_or_default()).into_owned();
        for Object { id, additions, .. } in &self.objects {
            let Some(flag) = additions.as_ref().map(|it| &it.rules).filter(|rules| !rules.is_null()) else {
                writeln!(to, "{} has no rules", clean(id))?;
                continue;
            };
            writeln!(to, "{}: {}", clean(id), text(&flag["summary"]))?;
            let items = |member: &str| flag[member].as_array().into_iter().flatten();
            items("notes").try_for_each(|note| writeln!(to, "  {}", text(note)))?;
            for (rule, number) in items("rules").zip(1..) {
                writeln!(to, "  {number}. {}", text(&rule["sentence"]))?;
            }
            writeln!(to, "  {}", text(&flag["otherwise_sentence"]))?;
            if let Some(json) = additions.as_ref().and_then(|it| it.safe_value.as_ref()) {
                writeln!(to, "  Its safe value is {}.", clean(json))?;
            }
            if let Some(fault) = additions.as_ref().and_then(|it| it.fault.as_ref()) {
                writeln!(to, "  FAULT: {}", clean(fault))?;
            }
        }
        Ok(())
    }
}

#[derive(Serialize)]
struct Texts {
    #[serde(skip)]
    at: EnvironmentName,
    #[serde(skip)]
    version: u64,
    release: Release,
    objects: Vec<Object>,
}

impl View for Texts {
    fn text(&self, _now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        file::write(
            &self.at,
            self.version,
            self.objects.iter().map(|object| (&*object.id, &*object.text)),
            to,
        )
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
