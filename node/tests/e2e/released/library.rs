//! The released API of the daemon's library. A compile error here also breaks programs that embed it.

use meridian::console::Session;
use meridian_proto::admin::{ListReferencesRequest, ListReferencesResponse};
use meridian_proto::admin_v2::*;
use tonic::Status;

#[test]
fn console_session_keeps_its_queries() {
    fn is_query<Request, Response>(_: impl AsyncFn(&Session, Request) -> Result<Response, Status>) {}

    is_query::<DescribeObjectsRequest, DescribeObjectsResponse>(Session::describe_objects);
    is_query::<ListReferencesRequest, ListReferencesResponse>(Session::references);
    is_query::<HistoryRequest, HistoryResponse>(Session::history);
    is_query::<CompareObjectsRequest, CompareObjectsResponse>(Session::compare_objects);
    is_query::<TryUserRequest, TryUserResponse>(Session::try_user);
}
