//! How a mirror asks its source: paths, headers and codings.

use std::time::Duration;

use meridian_proto::formats::MAX_LARGE_DOCUMENT_BYTES;

use super::{Mirrored, flag_set};
use crate::support::meridian_with;

const FEATURES: &str = r#"{"version":2,"features":[{"name":"a","enabled":true,"strategies":[]}]}"#;

#[test]
fn mirror_takes_the_address_of_an_sdk_or_of_the_server() {
    let (it, vendor) = Mirrored::of_stand_in("joined", "unleash");
    vendor.serve(FEATURES);
    let run = format!(
        "mirror run ENV --once --from unleash --key-file DIR/key --url {}",
        vendor.listen(Duration::ZERO)
    );
    for (address, path, requests) in [
        ("", "/api/client/features", 1),
        ("/api/", "/api/client/features", 1),
        ("/api/client/features", "/api/client/features", 1),
        ("/unleash", "/unleash/api/client/features", 1),
        ("/api/unleash", "/api/unleash/api/client/features", 2),
        ("/api/v4/feature_flags/unleash/42", "/api/v4/feature_flags/unleash/42/client/features", 1),
        ("/flags/", "/flags/client/features", 2),
    ] {
        *vendor.path_prefix.lock().unwrap() = path;
        it.run(&format!("{run}{address}")).ok();
        assert_eq!(vendor.requests.lock().unwrap().drain(..).count(), requests, "{address}");
    }
    assert!(it.run(&format!("{run}/api/admin/state/export")).stderr.contains("end --url with /api"));
}

#[test]
fn mirror_asks_for_gzip_and_lets_the_headers_of_a_file_win() {
    let (it, vendor) = Mirrored::of_stand_in("packed", "unleash");
    it.write("headers", "Unleash-AppName: production\n");
    vendor.serve_gzip(FEATURES);
    it.run("mirror run ENV SOURCE --once --header-file DIR/headers").says(&["version 1"]);
    let head = vendor.requests.lock().unwrap()[0].clone();
    let names = head.lines().filter_map(|line| line.strip_prefix("unleash-appname: "));
    assert_eq!(names.collect::<Vec<_>>(), ["production"]);
    assert!(head.contains("accept-encoding: gzip"), "{head}");
    vendor.serve_gzip(&" ".repeat(MAX_LARGE_DOCUMENT_BYTES + 1));
    it.is_held(7, "more than any environment takes");
    vendor.respond("200 OK\r\nconnection: close\r\ncontent-encoding: gzip\r\n\r\n{}");
    it.is_held(7, "damaged gzip");
}

#[test]
fn export_is_named_with_the_right_address_and_switches_nothing() {
    let (it, vendor) = Mirrored::of_stand_in("exported", "unleash");
    vendor.serve(FEATURES);
    it.once().ok();
    it.run("env create VENDOR").ok();
    for (document, name) in [
        (r#"{"features":[{"name":"a"}],"featureStrategies":[]}"#, "an export from Unleash"),
        (r#"{"version":4,"features":[{"name":"a"}],"featureStrategies":[]}"#, "an export from Unleash"),
        (r#"{"toggles":[]}"#, "Unleash's frontend API"),
    ] {
        vendor.serve(document);
        it.is_held(5, name);
        it.write("document", document);
        let said = it.run("publish VENDOR DIR/document --format unleash").stderr;
        assert!(said.contains(name) && said.contains("/api/client/features"), "{said}");
    }
    assert_eq!(it.version(), 1);
}

#[test]
fn mirror_of_a_file_needs_no_certificates() {
    let it = Mirrored::new("minimal");
    it.write("flags.json", &flag_set(1));
    it.run("mirror add ENV --from flagd").ok();
    let variables = [
        ("MERIDIAN_ENDPOINTS", it.cluster.solo()),
        ("MERIDIAN_TOKEN", &it.cluster.operator_token),
        ("SSL_CERT_FILE", "/dev/null"),
        ("SSL_CERT_DIR", it.directory.path().to_str().unwrap()),
    ];
    let words = it.words("mirror run ENV --from flagd --url DIR/flags.json --once");
    meridian_with(&variables, &words.iter().map(String::as_str).collect::<Vec<_>>()).says(&["version 1"]);
}
