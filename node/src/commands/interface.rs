//! `meridian interface`: prints the stable interface, one item per line.
//!
//! `tests/released` checks later builds against the output of a release. A later build may drop a mark such
//! as `(required)`, but must not add one.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use axum::Router;
use clap::{Arg, ArgAction, Command};
use meridian_control::http::{console, objects, rollout};
use meridian_flags::findings::rule;
use meridian_model::audit;
use meridian_proto::reason;
use meridian_ratelimit::Limit;
use meridian_serve::config::schema::{self, SettingSchema, Unset};
use meridian_serve::http::routes::Route;
use meridian_serve::{http, protocols};

use crate::http::{admin, openapi};

pub fn lines(program: &Command) -> BTreeSet<String> {
    let mut lines = BTreeSet::new();
    of_command("command", program, &mut lines);
    for (daemon, settings) in [("node", schema::of_nodes()), ("edge", schema::of_edges())] {
        with_aliases(settings).for_each(|setting| of_setting(daemon, &setting, &mut lines));
    }
    let public = [
        protocols::http_routes().flat_map(of_route).collect(),
        routes(&openapi::routes()),
        routes(&http::bundle::routes()),
        routes(&http::events::routes()),
        routes(&http::health::public_routes()),
    ];
    // The console's other routes are private to its page.
    let console = routes(&console::routes()).into_iter().filter(|route| route.ends_with("/console/"));
    let admin = routes(&admin::routes()).into_iter().chain(routes(&http::health::routes())).chain(console);
    let admin = admin.chain(routes(&objects::routes())).chain(routes(&rollout::routes()));
    lines.extend(public.concat().iter().map(|route| format!("route http {route}")));
    lines.extend(admin.map(|route| format!("route admin {route}")));
    lines.extend(reason::ALL.iter().map(|name| format!("refusal {name}")));
    lines.extend(Limit::ALL.iter().map(|limit| format!("error info {}", limit.reason())));
    lines.insert(format!("error info {}", reason::STREAM_AGE));
    lines.extend(rule::ALL.iter().map(|name| format!("finding {name}")));
    lines.extend(audit::action::ALL.iter().map(|name| format!("audit {name}")));
    lines.extend(meridian_ctl::error_codes().map(|(name, exit)| format!("exit {exit} {name}")));
    lines
}

/// Returns the node settings inside tables and their allowed values, as JSON with one line per setting.
pub fn settings() -> String {
    let settings: BTreeSet<String> = with_aliases(schema::of_nodes())
        .filter(|known| known.key.contains('.') && !known.key.contains('['))
        .map(|known| (known.key, serde_json::to_string(&known.takes).expect("texts and numbers are JSON")))
        .map(|(key, takes)| format!("  {key:?}: {takes}"))
        .collect();
    format!("{{\n{}\n}}", Vec::from_iter(settings).join(",\n"))
}

fn with_aliases(settings: Vec<SettingSchema>) -> impl Iterator<Item = SettingSchema> {
    settings.into_iter().flat_map(|setting| setting.alias().into_iter().chain([setting]))
}

fn of_command(path: &str, command: &Command, lines: &mut BTreeSet<String>) {
    let mut position = 0;
    for argument in command.get_arguments() {
        for name in names(argument, &mut position) {
            of_argument(&format!("{path} {name}"), argument, lines);
        }
    }
    for command in command.get_subcommands() {
        for name in command.get_all_aliases().chain([command.get_name()]) {
            let path = format!("{path} {name}");
            lines.insert(marked(&path, [(command.is_hide_set(), "hidden")]));
            of_command(&path, command, lines);
        }
    }
}

fn names(argument: &Arg, position: &mut usize) -> Vec<String> {
    if argument.is_positional() {
        *position += 1;
        return vec![format!("<{position}>")];
    }
    let long = argument.get_long().into_iter().chain(argument.get_all_aliases().unwrap_or_default());
    let short = argument.get_short().into_iter().chain(argument.get_all_short_aliases().unwrap_or_default());
    long.map(|name| format!("--{name}")).chain(short.map(|name| format!("-{name}"))).collect()
}

fn of_argument(path: &str, argument: &Arg, lines: &mut BTreeSet<String>) {
    let marks = [(argument.is_hide_set(), "hidden"), (argument.is_required_set(), "required")];
    if !argument.get_action().takes_values() {
        lines.insert(marked(path, marks));
        return;
    }
    let path = format!("{path} VALUE");
    lines.insert(marked(&path, marks));
    lines.extend(argument.get_env().map(|name| format!("{path} from {}", name.display())));
    let defaults = argument.get_default_values().iter();
    lines.extend(defaults.map(|default| format!("{path} = {:?}", default.display().to_string())));
    let values = argument.get_possible_values();
    lines.extend(values.iter().map(|value| format!("{path} takes {}", value.get_name())));
    if matches!(argument.get_action(), ArgAction::Append) {
        lines.insert(format!("{path} repeated"));
    }
    lines.extend(argument.get_value_delimiter().map(|delimiter| format!("{path} separated by {delimiter}")));
}

fn of_setting(daemon: &str, known: &SettingSchema, lines: &mut BTreeSet<String>) {
    let SettingSchema { key, variable, takes, unset } = known;
    let path = format!("setting {daemon} {key}");
    let kind = [takes.kind].into_iter().chain(variable.as_deref()).collect::<Vec<_>>().join(" from ");
    lines.insert(marked(&format!("{path} {kind}"), [(*unset == Unset::Required, "required")]));
    lines.extend(takes.among.iter().map(|word| format!("{path} takes {word}")));
    // The default of `max_state_version` is the newest version that the program knows, which rises.
    if let Unset::Default(value) = unset
        && key != "max_state_version"
    {
        lines.insert(format!("{path} = {value}"));
    }
}

fn marked<const N: usize>(thing: &str, marks: [(bool, &str); N]) -> String {
    let mut line = thing.to_owned();
    for (_, mark) in marks.into_iter().filter(|(holds, _)| *holds) {
        write!(line, " ({mark})").expect("writing to a string does not fail");
    }
    line
}

fn of_route(route: &Route) -> impl Iterator<Item = String> {
    route.methods.names().iter().map(|method| format!("{method} {}", route.path.replace("{*", "{")))
}

/// Lists each method and path. Parses the router's `Debug` output, because axum has no API for listing
/// routes.
fn routes<S>(router: &Router<S>) -> Vec<String> {
    let shown = format!("{router:?}");
    let shown = shown.split("fallback_router").next().unwrap_or_default();
    let mut routes = Vec::new();
    for (number, path) in shown.split("RouteId(").filter_map(|part| part.split_once("): \"")) {
        let answer = shown.split_once(&format!("RouteId({number}): M")).map_or("", |(_, answer)| answer);
        let allowed = answer.split_once("allow_header: ").map_or("", |(_, allowed)| allowed);
        let methods = allowed.strip_prefix("Bytes(b").and_then(|methods| methods.split('"').nth(1));
        let path = path.split('"').next().unwrap_or_default();
        // GET implies HEAD.
        let methods = methods.unwrap_or("any").split(',').filter(|method| *method != "HEAD");
        routes.extend(methods.map(|method| format!("{method} {path}")));
    }
    routes
}
