//! A version reaches three regions one after the other.

use serde_json::json;

use crate::support::rollouts::{assert_has, case};

#[test]
fn publish_under_policy_goes_stage_by_stage() {
    let case = case("stages", "manual");
    let waiting = case.publish_and_wait(&json!({ "v": 2 }));
    assert_eq!(case.served(), [2, 1, 1]);
    assert_has(&case.get("us-east").stderr, "version 2 is on its way");
    assert!(!case.get("ap-south").stderr.contains("on its way"));
    case.run("rollout wait ENV --until stage").ok();
    assert_eq!(case.run("rollout wait ENV --version 2 --until regions --wait-for 1ms").code, 11);

    let id = "--reason fine --request-id 3f1c2f4e-8a53-4b5e-9d0c-2f9f8a1b7c66";
    for _ in 0..2 {
        assert_has(&case.run(&format!("rollout advance ENV {id}")).ok(), "stage 2 of 3");
    }
    case.run(&format!("rollout abort ENV {id} --output json")).fails(1, &["request-id-reused"]);
    case.run("rollout advance ENV --stage 1 --reason late --output json").fails(4, &["rollout-moved"]);
    assert_eq!(case.served(), [2, 2, 1]);
    case.advance();
    assert_eq!(case.served(), [2, 2, 2]);
    case.advance();
    case.run("rollout advance ENV --reason late").fails(4, &["rollout status"]);
    let (code, said) = waiting.finish();
    assert_eq!(code, 0, "{said}");
    assert_has(&case.run("rollout wait ENV").ok(), "stage 2 ended with: advanced by ");
    assert_has(&case.publish(2, "").ok(), "unchanged: stages/live serves this document as version 2");
}
