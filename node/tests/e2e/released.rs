//! Compatibility: this build still offers every line of `released/interface.txt`.

mod backups;
mod changes;
mod publish;
mod scenario;

use std::collections::BTreeSet;
use std::fs;

use serde_json::Value;

use super::support::released::workbench::COMMON_FLAGS;
use super::support::{
    Cluster, CommandOutput, JOIN_TOKEN, ManualCluster, SOON, eventually, http_exchange, http_get,
    http_get_with, http_post_with, is_alive, meridian,
};

const RELEASED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/released/interface.txt");

const CONFIGS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/ctl/examples/gitops");

/// The commands whose JSON fields are recorded. `{id}` is the id of the last key or operator created.
const COMMANDS: [&str; 55] = [
    "token",
    "init {dir}/made --cluster-id acme --node 1=r1/a@127.0.0.1",
    "cert dev --dir {dir}/certificates --cluster-id acme --node 1=localhost",
    "check-config {config}",
    "check-config {config} --set region=",
    "project create shop",
    "env create shop/live",
    "env create shop/drill",
    "project list",
    "key create shop/live --label web --expires 90d",
    "limit set --key {id} --rate 500 --burst 1000",
    "key rotate {id}",
    "key list",
    "key revoke {id}",
    "operator create ann --role publisher --project shop --expires 1w",
    "operator rotate {id}",
    "operator list",
    "operator revoke {id}",
    "whoami",
    "limit set shop --rate 500 --burst 1000",
    "limit show",
    "limit clear shop",
    "publish shop/live {dir}/document --format json --message why --show-trace",
    "publish shop/live {dir}/second --format json --request-id 3f1c2f4e-8a53-4b5e-9d0c-2f9f8a1b7c66",
    "outcome 3f1c2f4e-8a53-4b5e-9d0c-2f9f8a1b7c66",
    "plan {configs}",
    "apply {configs}",
    "publish shop/production {dir}/document --format json",
    "drift {configs}",
    "rollback shop/live --to 1",
    "diff shop/live 1 2",
    "history shop/live",
    "get shop/live",
    "watch shop/live --count 1",
    "member list",
    "member promote 4 --force --dry-run",
    "member demote 3 --force --dry-run",
    "member remove 4 --force --dry-run",
    "drain 4",
    "undrain 4",
    "leader transfer",
    "leader show",
    "placement set r1,r2 --repair-after 5m",
    "placement show",
    "journal",
    "audit tail",
    "audit verify",
    "backup {dir}/backup",
    "backup verify {dir}/backup",
    "doctor",
    "slo --projects",
    "slo rules",
    "bench fetch --rate 50 --duration 200ms --warm-up 1ms",
    "bench watch --streams 3 --connections 1 --publishes 1",
    "bench publish --clients 1 --seconds 1",
];

/// Labels whose values are user data or numbers.
const OPEN_LABELS: [&str; 9] =
    ["cluster_id", "le", "node", "node_id", "project", "region", "status", "version", "zone"];

/// Headers that any HTTP server sends.
const COMMON_HEADERS: [&str; 4] = ["connection", "content-length", "date", "transfer-encoding"];

#[test]
fn released_interface_is_still_offered() {
    let released = fs::read_to_string(RELEASED).unwrap();
    let today = Interface::now();
    let gone: Vec<&str> = released.lines().filter(|line| !today.has(line)).collect();
    assert!(
        released.lines().count() > 1_000 && gone.is_empty(),
        "programs that follow the last release rely on {gone:#?}: keep that, or, if users gain from the break, add an \
         upgrade step to docs/releases.md and delete these lines from {RELEASED}"
    );
    let demanded: Vec<&String> =
        today.lines.iter().filter(|line| is_newly_required(line, &released)).collect();
    assert!(demanded.is_empty(), "what was released works without {demanded:#?}: let it be left out");
}

#[test]
#[ignore = "adds the interface of this version, for `just release-formats`"]
fn write_the_interface_of_this_version() {
    let mut lines = Interface::now().lines;
    lines.extend(fs::read_to_string(RELEASED).unwrap().lines().map(str::to_owned));
    fs::write(RELEASED, Vec::from_iter(lines).join("\n") + "\n").unwrap();
}

/// Whether the line adds a required argument or key to a released command or table.
fn is_newly_required(line: &str, released: &str) -> bool {
    let (thing, marks) = parts(line);
    let owner = [" <", " -", "."].iter().find_map(|part| thing.rsplit_once(part));
    let owner = owner.map_or("setting", |(owner, _)| owner);
    marks.contains("required)")
        && released.lines().any(|line| is_in(line, owner))
        && !released.lines().any(|line| parts(line).0 == thing)
}

/// Splits a line into its item and its marks. A later build may drop a mark but must not add one.
fn parts(line: &str) -> (&str, &str) {
    line.split_once(" (").unwrap_or((line, ""))
}

/// Whether the line describes a field below this JSON path.
fn is_in(line: &str, place: &str) -> bool {
    line.strip_prefix(place).is_some_and(|rest| rest.starts_with(['.', '[', ' ']))
}

#[derive(Clone, Default)]
struct Interface {
    lines: BTreeSet<String>,
    /// JSON paths of nulls, arrays and objects. The fields below an empty one cannot be checked.
    places: BTreeSet<String>,
}

impl Interface {
    fn now() -> Self {
        let mut seen = Self::default();
        seen.lines.extend(meridian(&["interface"]).ok().lines().map(str::to_owned));
        // Side by side, because both mostly wait.
        let mut changes = seen.clone();
        std::thread::scope(|scope| {
            scope.spawn(|| changes.record_changes());
            seen.record_cluster();
            seen.record_tls();
        });
        seen.lines.extend(changes.lines);
        seen.places.extend(changes.places);
        seen
    }

    fn has(&self, released: &str) -> bool {
        let (thing, marks) = parts(released);
        let is_same = |line: &String| {
            let (today, marks_today) = parts(line);
            today == thing && marks_today.split(" (").all(|mark| marks.contains(mark))
        };
        let is_empty = |place: &&String| !self.lines.iter().any(|line| is_in(line, place));
        self.lines.contains(released)
            || self.lines.iter().any(is_same)
            || self.places.iter().filter(|place| is_in(released, place)).any(|place| is_empty(&place))
    }

    /// Records the JSON fields that a command printed, and returns its last line.
    fn command(&mut self, line: &[&str], ran: &CommandOutput) -> Value {
        let mut name = "command".to_owned();
        for word in line {
            let longer = format!("{name} {word}");
            if word.starts_with('-') || !self.lines.contains(&longer) {
                break;
            }
            name = longer;
        }
        assert!(!ran.stdout.is_empty(), "{ran:#?}");
        self.results(&name.replacen("command", "json", 1), &ran.stdout)
    }

    fn results(&mut self, name: &str, text: &str) -> Value {
        let mut last = Value::Null;
        for line in text.lines() {
            last = serde_json::from_str(line).unwrap_or_else(|error| panic!("{name}: {error}: {text}"));
            self.fields(&format!("{name}:"), " ", &last);
        }
        last
    }

    fn fields(&mut self, place: &str, separator: &str, value: &Value) {
        let kind = match value {
            Value::Bool(_) => "boolean",
            Value::Number(_) => "number",
            Value::String(_) => "string",
            Value::Null | Value::Array(_) | Value::Object(_) => {
                self.places.insert(place.to_owned());
                for item in value.as_array().into_iter().flatten() {
                    self.fields(&format!("{place}[]"), ".", item);
                }
                for (name, member) in value.as_object().into_iter().flatten() {
                    // The members of a document are the user's.
                    if name == "document" && member.is_object() {
                        continue;
                    }
                    // Setting keys and node ids are data, not field names.
                    let is_data = name.contains('.') || name.parse::<u64>().is_ok();
                    let name = if is_data { "*" } else { name };
                    self.fields(&format!("{place}{separator}{name}"), ".", member);
                }
                return;
            }
        };
        self.lines.insert(format!("{place} {kind}"));
    }

    /// Records the types, labels and label values of a metrics page.
    fn metrics(&mut self, page: &str) {
        let mut metric = "";
        for line in page.lines() {
            if let Some(described) = line.strip_prefix("# TYPE ") {
                metric = described.split(' ').next().unwrap();
                self.lines.insert(format!("metric {described}"));
            }
            if line.starts_with('#') {
                continue;
            }
            let Some((_, labels)) = line.split_once('{') else { continue };
            for (name, value) in labels.split(',').filter_map(|label| label.split_once("=\"")) {
                self.lines.insert(format!("metric {metric} by {name}"));
                // The label values of per-method metrics depend on the requests made.
                if !OPEN_LABELS.contains(&name) && !labels.contains("method=") {
                    let value = value.split('"').next().unwrap();
                    self.lines.insert(format!("metric {metric} by {name} {value}"));
                }
            }
        }
    }

    /// Records the headers of the response with this status. Retries, because a new key may not have arrived.
    fn headers(&mut self, address: &str, path: &str, header: &str, status: u16) {
        let answer = eventually(&format!("{path} is answered with {status}"), SOON, || {
            let answer = http_exchange(address, &format!("GET {path}"), &[header], "")?;
            answer.starts_with(&format!("HTTP/1.1 {status} ")).then_some(answer)
        });
        let head = answer.lines().skip(1).take_while(|line| !line.is_empty());
        let names = head.filter_map(|line| line.split(':').next());
        let names = names.filter(|name| !COMMON_HEADERS.contains(name));
        self.lines.extend(names.map(|name| format!("header {path} {status} {name}")));
    }

    fn record_cluster(&mut self) {
        let files = tempfile::tempdir().unwrap();
        let directory = files.path().to_str().unwrap();
        fs::write(files.path().join("document"), "1").unwrap();
        fs::write(files.path().join("second"), "2").unwrap();
        let signing = format!("{directory}/signing.pem");
        let made = ["bundle", "key", &signing, "--new", "--output", "json"];
        let signer = self.command(&made, &meridian(&made));

        let cluster = ManualCluster::new(3).start_with(&[("MERIDIAN_BUNDLE__KEY_FILE", &signing)]);
        let mut learner = cluster.joiner(0, "r4", "learner", JOIN_TOKEN);
        learner.start_ready();
        cluster.meridian(&["status", "--wait", "healthy"]).ok();

        let config = cluster.nodes[0].config.to_str().unwrap();
        let mut id = String::new();
        let mut ask = |seen: &mut Self, line: &str| {
            let names = [("{dir}", directory), ("{configs}", CONFIGS), ("{config}", config), ("{id}", &id)];
            let line = names.iter().fold(line.to_owned(), |line, (name, value)| line.replace(name, value));
            let line: Vec<&str> = line.split(' ').chain(COMMON_FLAGS).collect();
            let told = seen.command(&line, &cluster.meridian(&line));
            if let Some(new) = told["id"].as_str() {
                id = new.to_owned();
            }
        };
        COMMANDS.iter().for_each(|line| ask(self, line));

        // HTTP responses and SDK events.
        let http = cluster.nodes[0].listen.http.to_string();
        let key = cluster
            .meridian(&["key", "create", "shop/live", "--history", "--deadline", "1m"])
            .ok()
            .trim()
            .to_owned();
        let (bearer, api_key) = (format!("authorization: Bearer {key}"), format!("statsig-api-key: {key}"));
        // Uses an empty environment, because Statsig requests are refused for a document of another format.
        let empty = cluster.meridian(&["key", "create", "shop/drill", "--deadline", "1m"]).ok();
        let empty = format!("statsig-api-key: {}", empty.trim());
        let environment = "/v1/projects/shop/environments/live";
        self.headers(&http, &format!("{environment}/config"), &bearer, 200);
        self.headers(&http, &format!("{environment}/config"), "accept: */*", 401);
        self.headers(&http, &format!("{environment}/versions/1"), &bearer, 200);
        self.headers(&http, &format!("{environment}/bundle"), &bearer, 200);
        self.headers(&http, "/v2/download_config_specs", &empty, 200);
        self.headers(&http, "/v2/download_config_specs?sinceTime=9999999999999", &empty, 200);
        let bundle = http_get_with(&http, &format!("{environment}/bundle"), &[&bearer]).unwrap().1;
        fs::write(files.path().join("bundle"), bundle).unwrap();
        ask(self, &format!("bundle verify {{dir}}/bundle --key {}", signer["public_key"].as_str().unwrap()));
        let sent = r#"{"events":[{"eventName":"bought","user":{"userID":"ada"},"time":1797508700948}]}"#;
        http_post_with(&http, "/v1/log_event", &[&api_key, "content-type: application/json"], sent).unwrap();
        ask(self, "events count shop");
        ask(self, "events tail shop");
        ask(self, &format!("bench flood --key {key} --rate 50 --duration 200ms"));

        // Metrics of nodes and of an edge.
        let endpoint = cluster.nodes[0].listen.grpc.to_string();
        let token =
            cluster.meridian(&["operator", "create", "edges", "--role", "edge", "--deadline", "1m"]).ok();
        let mut edge = cluster.edge(1, &endpoint, token.trim());
        edge.start_ready();
        for node in cluster.nodes.iter().chain([&learner, &edge]) {
            self.metrics(&node.http("/metrics").unwrap().1);
        }

        // A drill, and the status during it.
        let follower = ((cluster.leader() + 1) % 3 + 1).to_string();
        let drill = ["drill", "peer-cut", &follower, "--for", "3s", "--publish", "shop/drill"];
        let mut drilling = cluster.spawn(&[&drill[..], &["--yes", "--force", "--output", "json"]].concat());
        eventually("the drill is over", 2 * SOON, || {
            self.results("json status", &cluster.meridian(&["status", "--output", "json"]).stdout);
            (!is_alive(drilling.pid())).then_some(())
        });
        let report = drilling.line().unwrap();
        if report.contains(r#""ending":"as_planned""#) {
            self.results("json drill peer-cut", &report);
        } else {
            // A busy machine can abort the drill, and that report has other fields.
            self.places.insert("json drill peer-cut:".to_owned());
        }

        // Errors.
        fs::write(files.path().join("document"), "{}").unwrap();
        let wrong = format!("publish shop/live {directory}/document --format statsig");
        let refused = cluster.meridian(&wrong.split(' ').chain(COMMON_FLAGS).collect::<Vec<_>>());
        self.results("json", &refused.stderr);

        learner.stop();
        ask(self, &format!("recover inspect --data-dir {}", learner.data_dir.display()));
        ask(self, &format!("audit verify --data-dir {}", learner.data_dir.display()));
    }

    /// Records the fields and metrics that exist only with TLS.
    fn record_tls(&mut self) {
        let cluster = Cluster::start(&["--regions", "solo", "--tls", "server"]);
        self.results("json dev", &cluster.banner.to_string());
        let status = eventually("the node reports its certificates", SOON, || {
            let status = cluster.meridian(&["status", "--output", "json"]);
            status.stdout.contains("expires_at_ms").then_some(status.stdout)
        });
        self.results("json status", &status);
        self.metrics(&http_get(&cluster.admin["solo"], "/metrics").unwrap().1);
    }
}
