//! Tries every call and route with every role and scope on a running node, and writes the result as a page.
//!
//! The calls come from the contracts and the routes from `meridian interface`, so a new one appears by itself. For an
//! admin call, the node must do what the permission table says.

use std::fmt::Write as _;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;

use bytes::{Buf, BufMut};
use meridian_control::admin::permission::{self, Permission};
use meridian_model::{KeyHash, Role};
use meridian_proto::codec::Prost;
use prost::Message;
use prost::encoding::{self, DecodeContext, WireType};
use prost_types::field_descriptor_proto::Type;
use prost_types::{DescriptorProto, FileDescriptorSet};
use tonic::Code;
use tonic::transport::Endpoint;

use super::{check_page, interface};
use crate::support::{Cluster, SOON, bearer, eventually};

const INTRODUCTION: &str = "# Permissions

`just reference` generates this page from the permission table, and by trying each line with each kind of token on a node.
A cell has the narrowest scope with which the role may make the call:

| Cell | The token is for |
|---|---|
| any | anything; the answer has only what the token may see |
| any project | any whole project |
| part | any environment of the named project; the answer has only what the token may see |
| environment | the named environment, or that of the named key or token |
| project | all of the named project |
| cluster | the whole cluster |
| – | no scope is enough |
| open | the call needs no token |

A [policy-only](../operations/security.md#narrow-tokens) publisher is also refused each write that overrides a policy, a check or a pin.
Lines without any scope, and the services of Statsig and flagd, are for SDK keys.
The route of a bundle has the cells of `…/config`.
";

/// From the widest to the narrowest for a call about `shop/live`. A cell is named after the last scope that passes.
const SCOPES: [(&str, &str); 5] = [
    ("", "cluster"),
    ("shop", "project"),
    ("shop/live", "environment"),
    ("shop/test", "part"),
    ("blog", "any"),
];

/// The heading, the role, and whether it is policy-only.
const COLUMNS: [(&str, Role, bool); 5] = [
    ("reader", Role::Reader, false),
    ("policy-only", Role::Publisher, true),
    ("publisher", Role::Publisher, false),
    ("admin", Role::Admin, false),
    ("edge", Role::Edge, false),
];

/// Names and values.
type Fields = &'static [(&'static str, &'static str)];

/// Further requests of a method, with the fields that differ from those of [`usual`].
const VARIANTS: &[(&str, &str, Fields)] = &[
    ("Amend", "to add a mirror", &[("add_mirror", "")]),
    ("Amend", "to pause a mirror", &[("pause_mirror", "1")]),
    ("Amend", "to remove pins", &[("remove_pins", "")]),
    ("ChangeRollout", "to advance", &[("action", "1")]),
    ("CreateOperator", "for a project", &[("projects", "shop")]),
    ("CreateOperator", "for the cluster", &[("projects", ABSENT)]),
    ("Delete", "of a project", &[("environment", ABSENT)]),
    ("DescribeOperators", "of a project", &[("project", "shop")]),
    ("DescribeRollouts", "of a project", &[("environment", ABSENT)]),
    ("DescribeRollouts", "of all projects", EVERYWHERE),
    ("GetOutcome", "to settle", &[("settle", "1")]),
    ("IssueToken", "for a project", &[("projects", "shop")]),
    ("IssueToken", "for the cluster", &[("projects", ABSENT)]),
    ("ListAudit", "of all projects", EVERYWHERE),
    ("ListEnvironments", "of a project", &[("environment", ABSENT)]),
    ("ListEnvironments", "of all projects", EVERYWHERE),
    ("ListKeyKinds", "of all projects", EVERYWHERE),
    ("ListKeyTargets", "of all projects", EVERYWHERE),
    ("ListKeys", "of all projects", EVERYWHERE),
    ("ListMirrors", "of all projects", EVERYWHERE),
    ("ListRollouts", "of a project", &[("environment", ABSENT)]),
    ("ListRollouts", "of all projects", EVERYWHERE),
    ("Publish", "as a dry run", &[("validate_only", "1")]),
    ("Purge", "of a project", &[("environment", ABSENT)]),
    ("RevokeOperator", "of the caller's token", &[("id", ABSENT)]),
    ("RotateOperator", "of the caller's token", &[("id", ABSENT)]),
    ("SetLimit", "of a key", &[("key", "KEY")]),
    ("SetPolicy", "as a dry run", &[("validate_only", "1")]),
    ("SetRolloutPolicy", "as a dry run", &[("validate_only", "1")]),
    ("Undelete", "of a project", &[("environment", ABSENT)]),
    ("Write", "as a dry run", &[("options", ""), ("mode", "1")]),
    ("Write", "as a reconciliation", &[("reconciliation", "")]),
];

const ABSENT: &str = "-";
const EVERYWHERE: Fields = &[("project", ABSENT), ("environment", ABSENT)];

/// The routes that `meridian interface` leaves out, and variants with their bodies.
const MORE_ROUTES: &[(&str, &str)] = &[
    ("admin GET /console/events", ""),
    ("admin GET /console/events/{project}", ""),
    ("admin GET /console/session", ""),
    ("admin GET /console/issuers", ""),
    ("admin GET /console/arrival/{project}/{environment}", ""),
    ("admin GET /console/activity/{project}", ""),
    ("admin GET /console/deleted", ""),
    ("admin GET /console/keys/{project}/{environment}", ""),
    ("admin GET /console/pending/{project}", ""),
    ("admin GET /console/use/{project}/{environment}", ""),
    ("admin POST /console/outcome", ""),
    (
        "admin POST /console/settings",
        r#"{"action":"create","project":"shop","environment":"live","request_id":"none"}"#,
    ),
    ("admin GET /console/queue/{project}/{environment}", ""),
    ("admin GET /console/rollout/{project}/{environment}", ""),
    ("admin POST /console/queue/{project}/{environment}", ""),
    ("admin POST /objects/{project}/{environment}?dry_run", ""),
    ("admin POST /rollout/{project}/{environment}", r#"{"action":"advance"}"#),
];

/// Every request is about `shop/live`. A change has an invalid request id, so that it fails after the authorization.
fn usual(method: &str, field: &str) -> Option<&'static str> {
    Some(match (method, field) {
        ("DescribeOperators", _) | ("SetLimit", "key") => return None,
        (_, "project") => "shop",
        (_, "environment") => "live",
        (_, "projects") => "shop/live",
        (_, "request_id") => "none",
        ("RevokeOperator" | "RotateOperator", "id") => "TOKEN",
        ("RevokeKey" | "RotateKey" | "Reinstate", "id") => "KEY",
        (_, "base") | ("CreateBoundKey", "key") => "",
        _ => return None,
    })
}

struct Contracts(FileDescriptorSet);

impl Contracts {
    fn message(&self, full_name: &str) -> &DescriptorProto {
        let (package, name) = full_name[1..].rsplit_once('.').unwrap();
        let files = self.0.file.iter().filter(|file| file.package() == package);
        files.flat_map(|file| &file.message_type).find(|message| message.name() == name).unwrap()
    }

    fn encode(&self, full_name: &str, value_of: &dyn Fn(&str) -> Option<String>) -> Vec<u8> {
        let mut bytes = Vec::new();
        for field in &self.message(full_name).field {
            let Some(value) = value_of(field.name()) else { continue };
            let tag = field.number() as u32;
            match field.r#type() {
                Type::String => encoding::string::encode(tag, &value, &mut bytes),
                Type::Message => {
                    encoding::bytes::encode(tag, &self.encode(field.type_name(), value_of), &mut bytes)
                }
                _ => encoding::uint64::encode(tag, &value.parse().unwrap(), &mut bytes),
            }
        }
        bytes
    }
}

/// A message that is encoded already.
#[derive(Clone, Debug, Default)]
struct Encoded(Vec<u8>);

impl Message for Encoded {
    fn encode_raw(&self, buffer: &mut impl BufMut) {
        buffer.put_slice(&self.0);
    }

    fn merge_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        buffer: &mut impl Buf,
        context: DecodeContext,
    ) -> Result<(), prost::DecodeError> {
        encoding::skip_field(wire_type, tag, buffer, context)
    }

    fn encoded_len(&self) -> usize {
        self.0.len()
    }

    fn clear(&mut self) {
        self.0.clear();
    }
}

/// For each column, the token of each scope. An edge has none for an environment.
struct Tokens(Vec<Vec<(&'static str, String)>>);

impl Tokens {
    fn create(cluster: &Cluster) -> Self {
        let column = |(_, role, is_policy_only): (&str, Role, bool)| {
            let scopes = SCOPES.into_iter().filter(|(scope, _)| role != Role::Edge || !scope.contains('/'));
            let token = |(scope, cell): (&str, &'static str)| {
                let mut line = vec!["operator", "create", "tried", "--role", role.as_str()];
                if !scope.is_empty() {
                    line.extend(["--project", scope]);
                }
                line.extend(is_policy_only.then_some("--policy-only"));
                (cell, cluster.meridian(&line).ok().trim().to_owned())
            };
            scopes.map(token).collect()
        };
        Self(COLUMNS.map(column).into())
    }

    /// `passes` gives `None` while the node is too busy to tell.
    fn cells(&self, name: &str, mut passes: impl FnMut(&str) -> Option<bool>) -> Vec<&'static str> {
        let mut passes = |token: &str| eventually(name, SOON, || passes(token));
        if passes("op-that-was-never-created") {
            return vec!["open"; COLUMNS.len()];
        }
        let cell = |tokens: &Vec<(&'static str, String)>| {
            let passed = tokens.iter().map(|(_, token)| passes(token)).collect::<Vec<_>>();
            if passed == [true, true, false, false, true] {
                return "any project";
            }
            assert!(passed.is_sorted_by(|wider, narrower| wider >= narrower), "{name}: {passed:?}");
            passed.iter().rposition(|passed| *passed).map_or("–", |last| tokens[last].0)
        };
        self.0.iter().map(cell).collect()
    }
}

fn cells_by_table(permission: Permission<'_>) -> Vec<&'static str> {
    let (needed, cell) = match permission {
        Permission::Somewhere(role) => (role, "any"),
        Permission::OfOperator(_, "") => (Role::Reader, "any"),
        Permission::Within(role, _) => (role, "part"),
        Permission::Environment(role, ..)
        | Permission::OfCredential(role, _)
        | Permission::OfOperator(role, _) => (role, "environment"),
        Permission::Override { .. } => (Role::Publisher, "environment"),
        Permission::Scopes(role, []) | Permission::Cluster(role) => (role, "cluster"),
        Permission::Scopes(role, [scope, ..]) if scope.contains('/') => (role, "environment"),
        Permission::Scopes(role, _) | Permission::Project(role, _) => (role, "project"),
    };
    let overrides = matches!(permission, Permission::Override { .. });
    let passes = |role: Role, is_policy_only| role.includes(needed) && !(overrides && is_policy_only);
    COLUMNS.map(|(_, role, is_policy_only)| if passes(role, is_policy_only) { cell } else { "–" }).into()
}

fn section(page: &mut String, title: &str, first: &str) {
    let headings = COLUMNS.map(|(heading, ..)| heading).join(" | ");
    let _ = write!(page, "\n## {title}\n\n| {first} | {headings} |\n|---|{}\n", "---|".repeat(COLUMNS.len()));
}

fn add_calls(page: &mut String, cluster: &Cluster, tokens: &Tokens) {
    let id = |secret: &str| KeyHash::of(secret.trim()).id().to_string();
    let key = id(&cluster.meridian(&["key", "create", "shop/live"]).ok());
    let other = id(&cluster
        .meridian(&["operator", "create", "other", "--role", "reader", "--project", "shop/live"])
        .ok());
    let contracts = Contracts(FileDescriptorSet::decode(meridian_proto::FILE_DESCRIPTOR_SET).unwrap());
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let endpoint = Endpoint::from_shared(format!("http://{}", cluster.solo())).unwrap();
    let mut grpc = tonic::client::Grpc::new(runtime.block_on(endpoint.connect()).unwrap());
    let is_public = |package: &str| package.starts_with("meridian.") && !package.starts_with("meridian.raft");
    let files = contracts.0.file.iter().filter(|file| is_public(file.package()));
    for (package, service) in
        files.flat_map(|file| file.service.iter().map(|service| (file.package(), service)))
    {
        let service_name = format!("{package}.{}", service.name());
        section(page, &service_name, "Call");
        for method in &service.method {
            let name = method.name();
            let variants =
                VARIANTS.iter().filter(|(of, ..)| *of == name).map(|(_, label, fields)| (*label, *fields));
            for (label, fields) in [("", &[][..])].into_iter().chain(variants) {
                let request = contracts.encode(method.input_type(), &|field| {
                    let own = fields.iter().find(|(named, _)| *named == field).map(|(_, value)| *value);
                    let value = own.or_else(|| usual(name, field)).filter(|value| *value != ABSENT)?;
                    Some(value.replace("KEY", &key).replace("TOKEN", &other))
                });
                let line = format!("`{name}` {label}");
                let cells = tokens.cells(&line, |token| {
                    let answer = runtime.block_on(async {
                        grpc.ready().await.unwrap();
                        let path = format!("/{service_name}/{name}").parse().unwrap();
                        let codec = Prost::<Encoded, Encoded>::default();
                        grpc.server_streaming(bearer(token, Encoded(request.clone())), path, codec)
                            .await
                            .map(drop)
                    });
                    let code = answer.map_or_else(|status| status.code(), |()| Code::Ok);
                    (code != Code::ResourceExhausted)
                        .then_some(![Code::PermissionDenied, Code::Unauthenticated].contains(&code))
                });
                if service.name() == "AdminService" {
                    let input = method.input_type().rsplit('.').next().unwrap();
                    assert_eq!(
                        permission::of_encoded(input, &request, cells_by_table),
                        Some(cells.clone()),
                        "{line}"
                    );
                }
                let _ = writeln!(page, "| {} | {} |", line.trim_end(), cells.join(" | "));
            }
        }
    }
}

fn add_routes(page: &mut String, cluster: &Cluster, tokens: &Tokens) {
    let mut routes =
        interface("route ").map(|route| (route, "")).chain(MORE_ROUTES.iter().copied()).collect::<Vec<_>>();
    // A node without a signing key answers this route before it looks at the token.
    routes.retain(|(route, _)| !route.ends_with("/bundle"));
    routes.sort_unstable();
    routes.dedup();
    for (listener, title, addresses) in
        [("admin ", "Admin port", &cluster.admin), ("http ", "HTTP port", &cluster.http)]
    {
        section(page, title, "Route");
        for (route, body) in
            routes.iter().filter_map(|(route, body)| Some((route.strip_prefix(listener)?, body)))
        {
            let named =
                route.replace("any ", "GET ").replace("{project}", "shop").replace("{environment}", "live");
            let request = named.replace("{version}", "1").replace(['{', '}', '*'], "");
            let cells = tokens.cells(route, |token| {
                let status = http_status(&addresses["solo"], &request, token, body);
                (![429, 503].contains(&status)).then_some(![401, 403].contains(&status))
            });
            let _ = writeln!(page, "| `{}` | {} |", format!("{route} {body}").trim_end(), cells.join(" | "));
        }
    }
}

/// Reads only the status, because some routes stream.
fn http_status(address: &str, request: &str, token: &str, body: &str) -> u16 {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(SOON)).unwrap();
    let head = format!("Host: {address}\r\nAuthorization: Bearer {token}\r\nContent-Length: {}", body.len());
    stream.write_all(format!("{request} HTTP/1.1\r\n{head}\r\n\r\n{body}").as_bytes()).unwrap();
    let mut line = String::new();
    BufReader::new(stream).read_line(&mut line).unwrap();
    line.split(' ').nth(1).unwrap_or_else(|| panic!("{request}: no answer")).parse().unwrap()
}

#[test]
fn permissions_page_is_what_a_node_enforces() {
    let cluster = Cluster::start(&["--regions", "solo"]);
    for line in ["project create shop", "project create blog", "env create shop/live", "env create shop/test"]
    {
        cluster.meridian(&line.split(' ').collect::<Vec<_>>()).ok();
    }
    let document = crate::support::file("{}");
    cluster.meridian(&["publish", "shop/live", document.path().to_str().unwrap(), "--format", "json"]).ok();
    let tokens = Tokens::create(&cluster);
    let mut page = INTRODUCTION.to_owned();
    add_calls(&mut page, &cluster, &tokens);
    add_routes(&mut page, &cluster, &tokens);
    check_page("reference/permissions.md", &page);
}
