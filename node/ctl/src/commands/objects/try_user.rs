//! `meridian flag try`: what one user gets from a flag, and by which rule.

use std::io::{self, Write};

use clap::Args;
use meridian_api::views::Tried;
use meridian_client::Client;
use meridian_client::proto::admin::ListObjectsRequest;
use meridian_client::proto::admin::object_change::Change;
use meridian_client::proto::admin_v2::{DescribeObjectsRequest, TryUserRequest};
use serde_json::Value;

use super::{Attribute, attribute, file};
use crate::names::EnvironmentName;
use crate::output::{Exit, Output};
use crate::text::clean;
use crate::view::View;

#[derive(Clone, Debug, Args)]
pub struct Try {
    /// The environment
    #[arg(value_name = "PROJECT/ENV")]
    environment: EnvironmentName,
    /// The name of a flag or segment. If the name is ambiguous, write TYPE/NAME
    id: String,
    /// The user's attributes. `id` is the user's id, whatever the format calls it
    #[arg(value_name = "ATTRIBUTE=VALUE", value_parser = attribute)]
    attributes: Vec<Attribute>,
    /// Evaluate with the unpublished definitions in this file, which has the format of `set`
    #[arg(long, value_name = "FILE|-")]
    with: Option<String>,
    /// Ask about another time, such as 2027-03-01T09:30Z: the version of that time, or the queued changes that are due by then
    #[arg(long, value_name = "TIME", value_parser = crate::flags::moment)]
    at: Option<u64>,
}

pub(super) async fn run(client: &Client, asked: Try, output: Output) -> Result<(), Exit> {
    let mut request = TryUserRequest::default();
    (request.project, request.environment) = asked.environment.parts();
    request.id = asked.id;
    request.at_ms = asked.at.unwrap_or(0);
    request.context =
        asked.attributes.into_iter().map(|it| (it.name, it.value)).collect::<Value>().to_string().into();
    if let Some(path) = asked.with {
        request.changes.get_or_insert_default().changes = file::read(&path, Change::Put)?.changes;
    }
    let has_changes = request.changes.is_some();
    let tried = Tried { has_changes, ..client.try_user(request).await?.into() };
    let (project, environment) = asked.environment.parts();
    let mut listing = DescribeObjectsRequest::default();
    listing.base = Some(ListObjectsRequest { project, environment, limit: 1, ..Default::default() });
    // An environment without a release has no list, but changes can be tried there.
    if let Ok(listed) = client.describe_objects(listing).await {
        super::note_rollout(listed.rollout, output);
    }
    output.show(&tried)
}

impl View for Tried {
    fn text(&self, _now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        let headings = [format!("in version {}:", self.version), "with your changes:".to_owned()];
        for (heading, text) in headings.iter().zip(&self.texts).take(1 + usize::from(self.has_changes)) {
            writeln!(to, "{heading}")?;
            let text = if text.is_empty() { "the flag does not exist" } else { text };
            text.lines().try_for_each(|line| writeln!(to, "  {}", clean(line)))?;
        }
        self.assumptions.iter().try_for_each(|it| writeln!(to, "assuming that {}", clean(it)))
    }
}
