//! `meridian`: a node, the tools around it, and the operator's commands in one binary.

use std::io::{self, Write as _};
use std::process::ExitCode;

use clap::CommandFactory as _;
use futures::future::BoxFuture;
use meridian::commands::{
    audit, backup, bench, bundle, cert, dev, doctor, health, init, interface, recover, restore, token,
};
use meridian::server::{self, Load, Process, Reloader};
use meridian_api::output_queue::STDERR;
use meridian_ctl::exit::{FAILED, USAGE};
use meridian_ctl::{Global, OutputFormat};
use meridian_serve::config::{self, ConfigError, Loaded, Log, LogFormat, Sources};
use rustix::fs::Mode;
use rustix::process::umask;
use tokio::runtime::Runtime;

mod cli;
mod manual;

/// A busy node spends a sixth of its processor time in glibc's allocator, because it allocates many small
/// objects.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

use cli::{Agent, CheckConfig, Cli, Command, Doctor, Edge, Restore, Serve};

fn main() -> ExitCode {
    let result = match manual::requested_topic() {
        Some(topic) => show_topic(&topic),
        None => cli::parse().map_or_else(Ok, run),
    };
    result.unwrap_or_else(|error| {
        if let Some(invalid) = error.downcast_ref::<ConfigError>() {
            invalid.problems.iter().for_each(|problem| print_error(&problem.to_string()));
            return USAGE.into();
        }
        print_error(&format!("{error:#}"));
        FAILED.into()
    })
}

fn run(Cli { global, command }: Cli) -> CommandResult {
    let as_json = global.output == OutputFormat::Json;
    restrict_new_files(&command);
    match command {
        Command::Serve(args) => return run_node(args),
        Command::Edge(args) => return run_edge(args, as_json),
        Command::Agent(args) => return run_agent(args, global),
        Command::CheckConfig(args) => return check(args, as_json),
        Command::Doctor(Doctor { try_access: Some(path), .. }) => {
            print(&doctor::permissions::obstacle(&path).unwrap_or_default())?;
        }
        Command::Doctor(Doctor { config: Some(file), set, .. }) => {
            let diagnoses = doctor::examine(Sources::of_process(file, set));
            return Ok(meridian_ctl::diagnosed(diagnoses, global.output));
        }
        Command::Doctor(Doctor { config: None, .. }) => return Ok(block_on(meridian_ctl::doctor(global))?),
        Command::Operate(command) => return Ok(block_on(meridian_ctl::run(global, command))?),
        Command::Audit(command) => return Ok(block_on(audit::run(global, command))??),
        Command::Dev(args) => block_on(dev::run(args, global.output))??,
        Command::Bench(command) => block_on(bench::run(global, command))??,
        Command::Health(args) => print(&block_on(health::run(global, args))??)?,
        Command::Man { directory } => manual::write_pages(&directory)?,
        Command::Version => print(&format!("meridian {}", cli::version()))?,
        Command::Token => print(&token::run(as_json)?)?,
        Command::Init(args) => print(&block_on(init::run(global, args))??)?,
        Command::Cert(command) => print(&cert::run(command, as_json, |directory| {
            block_on(init::retired_nodes(directory, global))?
        })?)?,
        Command::Bundle(command) => print(&bundle::run(command, as_json)?)?,
        Command::Backup(command) => {
            block_on(backup::run(global, command))??.as_deref().map_or(Ok(()), print)?
        }
        Command::Restore(args) => return run_restore(args, as_json),
        Command::Recover(command) => print(&recover::run(command, as_json)?)?,
        Command::Interface { settings: true } => print(&interface::settings())?,
        Command::Interface { settings: false } => {
            print(&Vec::from_iter(interface::lines(&Cli::command())).join("\n"))?;
        }
        Command::Completions { shell } => print(&manual::completions(shell))?,
    }
    Ok(ExitCode::SUCCESS)
}

/// Makes data and backups readable by their owner alone. Only the umask also covers the files that libraries
/// create.
fn restrict_new_files(command: &Command) {
    umask(match command {
        Command::Serve(_)
        | Command::Edge(_)
        | Command::Agent(_)
        | Command::Backup(_)
        | Command::Recover(_) => Mode::RWXG | Mode::RWXO,
        // The node's user must be able to pass through the parent directories that root creates.
        Command::Restore(_) => Mode::RGRP | Mode::WGRP | Mode::ROTH | Mode::WOTH,
        _ => return,
    });
}

/// Takes a boxed future, because an `async fn` is compiled where it is awaited, and the binary would compile
/// every command again.
fn block_on<T>(command: BoxFuture<'_, T>) -> io::Result<T> {
    Ok(Runtime::new()?.block_on(command))
}

type CommandResult = anyhow::Result<ExitCode>;

fn run_node(args: Serve) -> CommandResult {
    let sources = Sources::of_process(args.config, args.overrides.set);
    let mut loaded = config::load(sources.clone())?;
    if env!("MERIDIAN_OPT_LEVEL") == "0" {
        let warning = "this build is unoptimised and not for production: use `cargo build --profile dist`";
        loaded.warnings.push(warning.to_owned());
    }
    let process = |config, reloader| Ok(server::process(config, reloader, args.until_stdin_closes));
    run_process(server::runtime()?, loaded, config::load, sources, |config| &config.log, process)
}

fn run_edge(args: Edge, as_json: bool) -> CommandResult {
    let mut flags = args.overrides.set;
    flags.extend(args.upstream.map(|endpoints| ("upstream.endpoints".to_owned(), endpoints)));
    let sources = Sources::of_process(args.config, flags);
    let loaded = config::edge::load(sources.clone());
    if args.check {
        return report_check(&loaded, as_json);
    }
    let reload = |sources| {
        let Loaded { config, settings, warnings } = config::edge::load(sources)?;
        Ok(Loaded { config: config.common, settings, warnings })
    };
    let process = |edge, reloader| Ok(server::edge::process(edge, reloader, args.until_stdin_closes));
    run_process(server::runtime()?, loaded?, reload, sources, |edge| &edge.common.log, process)
}

fn run_agent(Agent { args, overrides, until_stdin_closes }: Agent, global: Global) -> CommandResult {
    let sources = args.sources(overrides.set);
    let loaded = config::agent::load(sources.clone())?;
    let process = |config, reloader| {
        // Runs after the log has started, because it would otherwise print warnings as a command does.
        let upstream = args.upstream(global, &config)?;
        Ok(server::agent::process(config, upstream, reloader, until_stdin_closes))
    };
    run_process(
        server::agent::runtime()?,
        loaded,
        config::agent::load,
        sources,
        |config| &config.log,
        process,
    )
}

/// Runs a node, an edge or an agent until it stops.
fn run_process<C>(
    runtime: Runtime,
    loaded: Loaded<C>,
    reload: Load,
    sources: Sources,
    log: fn(&C) -> &Log,
    process: impl FnOnce(C, Reloader) -> Result<Process, ConfigError>,
) -> CommandResult {
    let _flush = server::log::start(log(&loaded.config))?;
    for warning in &loaded.warnings {
        tracing::warn!("{warning}");
    }
    let log_format = log(&loaded.config).format;
    let reloader = runtime.block_on(async { Reloader::new(reload, sources, loaded.settings) })?;
    let served = runtime.block_on(process(loaded.config, reloader)?);
    // Does not wait for leftover tasks, because the process is about to exit.
    runtime.shutdown_background();
    let Err(error) = served else { return Ok(ExitCode::SUCCESS) };
    match log_format {
        LogFormat::Text => print_error(&format!("{error:#}")),
        LogFormat::Json => tracing::error!("{error:#}"),
    }
    // Exit code 2 tells the supervisor not to restart a node that the cluster rejects.
    Ok(if error.is::<server::RejectedError>() { USAGE } else { FAILED }.into())
}

fn check(args: CheckConfig, as_json: bool) -> CommandResult {
    report_check(&config::load(Sources::of_process(args.config, args.overrides.set)), as_json)
}

fn report_check<C>(loaded: &Result<Loaded<C>, ConfigError>, as_json: bool) -> CommandResult {
    match (loaded, as_json) {
        (Err(invalid), false) => return Err(invalid.clone().into()),
        _ => print(&config::explain(loaded, as_json))?,
    }
    Ok(if loaded.is_ok() { ExitCode::SUCCESS } else { USAGE.into() })
}

fn run_restore(args: Restore, as_json: bool) -> CommandResult {
    let loaded = config::load(Sources::of_process(args.config, args.overrides.set))?;
    print(&block_on(restore::run(args.source, &loaded.config, as_json))??)?;
    Ok(ExitCode::SUCCESS)
}

fn show_topic(topic: &str) -> CommandResult {
    match manual::page(topic) {
        Some(text) => print(text.trim_end())?,
        None if topic == "topics" => print(&manual::topics())?,
        None => {
            print_error(&format!("{topic:?} is neither a command nor a topic\n\n{}", manual::topics()));
            return Ok(USAGE.into());
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Ignores a broken pipe, because a consumer such as `head` has read enough.
fn print(text: &str) -> io::Result<()> {
    match writeln!(io::stdout(), "{text}") {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        written => written,
    }
}

/// If stderr is closed, only the exit code reports the error.
fn print_error(problem: &str) {
    let _ = STDERR.write(format!("error: {problem}\n").as_bytes());
}
