//! `meridian schema`: the JSON Schemas that values must match.

use std::io::{self, Write};

use clap::{Args, Subcommand};
use meridian_api::views::FindingView;
use meridian_client::proto::admin_v2::{
    ListSchemasRequest, Mode, Options, Schema, WriteRequest, WriteResponse,
};
use meridian_client::proto::bounds::MAX_SCHEMA_BYTES;
use meridian_client::proto::reason;
use meridian_client::{Client, Error};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::error::{CommandError, Kind};
use crate::exit::examples;
use crate::flags::{Retry, or_empty};
use crate::names::EnvironmentName;
use crate::output::{Exit, Output};
use crate::text::{age, clean, clean_json, size};
use crate::view::{View, line, list};
use crate::{findings, input};

#[derive(Clone, Debug, Subcommand)]
pub enum SchemaCommand {
    /// Write a first schema from the present values
    ///
    /// Without --flag, it is for a whole document of plain JSON, or with --set for each flag that has none and is not a boolean.
    #[command(after_help = examples!("meridian schema infer shop/live --set", "meridian schema infer shop/live --flag limits > limits.json"))]
    Infer {
        #[command(flatten)]
        target: Target,
        /// Set the schemas instead of printing one
        #[arg(long)]
        set: bool,
    },
    /// Set a JSON Schema. The served values must match it
    #[command(after_help = examples!("meridian schema set shop/live limits.json --flag limits", "meridian schema set shop/prices prices.json"))]
    Set {
        #[command(flatten)]
        target: Target,
        /// The schema, or - for stdin
        #[arg(value_name = "FILE|-")]
        file: String,
        /// Check only, and change nothing
        #[arg(long, visible_alias = "dry-run")]
        validate_only: bool,
        #[command(flatten)]
        retry: Retry,
    },
    /// List the schemas of an environment
    #[command(after_help = examples!("meridian schema list shop/live"))]
    List {
        /// The environment
        #[arg(value_name = "PROJECT/ENV")]
        environment: EnvironmentName,
    },
    /// Print a schema
    #[command(after_help = examples!("meridian schema get shop/live --flag limits"))]
    Get(Target),
    /// Remove a schema
    #[command(after_help = examples!("meridian schema remove shop/live --flag limits"))]
    Remove {
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        retry: Retry,
    },
}

#[derive(Clone, Debug, Args)]
pub struct Target {
    /// The environment
    #[arg(value_name = "PROJECT/ENV")]
    environment: EnvironmentName,
    /// The flag whose values the schema is for [default: the whole document]
    #[arg(long, value_name = "NAME")]
    flag: Option<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct SchemaText {
    /// A name or an id. Empty for the whole document.
    pub(super) flag: String,
    pub(super) text: String,
}

pub(crate) async fn run(client: &Client, command: SchemaCommand, output: Output) -> Result<(), Exit> {
    match command {
        SchemaCommand::Infer { target: Target { environment: at, flag }, set } => {
            let mut inferred =
                fetch(client, &at, Some(or_empty(flag))).await.map_err(|error| missing(error, &at))?;
            let stored = if set { fetch(client, &at, None).await? } else { Vec::new() };
            if let Some(known) = inferred.iter().find_map(|it| find(&stored, &it.flag)) {
                let error = CommandError::local(format!("{} has a schema already", subject(&known.flag)));
                return Err(error
                    .hint(
                        "to replace it, print the inferred one without --set, and run `meridian schema set`",
                    )
                    .into());
            }
            match (inferred.len(), set) {
                (0, _) => output.show(&line(json!({ "changed": [] }), |_, _| {
                    format!("each flag of {at} has a schema, or is a boolean")
                })),
                (_, true) => {
                    show_change(client, &at, inferred, Mode::Unspecified, &Retry::default(), output).await
                }
                (1, false) => output.show(&SchemaText::from(inferred.remove(0))),
                (_, false) => {
                    let error = CommandError::new(Kind::Usage, format!("{at} has a schema for each flag"));
                    Err(error.hint("print one with --flag NAME, or set all of them with --set").into())
                }
            }
        }
        SchemaCommand::Set { target, file, validate_only, retry } => {
            let schema = read(or_empty(target.flag), &file)?;
            let mode = if validate_only { Mode::DryRun } else { Mode::Unspecified };
            show_change(client, &target.environment, vec![schema.into()], mode, &retry, output).await
        }
        SchemaCommand::List { environment: at } => {
            #[derive(Serialize)]
            struct Row {
                flag: String,
                size_bytes: u64,
                time_ms: u64,
            }
            let schemas = fetch(client, &at, None).await.map_err(|error| missing(error, &at))?;
            let rows = schemas.into_iter().map(|it| Row {
                size_bytes: it.text().len() as u64,
                time_ms: it.time_ms,
                flag: it.flag,
            });
            output.show(&list(
                "schemas",
                rows.collect(),
                &[
                    ("FOR", |row: &Row, _| subject(&row.flag).to_owned()),
                    ("SIZE", |row, _| size(row.size_bytes)),
                    ("SET", |row, now_ms| age(now_ms, row.time_ms)),
                ],
            ))
        }
        SchemaCommand::Get(Target { environment: at, flag }) => {
            let (schemas, flag) =
                (fetch(client, &at, None).await.map_err(|error| missing(error, &at))?, or_empty(flag));
            let schema = find(&schemas, &flag).ok_or_else(|| {
                let message = format!("{} of {at} has no schema", subject(&flag));
                let error = CommandError::from(Error::NotFound {
                    reason: reason::UNKNOWN_OBJECT.to_owned(),
                    message,
                });
                error.hint(format!("`meridian schema list {at}` shows what there is"))
            })?;
            output.show(&SchemaText::from(schema.clone()))
        }
        SchemaCommand::Remove { target, retry } => {
            let mut removal = Schema::default();
            removal.flag = or_empty(target.flag);
            show_change(client, &target.environment, vec![removal], Mode::Unspecified, &retry, output).await
        }
    }
}

pub(super) fn read(flag: String, path: &str) -> Result<SchemaText, CommandError> {
    let text =
        input::text_file(path, MAX_SCHEMA_BYTES as u64, |why| input::refused(format!("{path:?}: {why}")))?;
    let too_large = || {
        input::refused(format!(
            "{path:?} holds more than {MAX_SCHEMA_BYTES} bytes, which is the limit of a schema"
        ))
    };
    Ok(SchemaText { flag, text: text.ok_or_else(too_large)? })
}

/// The stored schemas, or those that the node infers.
pub(super) async fn fetch(
    client: &Client,
    at: &EnvironmentName,
    infer: Option<String>,
) -> Result<Vec<Schema>, Error> {
    let mut request = ListSchemasRequest::default();
    (request.project, request.environment) = at.parts();
    request.infer = infer;
    Ok(client.schemas(request).await?.schemas)
}

pub(super) fn find<'a>(schemas: &'a [Schema], name: &str) -> Option<&'a Schema> {
    schemas.iter().find(|it| it.flag == name || it.flag.split_once('/').is_some_and(|(_, own)| own == name))
}

/// A write of nothing but schemas.
pub(super) fn request(at: &EnvironmentName, schemas: Vec<Schema>, mode: Mode) -> WriteRequest {
    let mut options = Options::default();
    options.schemas = schemas;
    options.set_mode(mode);
    let mut request = WriteRequest::default();
    (request.project, request.environment) = at.parts();
    request.options = Some(options);
    request
}

/// For a write whose result is about its values.
pub(super) fn note_changed(response: &WriteResponse, output: Output) {
    for id in &response.changed_schemas {
        output.note(&clean(&format!("the schema of {} changes with this write", subject(id))));
    }
}

pub(super) fn subject(flag: &str) -> &str {
    if flag.is_empty() { "the document" } else { flag }
}

async fn show_change(
    client: &Client,
    at: &EnvironmentName,
    schemas: Vec<Schema>,
    mode: Mode,
    retry: &Retry,
    output: Output,
) -> Result<(), Exit> {
    let verb = match (mode, schemas.iter().all(|it| it.text.is_none())) {
        (Mode::DryRun, _) => "valid: would set",
        (_, true) => "removed",
        (_, false) => "set",
    };
    let mut request = request(at, schemas, mode);
    request.request_id = retry.id();
    let response = client.write(request).await.map_err(|error| missing(error, at))?;
    let warnings: Vec<FindingView> = response.warnings.into_iter().map(Into::into).collect();
    warnings.iter().for_each(|warning| output.note(&findings::line(warning)));
    let changed = response.changed_schemas;
    let text = match &changed.iter().map(|id| subject(id)).collect::<Vec<_>>()[..] {
        [] => format!("unchanged: {at} has this schema"),
        [one] => format!("{verb} the schema of {one} in {at}"),
        several => format!("{verb} the schemas of {} in {at}", several.join(", ")),
    };
    output.show(&line(
        json!({ "changed": changed, "validate_only": mode == Mode::DryRun, "warnings": warnings }),
        |_, _| text.clone(),
    ))
}

fn missing(error: Error, at: &EnvironmentName) -> CommandError {
    CommandError::from(error).hint_if_missing(at)
}

impl From<Schema> for SchemaText {
    fn from(schema: Schema) -> Self {
        Self { flag: schema.flag, text: schema.text.unwrap_or_default() }
    }
}

impl From<SchemaText> for Schema {
    fn from(SchemaText { flag, text }: SchemaText) -> Self {
        let mut schema = Self::default();
        (schema.flag, schema.text) = (flag, Some(text));
        schema
    }
}

impl View for SchemaText {
    fn text(&self, _: u64, to: &mut dyn Write) -> io::Result<()> {
        self.text.lines().try_for_each(|line| writeln!(to, "{}", clean_json(line)))
    }
}
