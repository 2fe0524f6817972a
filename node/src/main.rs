//! `meridian`: a node, the tools around it, and the operator's commands in one binary.

use std::io::{self, Write as _};
use std::process::ExitCode;

use clap::{CommandFactory as _, Parser as _};
use futures::future::BoxFuture;
use meridian::auth::token;
use meridian::backup;
use meridian::commands::{audit, bench, bundle, cert, dev, doctor, init, interface, recover, restore};
use meridian::config::{self, Invalid, Loaded, Log, LogFormat, Sources};
use meridian::observability::telemetry;
use meridian::server::{self, Process};
use meridian_ctl::{Global, OutputFormat};
use tokio::runtime::Runtime;

mod cli;
mod manual;

/// A node allocates small things all the time; in glibc's allocator a busy one spent a sixth of its processor time.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

use cli::{CheckConfig, Cli, Command, Doctor, Edge, Restore, Serve};

/// Something failed that may work another time.
const FAILED: u8 = 1;
/// The command line or the configuration is wrong, be it that the cluster does not take this node: another time is no
/// better. As clap has it.
const USAGE: u8 = 2;

fn main() -> ExitCode {
    let Cli { global, command } = Cli::parse();
    run(global, command).unwrap_or_else(|error| {
        complain(&format!("{error:#}"));
        FAILED.into()
    })
}

fn run(global: Global, command: Command) -> Ended {
    let as_json = global.output == OutputFormat::Json;
    match command {
        Command::Serve(args) => return run_node(args),
        Command::Edge(args) => return run_edge(args, as_json),
        Command::CheckConfig(args) => return check(args, as_json),
        Command::Doctor(Doctor { config: Some(file), set }) => {
            let diagnoses = doctor::examine(Sources::of_process(file, set));
            return Ok(meridian_ctl::diagnosed(diagnoses, global.output));
        }
        Command::Doctor(Doctor { config: None, .. }) => return Ok(block_on(meridian_ctl::doctor(global))?),
        Command::Operate(command) => return Ok(block_on(meridian_ctl::run(global, command))?),
        Command::Audit(command) => return Ok(block_on(audit::run(global, command))??),
        Command::Dev(args) => block_on(dev::run(args, global.output))??,
        Command::Bench(command) => block_on(bench::run(global, command))??,
        Command::Man { directory } => manual::write_pages(&directory)?,
        Command::Token => show_token(as_json)?,
        Command::Init(args) => print(&init::run(args, as_json)?)?,
        Command::Cert(command) => print(&cert::run(command, as_json)?)?,
        Command::Bundle(command) => print(&bundle::run(command, as_json)?)?,
        Command::Backup(command) => print(&block_on(backup::run(global, command))??)?,
        Command::Restore(args) => return restored(args),
        Command::Recover(command) => print(&recover::run(command, as_json)?)?,
        Command::Interface { settings: true } => print(&interface::settings())?,
        Command::Interface { settings: false } => {
            print(&Vec::from_iter(interface::lines(&Cli::command())).join("\n"))?;
        }
        Command::Completions { shell } => print(&manual::completions(shell))?,
    }
    Ok(ExitCode::SUCCESS)
}

/// Runs a command that talks to others. It comes boxed, because an `async fn` is compiled where it is awaited: the binary
/// would compile all commands once more.
fn block_on<T>(command: BoxFuture<'_, T>) -> io::Result<T> {
    Ok(Runtime::new()?.block_on(command))
}

type Ended = anyhow::Result<ExitCode>;

fn run_node(args: Serve) -> Ended {
    let loaded = config::load(Sources::of_process(args.config, args.overrides.set));
    let until_stdin_closes = args.until_stdin_closes;
    run_process(loaded, |config| &config.log, |config| server::process(config, until_stdin_closes))
}

fn run_edge(args: Edge, as_json: bool) -> Ended {
    let mut flags = args.overrides.set;
    flags.extend(args.upstream.map(|endpoints| ("upstream.endpoints".to_owned(), endpoints)));
    let loaded = config::edge::load(Sources::of_process(args.config, flags));
    if args.check {
        return checked(&loaded, as_json);
    }
    let until_stdin_closes = args.until_stdin_closes;
    run_process(loaded, |edge| &edge.common.log, |edge| server::edge::process(edge, until_stdin_closes))
}

/// What runs until it is stopped.
fn run_process<C>(
    loaded: Result<Loaded<C>, Invalid>,
    log: fn(&C) -> &Log,
    process: impl FnOnce(C) -> Process,
) -> Ended {
    let loaded = match loaded {
        Ok(loaded) => loaded,
        Err(invalid) => {
            invalid.problems.iter().for_each(|problem| complain(&problem.to_string()));
            return Ok(USAGE.into());
        }
    };
    telemetry::start(log(&loaded.config));
    for warning in &loaded.warnings {
        tracing::warn!("{warning}");
    }
    let log_format = log(&loaded.config).format;
    let runtime = server::runtime()?;
    let served = runtime.block_on(process(loaded.config));
    // What was left behind goes with the process.
    runtime.shutdown_background();
    let Err(error) = served else { return Ok(ExitCode::SUCCESS) };
    match log_format {
        LogFormat::Text => complain(&format!("{error:#}")),
        LogFormat::Json => tracing::error!("{error:#}"),
    }
    // Whoever supervises the process must not start a node again that the others do not want.
    Ok(if error.is::<server::Unwelcome>() { USAGE } else { FAILED }.into())
}

fn check(args: CheckConfig, as_json: bool) -> Ended {
    checked(&config::load(Sources::of_process(args.config, args.overrides.set)), as_json)
}

fn checked<C>(loaded: &Result<Loaded<C>, Invalid>, as_json: bool) -> Ended {
    match (loaded, as_json) {
        (Err(invalid), false) => invalid.problems.iter().for_each(|problem| complain(&problem.to_string())),
        _ => print(&config::explain(loaded, as_json))?,
    }
    Ok(if loaded.is_ok() { ExitCode::SUCCESS } else { USAGE.into() })
}

fn restored(args: Restore) -> Ended {
    let loaded = match config::load(Sources::of_process(args.config, args.overrides.set)) {
        Ok(loaded) => loaded,
        Err(invalid) => {
            invalid.problems.iter().for_each(|problem| complain(&problem.to_string()));
            return Ok(USAGE.into());
        }
    };
    print(&block_on(restore::run(args.source, &loaded.config))??)?;
    Ok(ExitCode::SUCCESS)
}

fn show_token(as_json: bool) -> io::Result<()> {
    let token = token::generate()?;
    let hash = token::hash(&token);
    let shown = if as_json {
        serde_json::json!({ "token": token, "sha256": hash }).to_string()
    } else {
        format!(
            "token   {token}\nsha256  {hash}\n\nPut the hash into auth.operator_token_sha256 of every node, and keep the \
             token: it is stored nowhere."
        )
    };
    print(&shown)
}

/// A result, on stdout. Who reads only its beginning has read enough.
fn print(text: &str) -> io::Result<()> {
    match writeln!(io::stdout(), "{text}") {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        written => written,
    }
}

/// If stderr is closed too, the exit code has to do.
fn complain(problem: &str) {
    let _ = writeln!(io::stderr(), "error: {problem}");
}
