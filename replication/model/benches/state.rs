//! The cost of applying, reading, sealing and opening.
#![allow(clippy::unwrap_used)]

use std::hint::black_box;

use bytes::Bytes;
use criterion::{BatchSize, BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use meridian_model::command::{Command, Mutation};
use meridian_model::state::State;
use meridian_model::{Document, EnvironmentRef, Format, Name, RequestId};

const PROJECTS: [u64; 2] = [10, 10_000];

const DOCUMENT_BYTES: usize = 1_024;

/// Generates commands with unique ids and times.
#[derive(Default)]
struct Commands(u64);

impl Commands {
    fn next(&mut self, mutation: Mutation) -> Command {
        self.0 += 1;
        Command {
            request_id: Some(RequestId(u128::from(self.0).to_be_bytes())),
            actor: "ada".to_owned(),
            origin: "192.0.2.1".to_owned(),
            time_ms: self.0,
            mutation,
            facts: None,
        }
    }

    fn publish(&mut self, project: u64) -> Command {
        let document = text(DOCUMENT_BYTES, self.0);
        self.next(Mutation::Publish {
            environment: environment(project),
            document: Document::seal(Format::Json, document),
            expect_version: None,
            message: String::new(),
            keep_format: false,
            settled: None,
            pace: Default::default(),
            overrides: Default::default(),
        })
    }
}

fn environment(project: u64) -> EnvironmentRef {
    EnvironmentRef::parse(&format!("project-{project}"), "live").unwrap()
}

/// JSON of about this size, as compressible as configs are.
fn text(bytes: usize, seed: u64) -> Bytes {
    let gates = (0..).map(|number: u64| {
        let salt = (number + 1).wrapping_mul(seed + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        format!(r#"{{"name":"gate_{number}","salt":"{salt:016x}","pass":{}}}"#, salt % 10_000)
    });
    let mut text = "[".to_owned();
    for gate in gates {
        text += &gate;
        if text.len() >= bytes {
            break;
        }
        text += ",";
    }
    (text + "]").into()
}

/// A state whose projects have one environment and one release each.
fn filled(projects: u64) -> (State, Commands) {
    let (mut state, mut commands) = (State::default(), Commands::default());
    for project in 0..projects {
        let environment = environment(project);
        state.apply(commands.next(Mutation::CreateProject { project: environment.project.clone() }));
        state.apply(commands.next(Mutation::CreateEnvironment { environment }));
        state.apply(commands.publish(project));
    }
    (state, commands)
}

fn states(criterion: &mut Criterion) {
    let region: Name = "us-east".parse().unwrap();
    for projects in PROJECTS {
        let (mut state, mut commands) = filled(projects);
        let asked: Vec<_> = (0..projects).map(environment).collect();
        let mut turn = (0..asked.len()).cycle();
        criterion.bench_with_input(BenchmarkId::new("read", projects), &asked, |bencher, asked| {
            bencher.iter(|| {
                let at = &asked[turn.next().unwrap()];
                black_box(state.directory().served(at, &region)).unwrap().version
            });
        });
        let mut project = (0..projects).cycle();
        criterion.bench_function(&format!("apply a publish/{projects}"), |bencher| {
            let publish = || commands.publish(project.next().unwrap());
            bencher.iter_batched(publish, |command| state.apply(command), BatchSize::SmallInput);
        });
    }
}

fn documents(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("document");
    for bytes in [1 << 10, 100 << 10, 1 << 20] {
        let plain = text(bytes, 7);
        let sealed = Document::seal(Format::Json, plain.clone());
        group.throughput(Throughput::Bytes(plain.len() as u64));
        group.bench_with_input(BenchmarkId::new("seal", bytes), &plain, |bencher, plain| {
            bencher.iter(|| Document::seal(Format::Json, plain.clone()));
        });
        group.bench_with_input(BenchmarkId::new("open", bytes), &sealed, |bencher, sealed| {
            bencher.iter(|| sealed.open().unwrap());
        });
    }
    group.finish();
}

criterion_group!(benches, states, documents);
criterion_main!(benches);
