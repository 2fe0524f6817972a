//! `meridian flag create`: a flag that is on or off, with at most one rule.

use clap::Args;
use meridian_client::Client;
use meridian_client::proto::admin_v2::{Edit, Objects, edit};
use serde_json::json;

use super::change::{self, Terms};
use super::{Attribute, attribute};
use crate::flags::or_empty;
use crate::format::DocumentFormat;
use crate::names::EnvironmentName;
use crate::output::{Exit, Output};

#[derive(Clone, Debug, Args)]
pub struct Create {
    /// The environment
    #[arg(value_name = "PROJECT/ENV")]
    environment: EnvironmentName,
    /// The name that applications ask for
    name: String,
    /// What the flag is for
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
    /// An application that reads the flag. May be repeated
    #[arg(long, value_name = "NAME")]
    target: Vec<String>,
    /// Only users whose attribute has one of these values. May be repeated, and all must hold
    #[arg(long, value_name = "ATTRIBUTE=VALUE,…", value_parser = attribute)]
    when: Vec<Attribute>,
    /// Only users in this segment, by its id in `flag list`. May be repeated
    #[arg(long, value_name = "ID")]
    segment: Vec<String>,
    /// The percentage of those users that gets the flag [default: 100 with --when or --segment, or else 0]
    #[arg(long, value_name = "PERCENT", value_parser = percent)]
    share: Option<f64>,
    /// The format of the environment's first release
    #[arg(long, value_parser = crate::format::parser())]
    format: Option<DocumentFormat>,
    #[command(flatten)]
    terms: Terms,
}

pub(super) async fn run(client: &Client, create: Create, output: Output) -> Result<(), Exit> {
    let segments = create.segment.iter().map(|id| json!({"kind": "segment", "segment": id}));
    let attributes = create.when.iter().map(|Attribute { name, value }| {
        let values = Vec::from_iter(value.split(',').map(str::trim));
        json!({"kind": "attribute", "attribute": name, "operator": "is_one_of", "values": values})
    });
    let conditions = Vec::from_iter(segments.chain(attributes));
    let share = create.share.or((!conditions.is_empty()).then_some(100.0));
    let rules =
        Vec::from_iter(share.map(|share| json!({"conditions": conditions, "share": share, "gives": "on"})));
    let flag = json!({"name": create.name, "description": or_empty(create.description), "targets": create.target, "rules": rules});

    let mut edit = Edit::default();
    edit.id = create.name;
    edit.content = Some(edit::Content::Create(flag.to_string().into()));
    let mut objects = Objects::default();
    objects.edits = vec![edit];
    objects.format = or_empty(create.format);
    change::send(client, &create.environment, objects, 0, create.terms, output).await
}

fn percent(text: &str) -> Result<f64, String> {
    let share = text.trim_end_matches(['%', ' ']).parse().ok().filter(|share| (0.0..=100.0).contains(share));
    share.ok_or_else(|| "write a number from 0 to 100, such as 12.5".to_owned())
}
