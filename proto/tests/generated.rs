//! Checks the generated code against the `.proto` files. It is committed, so that a build needs no Protobuf
//! compiler.
#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;
use std::path::Path;

use prost::Message as _;

/// The contracts of the product.
const CONTRACTS: [&str; 10] = [
    "meridian/config/v1/config.proto",
    "meridian/admin/v1/admin.proto",
    "meridian/admin/v2/admin.proto",
    "meridian/raft/v1/command.proto",
    "meridian/raft/v1/row.proto",
    "meridian/raft/v1/peer.proto",
    "meridian/relay/v1/relay.proto",
    "meridian/relay/v1/agent.proto",
    "vendor/statsig/statsig_forward_proxy.proto",
    "vendor/flagd/sync.proto",
];

/// Admin messages that the commands print as they are with `--output json`.
const PRINTED_AS_JSON: [&str; 9] =
    ["Answers", "Certificate", "Drill", "Event", "EventCount", "Placement", "RoundTrip", "SdkKey", "Vitals"];

/// The code of the package whose messages and service may gain fields and methods.
const GROWING: &str = "meridian.admin.v2.rs";

/// Where the product's code is.
const PRODUCT: &str = "src/generated";

/// Writes the code of all contracts into `product`.
fn generate(product: &Path) {
    let descriptors = protox::compile(CONTRACTS, ["."]).unwrap();
    std::fs::write(product.join("descriptors.bin"), descriptors.encode_to_vec()).unwrap();
    let builder = PRINTED_AS_JSON.iter().fold(common_settings(), |builder, message| {
        builder.type_attribute(format!(".meridian.admin.v1.{message}"), "#[derive(serde::Serialize)]")
    });
    builder
        .field_attribute(".meridian.admin.v1.Vitals.clock_ms", "#[serde(skip)]")
        .type_attribute(".meridian.admin.v1.Quota", "#[derive(serde::Serialize, serde::Deserialize)]")
        .type_attribute(".meridian.admin.v1.Quota", "#[serde(deny_unknown_fields)]")
        .out_dir(product)
        .compile_fds(descriptors.clone())
        .unwrap();

    // A pass of its own, because default stubs would remove the stream types of the released services.
    let growing = tempfile::tempdir().unwrap();
    common_settings()
        .generate_default_stubs(true)
        .type_attribute(".meridian.admin.v2", "#[non_exhaustive]")
        .out_dir(growing.path())
        .compile_fds(descriptors)
        .unwrap();
    std::fs::copy(growing.path().join(GROWING), product.join(GROWING)).unwrap();
}

fn common_settings() -> tonic_prost_build::Builder {
    // Documents and log entries are large: as `Bytes` they are slices of the received buffer.
    tonic_prost_build::configure().bytes(".meridian").codec_path("crate::codec::Prost")
}

fn files(directory: &Path) -> BTreeMap<String, Vec<u8>> {
    let entries = std::fs::read_dir(directory).unwrap().map(Result::unwrap);
    entries
        .map(|entry| (entry.file_name().into_string().unwrap(), std::fs::read(entry.path()).unwrap()))
        .collect()
}

#[test]
fn generated_code_is_that_of_the_contracts() {
    let product = tempfile::tempdir().unwrap();
    generate(product.path());
    assert!(
        files(product.path()) == files(Path::new(PRODUCT)),
        "a .proto file has changed: make the code anew by `just proto`"
    );
}

#[test]
#[ignore = "writes the code, for `just proto`"]
fn write_the_generated_code() {
    generate(Path::new(PRODUCT));
}
