//! The record of a release in `tests/released/X.Y.Z`: what its daemon stored, and what it answered.
//!
//! ```text
//! node/, edge/     the data directories of a node in region r1 and an edge in r2, each file compressed
//! backup, bundle   as the node wrote them
//! setup.json       the `Setup`
//! answers.jsonl    one `Answer` on each line
//! ```

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::workbench::Workbench;
use crate::support::{Node, http_get, http_get_with, meridian_with, until};

/// Projects with the same content.
pub(crate) const PROJECTS: [&str; 2] = ["shop", "blog"];

const RECORDS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/released");

/// Fields that describe the moment or the node's settings, and not the stored data.
const PASSING: &[&str] = &[
    "age_ms",
    "client_count",
    "clients",
    "common",
    "degraded",
    "fresh_as_of",
    "hold",
    "kept_until_ms",
    "last_use_complete",
    "last_used_at_ms",
    "may_be_stale",
    "oldest_stops",
    "other_regions",
    "result",
    "revision",
    "serves",
    "staleness_ms",
    "traffic",
    "updated_clients",
];

/// Fields of a mirror that describe its last look, which only the leader's memory has.
const OF_LOOK: &[&str] = &["changed_at_ms", "look_age_ms", "overdue", "problem", "state"];

pub(crate) struct Record {
    pub(crate) directory: PathBuf,
}

impl Record {
    pub(crate) fn of(release: &str) -> Self {
        Self { directory: Path::new(RECORDS).join(release) }
    }

    pub(crate) fn all() -> Vec<Self> {
        let paths = fs::read_dir(RECORDS).unwrap().map(|entry| entry.unwrap().path());
        let records: Vec<_> =
            paths.filter(|path| path.is_dir()).map(|directory| Self { directory }).collect();
        assert!(!records.is_empty(), "{RECORDS} has no record");
        records
    }

    /// Whether the record is of this release or a later one.
    pub(crate) fn is_since(&self, release: [u32; 3]) -> bool {
        let name = self.directory.file_name().unwrap().to_str().unwrap();
        name.split('.').map(|number| number.parse::<u32>().unwrap()).ge(release)
    }

    pub(crate) fn answers(&self) -> Vec<Answer> {
        self.text("answers.jsonl").lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }

    pub(crate) fn setup(&self) -> Setup {
        serde_json::from_str(&self.text("setup.json")).unwrap()
    }

    fn text(&self, name: &str) -> String {
        fs::read_to_string(self.directory.join(name)).unwrap()
    }

    pub(crate) fn unpack(&self, name: &str, to: &Path) {
        copy_tree(&self.directory.join(name), to, &|bytes| zstd::decode_all(bytes).unwrap());
    }
}

/// The settings that the recorded directories belong to.
#[derive(Serialize, Deserialize)]
pub(crate) struct Setup {
    pub(crate) edge_token: String,
    pub(crate) grpc_address: String,
    pub(crate) peer_address: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Question {
    pub(crate) ask: Ask,
    credential: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Ask {
    /// A line for [`Workbench::run`].
    Command(String),
    /// The path of an HTTP request.
    Node(String),
    Edge(String),
}

impl Question {
    pub(crate) fn command(token: &str, line: &str) -> Self {
        Self { ask: Ask::Command(line.to_owned()), credential: token.to_owned() }
    }

    pub(crate) fn in_both_regions(key: &str, path: &str) -> [Self; 2] {
        [Ask::Node, Ask::Edge].map(|ask| Self { ask: ask(path.to_owned()), credential: key.to_owned() })
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Answer {
    #[serde(flatten)]
    pub(crate) question: Question,
    /// The exit code or the HTTP status.
    pub(crate) status: i32,
    /// The JSON values of a success, without the [`PASSING`] fields.
    pub(crate) values: Vec<Value>,
}

impl Answer {
    pub(crate) fn to(question: Question, bench: &Workbench, edge: &Node) -> Self {
        let credential = &question.credential;
        let (status, mut values) = match &question.ask {
            Ask::Command(line) => {
                let ran = bench.run_as(credential, line);
                (
                    ran.code,
                    ran.stdout.lines().map(|line| serde_json::from_str(line).unwrap()).collect::<Vec<_>>(),
                )
            }
            Ask::Node(path) => get(&bench.cluster.nodes[0], path, credential),
            Ask::Edge(path) => get(edge, path, credential),
        };
        for value in &mut values {
            remove_fields(value, PASSING);
            value.get_mut("mirrors").into_iter().for_each(|mirrors| remove_fields(mirrors, OF_LOOK));
        }
        Self { question, status, values }
    }
}

fn get(node: &Node, path: &str, key: &str) -> (i32, Vec<Value>) {
    let address = node.listen.http.to_string();
    let header = match path {
        _ if path.starts_with("/v1/projects/") => "authorization: Bearer",
        _ if path.starts_with("/api/") => "authorization:",
        _ => "statsig-api-key:",
    };
    let (status, body) = http_get_with(&address, path, &[&format!("{header} {key}")]).unwrap();
    if status != 200 {
        return (status.into(), Vec::new());
    }
    let mut value: Value = serde_json::from_str(&body).unwrap();
    if path == "/v1/get_id_lists" {
        // The URL of a list has this run's port, so the list's hashes take its place.
        for list in value.as_object_mut().unwrap().values_mut() {
            let url = list["url"].take();
            let (_, file) = url.as_str().unwrap().split_once(&address).unwrap();
            list["url"] = hashes(&http_get(&address, file).unwrap().1).into_iter().collect();
        }
    }
    (status.into(), vec![value])
}

/// Reads the file of an ID list as an SDK does.
fn hashes(file: &str) -> BTreeSet<&str> {
    let mut hashes = BTreeSet::new();
    for line in file.lines() {
        match line.split_at(1) {
            ("+", hash) => hashes.insert(hash),
            ("-", hash) => hashes.remove(hash),
            _ => panic!("{line} is not a line of an ID list"),
        };
    }
    hashes
}

pub(crate) fn remove_fields(value: &mut Value, names: &[&str]) {
    match value {
        Value::Object(fields) => {
            fields.retain(|name, _| !names.contains(&name.as_str()));
            fields.values_mut().for_each(|field| remove_fields(field, names));
        }
        Value::Array(items) => items.iter_mut().for_each(|item| remove_fields(item, names)),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

/// Starts an edge in region `r2`, on the recorded directory or else on an empty one.
pub(crate) fn start_edge(bench: &Workbench, token: &str, record: Option<&Record>) -> Node {
    let mut edge = bench.cluster.edge(0, &bench.cluster.endpoints(), token);
    if let Some(record) = record {
        record.unpack("edge", &edge.data_dir);
    }
    edge.start_with(&[("MERIDIAN_REGION", "r2")]);
    edge.wait_ready();
    edge
}

/// Waits until the edge has all that the node has now.
pub(crate) fn wait_for_edge(edge: &Node) {
    let endpoint = edge.listen.grpc.to_string();
    let variables = [("MERIDIAN_ENDPOINTS", &*endpoint), ("MERIDIAN_TOKEN", &*key("shop", "all"))];
    until("the edge has caught up", || {
        meridian_with(&variables, &["get", "shop/live", "--linearizable"]).code == 0
    });
}

/// The secret of the SDK key with this label.
pub(crate) fn key(project: &str, label: &str) -> String {
    format!("secret-of-the-released-data-{project}-{label}")
}

pub(crate) fn copy_tree(from: &Path, to: &Path, convert: &dyn Fn(&[u8]) -> Vec<u8>) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        let target = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy_tree(&entry.path(), &target, convert);
        } else {
            fs::write(target, convert(&fs::read(entry.path()).unwrap())).unwrap();
        }
    }
}
