//! `meridian bench objects`: the index and the kept answers in this process, and switches in a cluster.

use std::hint::black_box;
use std::io::Write as _;
use std::sync::Arc;
use std::time::Instant;

use anyhow::Context as _;
use meridian_ctl::{Global, OutputFormat, Table};
use meridian_flags::edits::{self, Change};
use meridian_flags::formats;
use meridian_flags::objects::Index;
use meridian_model::{Digest, Document, Format};
use meridian_proto::admin::{GetObjectsRequest, ListObjectsRequest, ListReferencesRequest, object_change};
use meridian_proto::admin_v2::WriteRequest;
use meridian_proto::admin_v2::write_request::What;
use meridian_serve::objects::answers::Question;
use meridian_serve::objects::{Objects, QuestionError, Source};
use serde_json::{Map, Value, json};

use super::project::Project;

/// Each of these first gates is a segment that others refer to.
const SEGMENTS: u32 = 100;

#[derive(Clone, Debug, clap::Args)]
pub struct ObjectsArgs {
    /// Gates in the Statsig project, of 800 bytes each
    #[arg(long, value_name = "N", default_value_t = 5_000, value_parser = clap::value_parser!(u32).range(200..=5_000))]
    objects: u32,

    /// Indexes to make, and switches to commit
    #[arg(long, value_name = "N", default_value_t = 11, value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: u32,
}

/// Figures by name. Each name ends in its unit.
type Figures = Vec<(String, f64)>;

pub(super) async fn run(global: &Global, args: ObjectsArgs) -> anyhow::Result<()> {
    let document = Document::seal(Format::Statsig, project(args.objects).into());
    let mut figures =
        vec![("objects".into(), args.objects.into()), ("document_bytes".into(), document.size_bytes as f64)];
    let mut times_ms = Vec::new();
    for _ in 0..args.rounds {
        let (cache, started) = (Objects::register(&mut Default::default()), Instant::now());
        cache.index(&document).await?;
        times_ms.push(started.elapsed().as_secs_f64() * 1e3);
    }
    figures.extend(spread("index", times_ms));

    let old = Arc::new(formats::index(Format::Statsig, document.open()?)?);
    let switched = edits::edit(&old, &[(id(SEGMENTS).into(), Change::Switch(false))])?;
    let new = Arc::new(formats::index(Format::Statsig, switched)?);
    let ids = |count| (0..count).map(id);
    let gets = ids(args.objects).map(|id| GetObjectsRequest { ids: vec![id], ..Default::default() });
    let refs = |count| ids(count).map(|id| ListReferencesRequest { id, ..Default::default() }).collect();
    let lists = ids(SEGMENTS).map(|after| ListObjectsRequest { after, ..Default::default() });
    figures.extend(ask("object", gets.collect(), &old, &new).await?);
    figures.extend(ask("referrers", refs(args.objects), &old, &new).await?);
    figures.extend(ask("referrers_of_segment", refs(SEGMENTS), &old, &new).await?);
    figures.extend(ask("list", lists.collect(), &old, &new).await?);
    figures.extend(spread("switch", switch(global, &old, args.rounds).await?));

    let mut stdout = std::io::stdout();
    if global.output == OutputFormat::Json {
        return Ok(writeln!(stdout, "{}", Value::from_iter(figures))?);
    }
    let mut table = Table::new(["FIGURE", "VALUE"]);
    figures
        .into_iter()
        .for_each(|(name, value)| table.row([name, ((value * 100.0).round() / 100.0).to_string()]));
    Ok(table.write(&mut stdout)?)
}

/// The mean times of these questions, and the share of their answers that outlasts the step from `old` to `new`.
async fn ask<Q: Question + Clone>(
    name: &str,
    questions: Vec<Q>,
    old: &Arc<Index>,
    new: &Arc<Index>,
) -> Result<Figures, QuestionError> {
    let (cache, count) = (Objects::register(&mut Default::default()), questions.len() as f64);
    let mean_us = |started: Instant| started.elapsed().as_secs_f64() * 1e6 / count;
    let started = Instant::now();
    for question in &questions {
        black_box(question.answer(old, &mut Vec::new())?);
    }
    let mut figures = vec![(format!("{name}_from_index_us"), mean_us(started))];
    for (pass, index) in [("first", old), ("kept", old), ("after_switch", new)] {
        let (document, questions, started) =
            ((Format::Statsig, Digest::of(index.document())), questions.clone(), Instant::now());
        for question in questions {
            black_box(
                cache.answer::<_, QuestionError>(question, document, async { Ok(index.clone()) }).await?,
            );
        }
        figures.push((format!("{name}_{pass}_us"), mean_us(started)));
    }
    figures.push((
        format!("{name}_hits_after_switch_percent"),
        100.0 * cache.counted(Q::QUERY, Source::Kept) as f64 / count,
    ));
    Ok(figures)
}

/// The milliseconds from each call to its commit. The first one includes the index.
async fn switch(global: &Global, index: &Index, rounds: u32) -> anyhow::Result<Vec<f64>> {
    const ENVIRONMENT: &str = "objects";
    let mut options = global.options().await?;
    // A repeated attempt would distort the time.
    options.attempt_timeout = options.deadline;
    let project = Project::create(&options).await?;
    project.environment(ENVIRONMENT).await?;
    let write = |what| project.client.write(WriteRequest::new(&project.name, ENVIRONMENT, what));
    write(What::document(Format::Statsig, index.document().clone())).await.context("cannot publish")?;
    let mut times_ms = Vec::new();
    for round in 0..rounds {
        let switch = What::change(id(SEGMENTS + round), object_change::Change::Enabled(false));
        let started = Instant::now();
        write(switch).await?.release.context("a switch made no version")?;
        times_ms.push(started.elapsed().as_secs_f64() * 1e3);
    }
    Ok(times_ms)
}

fn spread(name: &str, mut times_ms: Vec<f64>) -> Figures {
    times_ms.sort_by(f64::total_cmp);
    vec![
        (format!("{name}_median_ms"), times_ms[times_ms.len() / 2]),
        (format!("{name}_max_ms"), times_ms[times_ms.len() - 1]),
    ]
}

fn id(gate: u32) -> String {
    format!("gate/g{gate:04}")
}

/// Each gate has a target, a condition of its own, and one that asks a segment. Random salts make the document
/// as hard to compress as a real one.
fn project(count: u32) -> String {
    let mut random = fastrand::Rng::with_seed(1);
    let mut word = |length| std::iter::repeat_with(|| random.alphanumeric()).take(length).collect::<String>();
    let (mut gates, mut conditions) = (Map::new(), Map::new());
    for gate in 0..count {
        let (own, shared) = (format!("c{gate}"), format!("s{}", gate % SEGMENTS));
        let users = [word(20), word(20), word(20), word(20)];
        conditions.insert(own.clone(), json!({"type": "user_field", "field": "email", "operator": "any", "targetValue": users, "idType": "userID"}));
        conditions.insert(shared.clone(), json!({"type": "pass_gate", "targetValue": format!("g{:04}", gate % SEGMENTS), "idType": "userID"}));
        let rules = [&own, if gate < SEGMENTS { &own } else { &shared }].map(|condition| {
            let id = word(32);
            json!({
                "name": id, "id": id, "salt": word(36), "passPercentage": 50, "returnValue": true,
                "conditions": [condition], "idType": "userID",
            })
        });
        let spec = json!({
            "type": "feature_gate", "entity": if gate < SEGMENTS { "segment" } else { "feature_gate" },
            "salt": word(36), "enabled": true, "defaultValue": false, "idType": "userID", "rules": rules,
            "targetAppIDs": [format!("app{}", gate % 16)],
        });
        gates.insert(format!("g{gate:04}"), spec);
    }
    let project = json!({
        "feature_gates": gates, "condition_map": conditions, "dynamic_configs": {}, "layer_configs": {},
        "experiment_to_layer": {},
    });
    project.to_string()
}
