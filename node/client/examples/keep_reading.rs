//! Reads a config continuously and prints a line each second, to show how a lost region affects an
//! application.
//!
//! ```sh
//! cargo run -p meridian-client --example keep_reading -- \
//!     --endpoints a=127.0.0.1:7400,b=127.0.0.1:7410,c=127.0.0.1:7420 --region a \
//!     --token "$MERIDIAN_TOKEN" --environment shop/live --cache-file /tmp/shop.cache
//! ```
//!
//! `held` is a [`Subscription`], which answers from memory and suits most applications. `asked` sends a
//! hundred requests a second to show the cost of failover. It counts failed reads and version regressions.

#![allow(clippy::print_stdout, clippy::print_stderr)]

use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use meridian_client::tls::{Identity, Tls};
use meridian_client::{Client, Endpoint, Options, Reader, Subscription};
use tokio::time::{Instant, MissedTickBehavior, interval};

const USAGE: &str = "usage: keep_reading --endpoints [REGION=]https://HOST:PORT,… [--region REGION] [--token TOKEN] \
                     [--environment PROJECT/ENV] [--path PATH] [--cache-file FILE] [--seconds N] [--ca FILE] \
                     [--client-certificate FILE --client-key FILE]";

const READ_INTERVAL: Duration = Duration::from_millis(10);

struct Arguments {
    options: Options,
    project: String,
    environment: String,
    /// The value that is read, with a default of 0.
    path: String,
    cache_file: Option<String>,
    seconds: u64,
}

#[derive(Default)]
struct Counters {
    answered: AtomicU64,
    failed: AtomicU64,
    backwards: AtomicU64,
    /// Reset each second.
    slowest_us: AtomicU64,
    newest: AtomicU64,
    region: Mutex<String>,
}

#[tokio::main]
async fn main() -> ExitCode {
    let arguments = match parse(std::env::args().skip(1)) {
        Ok(arguments) => arguments,
        Err(why) => {
            eprintln!("{why}\n{USAGE}");
            return ExitCode::from(2);
        }
    };
    match run(arguments).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

async fn run(arguments: Arguments) -> Result<(), meridian_client::Error> {
    let Arguments { options, project, environment, path, cache_file, seconds } = arguments;
    let client = Client::new(options)?;
    let mut builder = client.subscribe(&project, &environment);
    if let Some(file) = cache_file {
        builder = builder.cache_file(file);
    }
    let (config, source) = builder.init().await;
    println!("init: {source}, version {}", config.current().version());
    if let Some(problem) = config.status().problem {
        println!("      {problem}");
    }
    config.on_change(|snapshot| println!("change: version {} is here", snapshot.version()));

    let counters = Arc::new(Counters::default());
    tokio::spawn(keep_asking(client.reader(&project, &environment), counters.clone()));
    let began = Instant::now();
    let mut seconds_passed = interval(Duration::from_secs(1));
    seconds_passed.set_missed_tick_behavior(MissedTickBehavior::Delay);
    for _ in 0..seconds {
        seconds_passed.tick().await;
        println!("{}", line(began.elapsed(), &config, &path, &counters));
    }
    let counts = client.counts();
    println!(
        "sent {} reads: {} hedges, {} retries; {} failed, {} backwards",
        counts.reads,
        counts.hedges,
        counts.retries,
        counters.failed.load(Relaxed),
        counters.backwards.load(Relaxed)
    );
    Ok(())
}

/// Open loop: the next read does not wait for the one before it.
async fn keep_asking(reader: Reader, counters: Arc<Counters>) {
    let mut ticks = interval(READ_INTERVAL);
    loop {
        ticks.tick().await;
        let (reader, counters) = (reader.clone(), counters.clone());
        tokio::spawn(async move {
            let newest = counters.newest.load(Relaxed);
            let asked = Instant::now();
            match reader.read().await {
                Ok(config) => {
                    let version = config.release.version;
                    counters.answered.fetch_add(1, Relaxed);
                    counters.backwards.fetch_add(u64::from(version < newest), Relaxed);
                    counters.newest.fetch_max(version, Relaxed);
                    if let Ok(mut region) = counters.region.lock() {
                        region.clone_from(&config.freshness.region);
                    }
                    counters.slowest_us.fetch_max(asked.elapsed().as_micros() as u64, Relaxed);
                }
                Err(error) => {
                    counters.failed.fetch_add(1, Relaxed);
                    eprintln!("failed: {error}");
                }
            }
        });
    }
}

fn line(elapsed: Duration, config: &Subscription, path: &str, counters: &Counters) -> String {
    let status = config.status();
    let age = |age: Option<Duration>| age.map_or("?".to_owned(), |age| format!("{} ms", age.as_millis()));
    let mut line = format!(
        "{:>4} s  held: {} v{} {path}={} {:?} region {:?}, heard {} ago, stale {}  asked: v{} region {:?}, {} answered, slowest {} ms, \
         {} failed, {} backwards",
        elapsed.as_secs(),
        status.source,
        status.version,
        config.get_or(path, serde_json::Value::from(0)),
        status.link,
        status.region(),
        age(status.last_heard),
        age(status.staleness),
        counters.newest.load(Relaxed),
        counters.region.lock().map(|region| region.clone()).unwrap_or_default(),
        counters.answered.load(Relaxed),
        counters.slowest_us.swap(0, Relaxed) / 1_000,
        counters.failed.load(Relaxed),
        counters.backwards.load(Relaxed),
    );
    if let Some(problem) = status.problem {
        line.push_str(&format!("  ({problem})"));
    }
    line
}

fn parse(mut words: impl Iterator<Item = String>) -> Result<Arguments, String> {
    let mut endpoints = Vec::<Endpoint>::new();
    let (mut region, mut token, mut cache_file) = (None, None, None);
    let (mut environment, mut path) = (String::new(), "version".to_owned());
    let mut seconds = u64::MAX;
    let (mut ca, mut certificate, mut key) = (None, None, None);
    while let Some(name) = words.next() {
        let value = words.next().ok_or_else(|| format!("{name} needs a value"))?;
        match name.as_str() {
            "--endpoints" => {
                for text in value.split(',') {
                    endpoints.push(text.parse().map_err(|error| format!("{error}"))?);
                }
            }
            "--region" => region = Some(value),
            "--token" => token = Some(value.into()),
            "--environment" => environment = value,
            "--path" => path = value,
            "--cache-file" => cache_file = Some(value),
            "--ca" => ca = Some(read(&value)?),
            "--client-certificate" => certificate = Some(read(&value)?),
            "--client-key" => key = Some(read(&value)?),
            "--seconds" => seconds = value.parse().map_err(|_| format!("{value:?} is not a number"))?,
            _ => return Err(format!("unknown option {name}")),
        }
    }
    let (project, environment) = match environment.split_once('/') {
        Some((project, environment)) => (project.to_owned(), environment.to_owned()),
        // The key names its environment.
        None if environment.is_empty() => Default::default(),
        None => return Err(format!("{environment:?} is not PROJECT/ENV")),
    };
    let identity = match (certificate, key) {
        (Some(certificate_pem), Some(key_pem)) => Some(Identity { certificate_pem, key_pem }),
        (None, None) => None,
        _ => return Err("--client-certificate and --client-key go together".to_owned()),
    };
    let tls = (ca.is_some() || identity.is_some()).then_some(Tls { ca_pem: ca, identity, server_name: None });
    let options = Options { region, token, tls, ..Options::new(endpoints) };
    Ok(Arguments { options, project, environment, path, cache_file, seconds })
}

fn read(path: &str) -> Result<Vec<u8>, String> {
    std::fs::read(path).map_err(|error| format!("cannot read {path}: {error}"))
}
