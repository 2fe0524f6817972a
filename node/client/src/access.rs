//! The calls about who may do what and how much, and who did: operators, limits, the audit.

use meridian_proto::admin::{
    CreateOperatorRequest, ListAuditRequest, ListAuditResponse, ListOperatorsRequest, Operator,
    RevokeOperatorRequest, RotateOperatorRequest, VerifyAuditRequest, VerifyAuditResponse, WhoAmIRequest,
};

use crate::answer::{Answer, required};
use crate::call::{answer, question};
use crate::catalog::request_id;
use crate::change::Effect;
use crate::line::Line;
use crate::read::Manner;
use crate::{Client, Endpoint};

/// What any node answers.
impl Client {
    /// Whom the token of this client belongs to.
    pub fn who_am_i(&self) -> Answer<'_, Operator> {
        Box::pin(async move {
            let send = |line: Line, request| async move { line.admin().who_am_i(request).await };
            required(self.caller.read(Manner::Plain, WhoAmIRequest {}, send).await?.operator)
        })
    }

    /// The operators that the caller may see, and those in the configuration of the node that answers.
    pub fn operators(&self) -> Answer<'_, Vec<Operator>> {
        Box::pin(async move {
            let send = |line: Line, request| async move { line.admin().list_operators(request).await };
            Ok(self.caller.read(Manner::Plain, ListOperatorsRequest {}, send).await?.operators)
        })
    }

    /// A page of the audit, oldest first: after a record, or the newest ones.
    pub fn list_audit(&self, message: ListAuditRequest) -> Answer<'_, ListAuditResponse> {
        Box::pin(async move {
            let send = |line: Line, request| async move { line.admin().list_audit(request).await };
            self.caller.read(Manner::Plain, message, send).await
        })
    }

    /// Lets this one node read its audit from its disk again and check the chain; `at_sequence` also asks for the hash
    /// at that record, 0 for the one at the newest. A long audit takes a while: an attempt may take as long as the call.
    ///
    /// The node need not be among the endpoints of the options, of which [`Client::cluster_status`] names the addresses.
    pub fn verify_audit<'a>(
        &'a self,
        node: &'a Endpoint,
        at_sequence: u64,
    ) -> Answer<'a, VerifyAuditResponse> {
        Box::pin(async move {
            let send = |line: Line, request| async move { line.admin().verify_audit(request).await };
            let peer = self.caller.pool.at(node.clone());
            self.caller.ask_one(&peer, question(VerifyAuditRequest { at_sequence }, send)).await.map(answer)
        })
    }
}

/// What only the leader decides.
impl Client {
    /// Gives an operator a token that the caller made.
    pub fn create_operator(&self, mut message: CreateOperatorRequest) -> Answer<'_, Operator> {
        Box::pin(async move {
            let id = request_id(&mut message.request_id);
            let send = |line: Line, request| async move { line.admin().create_operator(request).await };
            required(self.caller.change(Effect::Change(&id), message, send).await?.operator)
        })
    }

    /// Ends an operator's token.
    pub fn revoke_operator(&self, mut message: RevokeOperatorRequest) -> Answer<'_, Operator> {
        Box::pin(async move {
            let id = request_id(&mut message.request_id);
            let send = |line: Line, request| async move { line.admin().revoke_operator(request).await };
            required(self.caller.change(Effect::Change(&id), message, send).await?.operator)
        })
    }

    /// Gives an operator a new token, which the caller made, in place of one that stays valid for a while: the new one,
    /// then the old one as it is from now on.
    pub fn rotate_operator(&self, mut message: RotateOperatorRequest) -> Answer<'_, (Operator, Operator)> {
        Box::pin(async move {
            let id = request_id(&mut message.request_id);
            let send = |line: Line, request| async move { line.admin().rotate_operator(request).await };
            let answer = self.caller.change(Effect::Change(&id), message, send).await?;
            Ok((required(answer.operator)?, required(answer.old)?))
        })
    }
}
