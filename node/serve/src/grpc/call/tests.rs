#![allow(clippy::unwrap_used)]

use super::*;

#[test]
fn sdk_key_reads_only_its_environment() {
    let own = EnvironmentRef::parse("shop", "live").unwrap();
    for (project, environment, may) in [
        ("", "", true),
        ("shop", "live", true),
        ("shop", "", true),
        ("", "live", true),
        ("shop", "test", false),
        ("blog", "live", false),
        ("blog", "", false),
    ] {
        let expected = if may { Ok(()) } else { Err(DeniedError::OtherEnvironment) };
        assert_eq!(check_environment(&own, project, environment), expected, "{project}/{environment}");
    }
}
