//! The API that 0.3.0 added.

use meridian_client::proto::admin_v2::{Advice, Remedy};
use meridian_client::{DetailedError, Error, with_details};

#[tokio::test]
async fn details_keep_their_signatures() {
    let call = async { Err(Error::Unavailable { message: Error::QUORUM_LOST.to_owned() }) };
    let result: Result<(), Box<DetailedError>> = with_details(call).await;
    let DetailedError { error, code, advice, .. } = *result.expect_err("the call fails");
    let _: (Error, Option<tonic::Code>, Option<Advice>) = (error, code, advice);

    assert_eq!(Error::QUORUM_LOST, "quorum lost: ");
    assert!(Advice::new("a rollout runs", &[Remedy::Wait]).offers(Remedy::Wait));
}
