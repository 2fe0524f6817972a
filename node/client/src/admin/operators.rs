//! Admin calls for operators in `meridian.admin.v2`, and the check of one node's audit log.

use meridian_proto::admin::{VerifyAuditRequest, VerifyAuditResponse};
use meridian_proto::admin_v2::describe_operators_request::Selection;
use meridian_proto::admin_v2::{DescribeOperatorsRequest, DescribedOperator, IssueTokenRequest};

use super::send::{NEEDS, request_id, rpc};
use crate::call::{AnyRequest, any_request, downcast};
use crate::change::Effect;
use crate::read::ReadMode;
use crate::response::Answer;
use crate::{Client, Endpoint, Error};

impl Client {
    /// [`Client::operators`] or [`Client::who_am_i`] with the additions, or all operators of one project.
    pub fn describe_operators(&self, selection: Option<Selection>) -> Answer<'_, Vec<DescribedOperator>> {
        Box::pin(async move {
            let mut message = DescribeOperatorsRequest::default();
            message.needs = NEEDS;
            message.selection = selection;
            let send = rpc!(admin_v2.describe_operators);
            Ok(self.caller.read_current(ReadMode::Plain, message, send).await?.operators)
        })
    }

    /// Makes one node read its audit log from disk and verify the hash chain. The response has the hash at
    /// `at_sequence`, or at the newest record for 0. The deadline counts from the node's last progress.
    ///
    /// The node need not be a configured endpoint. [`Client::cluster_status`] lists all addresses.
    pub fn verify_audit<'a>(
        &'a self,
        node: &'a Endpoint,
        at_sequence: u64,
    ) -> Answer<'a, VerifyAuditResponse> {
        Box::pin(async move {
            let send = rpc!(admin.verify_audit);
            let peer = self.caller.pool.at(node.clone());
            let request =
                AnyRequest { is_lengthy: true, ..any_request(VerifyAuditRequest { at_sequence }, send) };
            self.caller.ask_one(&peer, request).await.map(downcast)
        })
    }

    /// Like [`Client::create_operator`]. The token may be policy-only, or be for `project/environment`.
    pub fn issue_token(&self, mut message: IssueTokenRequest) -> Answer<'_, DescribedOperator> {
        Box::pin(async move {
            message.needs = message.needs.max(NEEDS);
            let id = request_id(&mut message.base.get_or_insert_default().request_id);
            let send = rpc!(admin_v2.issue_token);
            let issued = self.caller.change(Effect::Change(&id), message, send).await?;
            issued.operator.ok_or(Error::Malformed { missing: "operator" })
        })
    }
}
