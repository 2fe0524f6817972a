//! The cost of rendering a release in each form, on a cache miss and on a hit.
#![allow(clippy::unwrap_used)]

use std::hint::black_box;
use std::sync::Arc;

use bytes::Bytes;
use criterion::{BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use meridian_model::{Document, Format, Release};
use meridian_replication::reads::catalog::Served;
use meridian_serve::protocols::statsig::render as statsig;
use meridian_serve::render::cache::{DEFAULT_CAPACITY_BYTES, Renderings};
use meridian_serve::render::coding::Coding;
use tokio::runtime::Runtime;

/// A small project, and a large one.
const DOCUMENT_BYTES: [usize; 2] = [10 << 10, 400 << 10];

/// A Statsig project of about this size. Versions differ in one gate.
fn served(bytes: usize, version: u64) -> Served {
    let gates = (0..).map(|number: u64| {
        let salt = (number + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let passes = if number == 0 { version } else { salt % 10_000 };
        format!(
            r#""gate_{number}":{{"name":"gate_{number}","enabled":true,"salt":"{salt:016x}","rules":[{{"passPercentage":{passes}}}]}}"#
        )
    });
    let mut text = r#"{"dynamic_configs":{},"layer_configs":{},"feature_gates":{"#.to_owned();
    for gate in gates {
        text += &gate;
        if text.len() >= bytes {
            break;
        }
        text += ",";
    }
    let document = Document::seal(Format::Statsig, (text + "}}").into());
    let release = Release {
        version,
        digest: document.digest,
        format: document.format,
        size_bytes: document.size_bytes,
        author: String::new(),
        message: String::new(),
        time_ms: version,
        rollback_of: None,
        follows: None,
        provenance: Default::default(),
    };
    Served::new(Arc::new(release), document)
}

fn renderings(criterion: &mut Criterion) {
    let runtime = Runtime::new().unwrap();
    for bytes in DOCUMENT_BYTES {
        let (old, new) = (served(bytes, 1), served(bytes, 2));
        let plain: Bytes = new.document.open().unwrap();
        let mut group = criterion.benchmark_group("render");
        group.throughput(Throughput::Bytes(plain.len() as u64));
        group.bench_function(BenchmarkId::new("statsig", bytes), |bencher| {
            bencher.iter(|| statsig::render(black_box(&plain), 2).unwrap());
        });
        for coding in [Coding::Identity, Coding::Gzip, Coding::Zstd] {
            group.bench_function(BenchmarkId::new(format!("first, {}", coding.name()), bytes), |bencher| {
                bencher.iter(|| {
                    let renderings = Renderings::new(DEFAULT_CAPACITY_BYTES);
                    runtime.block_on(statsig::cached(&renderings, &new, coding)).unwrap()
                });
            });
        }
        group.bench_function(BenchmarkId::new("patch", bytes), |bencher| {
            bencher.iter(|| {
                // The cache is cold, and the old document is compressed as on disk.
                let renderings = Renderings::new(DEFAULT_CAPACITY_BYTES);
                let load = async { Some(old.document.clone()) };
                runtime.block_on(renderings.patch(&old.release, &new, load))
            });
        });
        group.finish();
        criterion.bench_function(&format!("render/again/{bytes}"), |bencher| {
            let renderings = Renderings::new(DEFAULT_CAPACITY_BYTES);
            bencher.iter(|| runtime.block_on(statsig::cached(&renderings, &new, Coding::Gzip)).unwrap());
        });
    }
}

criterion_group!(benches, renderings);
criterion_main!(benches);
