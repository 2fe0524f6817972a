//! The admin calls that send one message and need no logic of their own.

// Both contracts have an `Environment`.
use meridian_proto::admin::{Environment, *};
use meridian_proto::admin_v2::*;

use super::current::Doubt;
use super::send::{NEEDS, request_id, rpc};
use crate::change::Effect;
use crate::read::ReadMode;
use crate::response::{Answer, required};
use crate::{Client, StoredRelease};

/// Makes a public method of [`Client`] from each row:
///
/// ```text
/// fn NAME(PARAMETER) -> OUTPUT = KIND SERVICE.METHOD(MESSAGE), |response| RESULT;
/// ```
///
/// `KIND` is a rule of `send!`. Without the closure, the output is the response.
macro_rules! calls {
    ($(
        $(#[$doc:meta])*
        fn $name:ident($($parameter:ident: $type:ty)?) -> $output:ty =
            $kind:ident $([$dry_run:ident])? $service:ident.$method:ident($message:expr)
            $(, |$response:pat_param| $result:expr)?;
    )*) => {
        impl Client {$(
            $(#[$doc])*
            pub fn $name(&self $(, $parameter: $type)?) -> Answer<'_, $output> {
                Box::pin(async move {
                    let message = with_needs!($service, $message);
                    let rpc = rpc!($service.$method);
                    send!($kind $([$dry_run])?, self.caller, message, rpc) $(.and_then(|$response| $result))?
                })
            }
        )*}
    };
}

/// Only the messages of `meridian.admin.v2` have the field `needs`.
macro_rules! with_needs {
    (admin, $message:expr) => {
        $message
    };
    ($service:ident, $message:expr) => {{
        let mut message = $message;
        message.needs = message.needs.max(NEEDS);
        message
    }};
}

/// The kinds of calls. The kind decides which node gets the message, and when a retry is safe.
macro_rules! send {
    (read, $caller:expr, $message:ident, $rpc:ident) => {
        $caller.read_current(ReadMode::Plain, $message, $rpc).await
    };
    (patient_read, $caller:expr, $message:ident, $rpc:ident) => {
        $caller.read_current(ReadMode::Patient, $message, $rpc).await
    };
    (status_read, $caller:expr, $message:ident, $rpc:ident) => {
        $caller.read_judged(ReadMode::Status, $message, $rpc, Doubt::of_status).await
    };
    // The call is about the node itself, so its staleness does not matter.
    (ask_node, $caller:expr, $message:ident, $rpc:ident) => {
        $caller.read(ReadMode::Plain, $message, $rpc).await
    };
    (ask_leader, $caller:expr, $message:ident, $rpc:ident) => {
        $caller.change(Effect::None, $message, $rpc).await
    };
    (idempotent, $caller:expr, $message:ident, $rpc:ident) => {
        $caller.change(Effect::State, $message, $rpc).await
    };
    // The field in brackets makes the change a dry run.
    (change $([$dry_run:ident])?, $caller:expr, $message:ident, $rpc:ident) => {{
        let mut message = $message;
        let id = request_id(&mut message.request_id);
        let effect = Effect::Change(&id);
        $(let effect = if message.$dry_run { Effect::None } else { effect };)?
        $caller.change(effect, message, $rpc).await
    }};
}

calls! {
    // Projects, environments, keys and releases.

    /// All projects with their environments.
    fn projects() -> Vec<Project> =
        read admin.list_projects(ListProjectsRequest {}), |response| Ok(response.projects);

    /// The SDK keys of one environment, or all.
    fn keys(message: ListKeysRequest) -> Vec<SdkKey> =
        read admin.list_keys(message), |response| Ok(response.keys);

    /// One page of an environment's history, newest first.
    fn releases(message: ListReleasesRequest) -> ListReleasesResponse =
        read admin.list_releases(message);

    /// One release with its document.
    fn release(message: GetReleaseRequest) -> StoredRelease =
        read admin.get_release(message), |response| response.try_into();

    /// Creates a project.
    fn create_project(message: CreateProjectRequest) -> Project =
        change admin.create_project(message), |response| required(response.project);

    /// Creates an environment in a project.
    fn create_environment(message: CreateEnvironmentRequest) -> Environment =
        change admin.create_environment(message), |response| required(response.environment);

    /// Registers an SDK key whose secret the caller made.
    fn create_key(message: CreateKeyRequest) -> SdkKey =
        change admin.create_key(message), |response| required(response.key);

    /// Revokes an SDK key.
    fn revoke_key(message: RevokeKeyRequest) -> SdkKey =
        change admin.revoke_key(message), |response| required(response.key);

    /// Replaces a key, and returns the new and the old one. The old one stays valid during the overlap.
    fn rotate_key(message: RotateKeyRequest) -> (SdkKey, SdkKey) =
        change admin.rotate_key(message), |response| Ok((required(response.key)?, required(response.old)?));

    // Deletions.

    /// Deletes an environment or an empty project. [`Client::undelete`] brings it back for seven days.
    fn delete(message: DeleteRequest) -> DeleteResponse =
        change[dry_run] admin_v2.delete(message);

    /// Brings back a deleted environment or project.
    fn undelete(message: UndeleteRequest) -> UndeleteResponse =
        change admin_v2.undelete(message);

    /// Drops a deleted environment or project for good, and frees its name.
    fn purge(message: PurgeRequest) -> PurgeResponse =
        change admin_v2.purge(message);

    // Objects, such as gates and flags.

    /// One page of the objects of an environment, by id and without their texts.
    fn objects(message: ListObjectsRequest) -> ListObjectsResponse =
        read admin.list_objects(message);

    /// Like [`Client::objects`], with who gets what and the last changes.
    fn describe_objects(message: DescribeObjectsRequest) -> DescribeObjectsResponse =
        patient_read admin_v2.describe_objects(message);

    /// Compares two environments, and prepares a copy.
    fn compare_objects(message: CompareObjectsRequest) -> CompareObjectsResponse =
        patient_read admin_v2.compare_objects(message);

    /// Lists the JSON Schemas of an environment, or infers them.
    fn schemas(message: ListSchemasRequest) -> ListSchemasResponse =
        patient_read admin_v2.list_schemas(message);

    /// Tells which flags SDKs have used in a period.
    fn describe_use(message: DescribeUseRequest) -> DescribeUseResponse =
        patient_read admin_v2.describe_use(message);

    /// What one user gets from a flag, and why.
    fn try_user(message: TryUserRequest) -> TryUserResponse =
        patient_read admin_v2.try_user(message);

    /// Objects with their texts.
    fn get_objects(message: GetObjectsRequest) -> GetObjectsResponse =
        read admin.get_objects(message);

    /// The references to an object, and those from it.
    fn references(message: ListReferencesRequest) -> ListReferencesResponse =
        read admin.list_references(message);

    // ID lists.

    /// The ID lists of an environment, by name.
    fn id_lists(message: ListIdListsRequest) -> Vec<IdList> =
        read admin.list_id_lists(message), |response| Ok(response.lists);

    // History, pins, queues and mirrors.

    /// One page of an environment's releases with their origins, or of those that changed one object.
    fn history(message: HistoryRequest) -> HistoryResponse =
        patient_read admin_v2.history(message);

    /// The pins and the queues of environments.
    fn environments(message: ListEnvironmentsRequest) -> ListEnvironmentsResponse =
        read admin_v2.list_environments(message);

    /// Describes the named projects, and what they hold of the cluster's bounds.
    fn get_projects(message: GetProjectsRequest) -> GetProjectsResponse =
        read admin_v2.get_projects(message);

    /// Changes the pins, the queue or a setting of an environment.
    fn amend(message: AmendRequest) -> AmendResponse =
        change admin_v2.amend(message);

    /// The mirrored environments with their last looks, from the leader.
    fn mirrors(message: ListMirrorsRequest) -> ListMirrorsResponse =
        ask_leader admin_v2.list_mirrors(message);

    /// Tells the leader of a mirror's look at its source.
    fn report_look(message: ReportLookRequest) -> ReportLookResponse =
        ask_leader admin_v2.report_look(message);

    // Rollouts and their policies.

    /// Records that the current stage of a rollout has passed a required check.
    fn pass_check(message: PassCheckRequest) -> () =
        change admin_v2.pass_check(message), |_| Ok(());

    /// Creates, replaces or removes a policy. It keeps the additions that [`Client::set_policy`] has set.
    fn set_rollout_policy(message: SetRolloutPolicyRequest) -> SetRolloutPolicyResponse =
        change[validate_only] admin.set_rollout_policy(message);

    /// Chooses the policy of an environment.
    fn use_rollout_policy(message: UseRolloutPolicyRequest) -> UseRolloutPolicyResponse =
        change admin.use_rollout_policy(message);

    /// Advances, pauses, resumes or aborts a rollout, and returns it.
    fn change_rollout(message: ChangeRolloutRequest) -> Rollout =
        change admin.change_rollout(message), |response| required(response.rollout);

    // Quotas.

    /// Lists the quotas of projects and keys, and the defaults of the responding node.
    fn list_limits() -> ListLimitsResponse =
        read admin.list_limits(ListLimitsRequest {});

    /// Sets or clears the quota of a project or an SDK key, and returns the quota in force.
    fn set_limit(message: SetLimitRequest) -> Limit =
        change admin.set_limit(message), |response| required(response.limit);

    // Operators, the audit log, and expired keys and tokens.

    /// Returns the operator that this client's token belongs to.
    fn who_am_i() -> Operator =
        read admin.who_am_i(WhoAmIRequest {}), |response| required(response.operator);

    /// Lists the operators that the caller may see, including those configured on the responding node.
    fn operators() -> Vec<Operator> =
        read admin.list_operators(ListOperatorsRequest {}), |response| Ok(response.operators);

    /// Returns a page of the audit log, oldest first: the records after a given one, or the newest.
    fn list_audit(message: ListAuditRequest) -> ListAuditResponse =
        read admin.list_audit(message);

    /// Returns when keys and tokens were last presented to any member. Uses at edges are not included.
    fn last_use(message: GetLastUseRequest) -> GetLastUseResponse =
        read admin.get_last_use(message);

    /// Registers an operator with a token that the caller generated.
    fn create_operator(message: CreateOperatorRequest) -> Operator =
        change admin.create_operator(message), |response| required(response.operator);

    /// Revokes an operator's token.
    fn revoke_operator(message: RevokeOperatorRequest) -> Operator =
        change admin.revoke_operator(message), |response| required(response.operator);

    /// Replaces a token, and returns the new and the old one. The old one stays valid during the overlap.
    fn rotate_operator(message: RotateOperatorRequest) -> (Operator, Operator) =
        change admin.rotate_operator(message),
        |response| Ok((required(response.operator)?, required(response.old)?));

    /// Returns a page of the expired keys and tokens that can be reinstated.
    fn expired(message: ListExpiredRequest) -> ListExpiredResponse =
        read admin.list_expired(message);

    /// Makes an expired key or token valid again.
    fn reinstate(message: ReinstateRequest) -> ReinstateResponse =
        change admin.reinstate(message);

    // Issuers and sign-ins.

    /// Trusts an issuer of identity tokens, or removes it with its rules and tokens.
    fn set_issuer(message: SetIssuerRequest) -> SetIssuerResponse =
        change admin_v2.set_issuer(message);

    /// Sets or removes a rule of an issuer. The tokens that came from its former content end.
    fn set_issuer_rule(message: SetIssuerRuleRequest) -> SetIssuerRuleResponse =
        change admin_v2.set_issuer_rule(message);

    /// Lists the issuers with their rules.
    fn issuers() -> ListIssuersResponse =
        read admin_v2.list_issuers(ListIssuersRequest::default());

    /// Lists the issuers at which a person or a pipeline can sign in. Needs no token.
    fn sign_ins() -> ListSignInsResponse =
        read sign_in.list_sign_ins(ListSignInsRequest::default());

    /// Exchanges an identity token for an operator token that the caller generated. Needs no token.
    fn sign_in(message: SignInRequest) -> SignInResponse =
        change sign_in.sign_in(message);

    /// Ends this client's token, which must come from a sign-in.
    fn sign_out(message: SignOutRequest) -> SignOutResponse =
        change admin_v2.sign_out(message);

    // The cluster itself.

    /// Returns the status of every node, as the responding node sees it. It shows a lost quorum only if no other endpoint
    /// reaches a majority.
    fn cluster_status() -> ClusterStatusResponse =
        status_read admin.cluster_status(ClusterStatusRequest {});

    /// Returns the service level objectives, and the levels that all nodes measured.
    fn service_levels() -> GetServiceLevelsResponse =
        read admin.get_service_levels(GetServiceLevelsRequest {});

    /// Returns the placement policy for the leader.
    fn placement() -> Placement =
        read admin.get_placement(GetPlacementRequest {}), |response| required(response.placement);

    /// Lists the cluster's journal, newest first. A `limit` of 0 means 50, and the maximum is 1000.
    fn events(limit: u32) -> Vec<Event> =
        read admin.list_events(ListEventsRequest { limit }), |response| Ok(response.events);

    /// Starts, renews or ends one node's drill lease. Idempotent. Use a client whose only endpoint is that
    /// node, because other nodes refuse.
    fn hold_drill(message: HoldDrillRequest) -> () =
        ask_node admin.hold_drill(message), |_| Ok(());

    /// Drains or undrains nodes. Returns when the request is committed; [`Client::cluster_status`] shows the
    /// progress.
    fn drain(message: DrainRequest) -> DrainResponse =
        change admin.drain(message);

    /// Sets the preferred regions for the leader, and whether lost voters are replaced.
    fn set_placement(message: SetPlacementRequest) -> Placement =
        change admin.set_placement(message), |response| required(response.placement);

    /// The edges, and the keys and tokens that expire soon.
    fn describe_cluster() -> DescribeClusterResponse =
        read admin_v2.describe_cluster(DescribeClusterRequest::default());

    /// Like [`Client::describe_cluster`], and counts the flags that cannot be stopped without a value.
    fn describe_cluster_with_flags() -> DescribeClusterResponse =
        read admin_v2.describe_cluster({
            let mut message = DescribeClusterRequest::default();
            message.count_unstoppable = true;
            message
        });

    /// Like [`Client::describe_cluster`], with digests of the settings that the voters share, and the ids of removed members.
    fn describe_cluster_with_settings() -> DescribeClusterResponse =
        read admin_v2.describe_cluster({
            let mut message = DescribeClusterRequest::default();
            message.with_settings = true;
            message
        });

    /// Returns the newest document that an edge or an agent has kept through a restore or a recovery.
    fn offer(message: GetOfferRequest) -> GetOfferResponse =
        patient_read admin_v2.get_offer(message);

    /// Raises the cluster's state version. Older programs cannot run the cluster afterwards. It is refused as
    /// `upgrade-needed` while a node is older.
    fn finish_upgrade() -> FinishUpgradeResponse =
        idempotent admin_v2.finish_upgrade(FinishUpgradeRequest::default());
}
