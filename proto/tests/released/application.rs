//! An application of the released contracts, which must go on compiling. It builds and matches every message
//! by all its fields, matches every enum without a wildcard, and implements and calls every service.
//!
//! - **Public:** `config`, `admin`, `statsig` and `flagd`, which applications reach as `meridian_client::proto`.
//!   Their released types get no new field, variant or method. Add a new message or service instead.
//! - **Internal:** `raft` and `relay`. Only their bytes are promised (`contract.rs`), so they may gain fields.
//!
//! A release adds its new services, and its new types unless they are `#[non_exhaustive]`. It changes no line,
//! because a compile error here also breaks applications.

use std::collections::HashMap;

use meridian_proto::{admin, config, flagd, statsig};
use prost::bytes::Bytes;

use crate::exhaustive::{enums, messages, oneofs, service};

messages! {
    config::GetConfigRequest {
        project: String, environment: String, since_version: u64, demand: Option<config::Demand>,
        takes_patch: bool,
    }
    config::GetConfigResponse {
        release: Option<config::Release>, freshness: Option<config::Freshness>, not_modified: bool,
        document: Bytes, patch: Bytes,
    }
    config::WatchConfigRequest {
        project: String, environment: String, since_version: u64, demand: Option<config::Demand>,
        stamp_interval_ms: u32, takes_patch: bool,
    }
    config::WatchConfigResponse {
        release: Option<config::Release>, freshness: Option<config::Freshness>, not_modified: bool,
        document: Bytes, patch: Bytes,
    }
    config::WatchConfigUpdate {
        release: Option<config::Release>, freshness: Option<config::Freshness>, not_modified: bool,
        document: Bytes, patch: Bytes, report_within_ms: u32,
    }
    config::ReportConfigRequest {
        project: String, environment: String, client_id: u64, version: u64, rejected: Option<String>,
    }
    config::ReportConfigResponse {}
    config::Release {
        version: u64, digest: String, format: i32, size_bytes: u64, author: String, message: String,
        time_ms: u64, rollback_of: u64,
    }
    config::Freshness {
        revision: u64, fresh_as_of_ms: u64, region: String, node: u64, degraded: String,
        staleness_ms: Option<u64>,
    }
    config::Demand { max_staleness_ms: Option<u64>, at_least_version: u64, linearizable: bool }
    config::Stale { freshness: Option<config::Freshness>, version: u64, reason: String }
    admin::Project { name: String, created_at_ms: u64, environments: Vec<admin::Environment> }
    admin::Environment { name: String, created_at_ms: u64, version: u64, format: i32, digest: String }
    admin::CreateProjectRequest { project: String, request_id: String }
    admin::CreateProjectResponse { project: Option<admin::Project> }
    admin::ListProjectsRequest {}
    admin::ListProjectsResponse { projects: Vec<admin::Project> }
    admin::CreateEnvironmentRequest { project: String, environment: String, request_id: String }
    admin::CreateEnvironmentResponse { environment: Option<admin::Environment> }
    admin::SdkKey {
        id: String, prefix: String, project: String, environment: String, label: String, created_at_ms: u64,
        expires_at_ms: Option<u64>,
    }
    admin::CreateKeyRequest {
        project: String, environment: String, secret: String, label: String, request_id: String,
        valid_for_ms: Option<u64>,
    }
    admin::CreateKeyResponse { key: Option<admin::SdkKey> }
    admin::CreateBoundKeyRequest { key: Option<admin::CreateKeyRequest>, targets: Vec<String> }
    admin::CreateBoundKeyResponse { key: Option<admin::SdkKey>, warnings: Vec<admin::Finding> }
    admin::ListKeysRequest { project: String, environment: String }
    admin::ListKeysResponse { keys: Vec<admin::SdkKey> }
    admin::ListKeyTargetsResponse { keys: Vec<admin::KeyTargets> }
    admin::KeyTargets { key: Option<admin::SdkKey>, targets: Vec<String> }
    admin::RevokeKeyRequest { id: String, request_id: String }
    admin::RevokeKeyResponse { key: Option<admin::SdkKey> }
    admin::RotateKeyRequest {
        id: String, secret: String, overlap_ms: u64, valid_for_ms: Option<u64>, request_id: String,
    }
    admin::RotateKeyResponse { key: Option<admin::SdkKey>, old: Option<admin::SdkKey> }
    admin::Operator {
        id: String, name: String, prefix: String, role: i32, projects: Vec<String>, created_at_ms: u64,
        expires_at_ms: Option<u64>, configured: bool,
    }
    admin::WhoAmIRequest {}
    admin::WhoAmIResponse { operator: Option<admin::Operator> }
    admin::CreateOperatorRequest {
        name: String, role: i32, projects: Vec<String>, token: String, valid_for_ms: Option<u64>,
        request_id: String,
    }
    admin::CreateOperatorResponse { operator: Option<admin::Operator> }
    admin::ListOperatorsRequest {}
    admin::ListOperatorsResponse { operators: Vec<admin::Operator> }
    admin::GetLastUseRequest { ids: Vec<String> }
    admin::GetLastUseResponse { last_used_at_ms: HashMap<String, u64>, missing_nodes: Vec<u64> }
    admin::ListExpiredRequest { after_id: String }
    admin::ListExpiredResponse {
        keys: Vec<admin::SdkKey>, operators: Vec<admin::Operator>, next_after_id: String,
    }
    admin::ReinstateRequest { id: String, valid_for_ms: Option<u64>, request_id: String }
    admin::ReinstateResponse { expires_at_ms: Option<u64> }
    admin::RevokeOperatorRequest { id: String, request_id: String }
    admin::RevokeOperatorResponse { operator: Option<admin::Operator> }
    admin::RotateOperatorRequest {
        id: String, token: String, overlap_ms: u64, valid_for_ms: Option<u64>, request_id: String,
    }
    admin::RotateOperatorResponse { operator: Option<admin::Operator>, old: Option<admin::Operator> }
    admin::Quota { requests_per_second: f64, burst: u32 }
    admin::Limit { quota: Option<admin::Quota>, environment: String, target: Option<admin::limit::Target> }
    admin::SetLimitRequest {
        quota: Option<admin::Quota>, request_id: String, target: Option<admin::set_limit_request::Target>,
    }
    admin::SetLimitResponse { limit: Option<admin::Limit> }
    admin::ListLimitsRequest {}
    admin::ListLimitsResponse {
        limits: Vec<admin::Limit>, total: Option<admin::Quota>, peer: Option<admin::Quota>,
        project: Option<admin::Quota>, key: Option<admin::Quota>,
    }
    admin::ListAuditRequest { limit: u32, after_sequence: Option<u64>, project: String }
    admin::ListAuditResponse { records: Vec<admin::AuditRecord>, last_sequence: u64 }
    admin::AuditRecord {
        sequence: u64, time_ms: u64, actor: String, origin: String, action: String, project: String,
        subject: String, before_version: Option<u64>, after_version: Option<u64>, outcome: String,
        detail: String, request_id: String, hash: String,
    }
    admin::VerifyAuditRequest { at_sequence: u64 }
    admin::VerifyAuditResponse {
        node: u64, first_sequence: u64, last_sequence: u64, hash: String, problem: String,
    }
    admin::PublishRequest {
        project: String, environment: String, format: i32, document: Bytes, expect_version: Option<u64>,
        message: String, validate_only: bool, request_id: String,
    }
    admin::PublishResponse { release: Option<config::Release>, warnings: Vec<admin::Finding>, revision: u64 }
    admin::Object {
        id: String, kind: String, digest: String, enabled: Option<bool>, targets: Vec<String>,
        referrers: u32, text: Bytes, elsewhere: Option<bool>,
    }
    admin::Reference { from: String, connection: String, to: String, path: String }
    admin::ListObjectsRequest {
        project: String, environment: String, version: u64, r#type: String, kind: String, contains: String,
        target: String, enabled: Option<bool>, limit: u32, after: String,
    }
    admin::ListObjectsResponse {
        release: Option<config::Release>, objects: Vec<admin::Object>, more: bool, total: u32,
        regions: Vec<String>, kinds: Vec<String>, targets: Vec<String>,
    }
    admin::GetObjectsRequest { project: String, environment: String, version: u64, ids: Vec<String> }
    admin::GetObjectsResponse { release: Option<config::Release>, objects: Vec<admin::Object> }
    admin::ListReferencesRequest {
        project: String, environment: String, version: u64, id: String, connection: String, indirect: bool,
    }
    admin::ListReferencesResponse {
        release: Option<config::Release>, to_it: Vec<admin::Reference>, from_it: Vec<admin::Reference>,
        id: String,
    }
    admin::ChangeObjectsRequest {
        project: String, environment: String, changes: Vec<admin::ObjectChange>, based_on_version: u64,
        message: String, validate_only: bool, request_id: String, format: i32, now_reason: String,
        accept: Vec<String>, again: bool, reason: String,
    }
    admin::ObjectChange { id: String, change: Option<admin::object_change::Change> }
    admin::ChangeObjectsResponse {
        release: Option<config::Release>, changed: Vec<admin::Changed>, warnings: Vec<admin::Finding>,
        diff: String, revision: u64, targets: Vec<admin::Reached>, newest_version: u64,
        everywhere_in_ms: u64, blocks_for_ms: u64, rollout: String,
    }
    admin::Changed { id: String, effect: String }
    admin::Reached { name: String, keys: u32 }
    admin::ListReleasesRequest { project: String, environment: String, limit: u32, before_version: u64 }
    admin::ListReleasesResponse { releases: Vec<config::Release>, next_before_version: u64 }
    admin::GetPayloadRequest {
        project: String, environment: String, version: u64, targets: Vec<String>,
        demand: Option<config::Demand>,
    }
    admin::GetReleaseRequest { project: String, environment: String, version: u64 }
    admin::GetReleaseResponse { release: Option<config::Release>, document: Bytes }
    admin::RollbackRequest {
        project: String, environment: String, to_version: u64, expect_version: Option<u64>, message: String,
        request_id: String,
    }
    admin::RollbackResponse { release: Option<config::Release>, revision: u64 }
    admin::RolloutPolicy {
        name: String, stages: Vec<admin::rollout_policy::Stage>, bake_ms: u64, confirm: bool,
        guards: HashMap<String, String>, switches_now: bool, limits: HashMap<String, u32>,
    }
    admin::rollout_policy::Stage { regions: Vec<String> }
    admin::RolloutPolicyStatus {
        policy: Option<admin::RolloutPolicy>, other_regions: Vec<String>, environments: u32,
    }
    admin::SetRolloutPolicyRequest {
        policy: Option<admin::RolloutPolicy>, remove: bool, force: bool, validate_only: bool,
        request_id: String,
    }
    admin::SetRolloutPolicyResponse { status: Option<admin::RolloutPolicyStatus>, warnings: Vec<String> }
    admin::UseRolloutPolicyRequest {
        project: String, environment: String, policy: String, request_id: String,
    }
    admin::UseRolloutPolicyResponse { status: Option<admin::RolloutPolicyStatus> }
    admin::ListRolloutsRequest { project: String, environment: String, running: bool, version: u64 }
    admin::ListRolloutsResponse {
        policies: Vec<admin::RolloutPolicyStatus>, environments: Vec<admin::EnvironmentRollout>,
        progress: Option<admin::RolloutProgress>, may_be_stale: bool,
    }
    admin::EnvironmentRollout {
        project: String, environment: String, policy: String, rollout: Option<admin::Rollout>,
        reverted_digests: Vec<String>, reverted_reason: String, newest_version: u64,
    }
    admin::Rollout {
        project: String, environment: String, version: u64, newest_version: u64, from_version: u64,
        author: String, message: String, policy: String, state: i32, stage: u32,
        stages: Vec<admin::rollout::Stage>, bake_ms: u64, baked_ms: u64, confirm: bool, reason: String,
        operator: String, hold: String, dry_run: String, digests: Vec<String>,
    }
    admin::rollout::Stage {
        regions: Vec<String>, serves: u64, clients: u64, updated_clients: u64, result: String,
    }
    admin::RolloutProgress {
        state: i32, reason: String, in_first_stage: bool, in_all_regions: bool, clients: u64,
        updated_clients: u64, laggards: Vec<admin::rollout_progress::Laggard>,
    }
    admin::rollout_progress::Laggard { name: String, region: String, key: String, version: u64, why: String }
    admin::ChangeRolloutRequest {
        project: String, environment: String, action: i32, reason: String, version: u64, stage: u32,
        request_id: String,
    }
    admin::ChangeRolloutResponse { rollout: Option<admin::Rollout> }
    admin::IdList { name: String, ids: u64, checksum: u64, changed_at_ms: u64 }
    admin::ChangeIdListRequest {
        project: String, environment: String, name: String, added: Bytes, removed: Bytes, replace: bool,
        expect_checksum: Option<u64>, accept_removal: bool, message: String, request_id: String,
    }
    admin::DeleteIdListRequest {
        project: String, environment: String, name: String, accept_removal: bool, request_id: String,
    }
    admin::IdListChanged { added: u64, removed: u64, ids: u64, created: bool, revision: u64 }
    admin::ListIdListsRequest { project: String, environment: String }
    admin::ListIdListsResponse { lists: Vec<admin::IdList> }
    admin::GetIdListRequest { project: String, environment: String, name: String }
    admin::IdListPart { entries: Bytes }
    admin::GetOutcomeRequest { request_id: String, settle: bool }
    admin::GetOutcomeResponse {
        state: i32, version: u64, time_ms: u64, reason: String, message: String, revision: u64,
    }
    admin::ClusterStatusRequest {}
    admin::ClusterStatusResponse {
        cluster_id: String, answered_by: u64, nodes: Vec<admin::Node>, problems: Vec<String>,
        placement: Option<admin::Placement>, diagnoses: Vec<admin::Diagnosis>,
    }
    admin::Diagnosis { subject: String, severity: i32, seen: String, advice: String, runbook: String }
    admin::ChangeMembersRequest {
        force: bool, validate_only: bool, change: Option<admin::change_members_request::Change>,
    }
    admin::ChangeMembersResponse { members: Vec<admin::Node>, overridden: Vec<String> }
    admin::AddMember { peer_address: String }
    admin::NodeSet { nodes: Vec<u64> }
    admin::ReplaceMember { old: u64, new: u64 }
    admin::TransferLeaderRequest { to: u64 }
    admin::TransferLeaderResponse { leader: u64 }
    admin::DrainRequest { nodes: Vec<u64>, region: String, undrain: bool, force: bool, request_id: String }
    admin::DrainResponse { nodes: Vec<u64> }
    admin::Placement { version: u64, regions: Vec<String>, repair_after_ms: Option<u64> }
    admin::GetPlacementRequest {}
    admin::GetPlacementResponse { placement: Option<admin::Placement> }
    admin::SetPlacementRequest {
        regions: Vec<String>, repair_after_ms: Option<u64>, expect_version: Option<u64>, request_id: String,
    }
    admin::SetPlacementResponse { placement: Option<admin::Placement> }
    admin::ListEventsRequest { limit: u32 }
    admin::ListEventsResponse { events: Vec<admin::Event> }
    admin::Event { sequence: u64, time_ms: u64, actor: String, text: String }
    admin::TailEventsRequest { project: String, after: Vec<admin::EventPosition> }
    admin::TailEventsResponse {
        events: Vec<admin::LiveEvent>, skipped: u64, counts: Option<admin::EventCounts>,
        next: Vec<admin::EventPosition>,
    }
    admin::EventPosition { node: u64, memory: u64, next: u64 }
    admin::LiveEvent {
        time_ms: u64, node: u64, kind: i32, environment: String, name: String, who: String, detail: String,
    }
    admin::EventCounts {
        names: Vec<admin::EventCount>, others: u64, sdk_instances: u64, users: u64, since_ms: u64,
        missing_nodes: Vec<u64>,
    }
    admin::EventCount { name: String, count: u64 }
    admin::HoldDrillRequest {
        node: u64, drill: String, purpose: String, lease_ms: u64, cut_from: Vec<u64>, undrain: Vec<u64>,
    }
    admin::HoldDrillResponse {}
    admin::Drill { id: String, purpose: String, operator: String, cut_from: Vec<u64>, ends_in_ms: u64 }
    admin::BackupRequest {}
    admin::BackupPart { part: Option<admin::backup_part::Part> }
    admin::BackupHeader {
        cluster_id: String, revision: u64, fresh_as_of_ms: u64, size_bytes: u64, software_version: String,
    }
    admin::Node {
        id: u64, region: String, zone: String, role: String, is_leader: bool, term: u64, applied_index: u64,
        lag: u64, fresh_as_of_ms: u64, healthy: bool, pid: u32, grpc_address: String, problem: String,
        state_digest: String, state_index: u64, software_version: String, staleness_ms: Option<u64>,
        service: i32, streams: u64, peer_address: String, wants_vote: bool, answers: Option<admin::Answers>,
        drill: Option<admin::Drill>, vitals: Option<admin::Vitals>, clock_ahead_ms: Option<i64>,
    }
    admin::Vitals {
        clock_ms: u64, disk_free_bytes: u64, disk_total_bytes: u64, data_bytes: u64, open_descriptors: u64,
        descriptors_max: Option<u64>, connections: u64, connections_max: u64, connections_configured: u64,
        heartbeat_interval_ms: u64, election_timeout_max_ms: u64, certificates: Vec<admin::Certificate>,
        round_trips: Vec<admin::RoundTrip>, configuration_warnings: Vec<String>,
    }
    admin::Certificate { setting: String, expires_at_ms: u64 }
    admin::RoundTrip { node: u64, micros: u64 }
    admin::Answers { good: u64, failed: u64, window_ms: u64 }
    admin::GetServiceLevelsRequest {}
    admin::GetServiceLevelsResponse {
        cluster_id: String, answered_by: u64, missing_nodes: Vec<u64>, objectives: Vec<admin::Objective>,
        levels: Vec<admin::ServiceLevel>,
    }
    admin::Objective {
        slo: String, plane: String, good: String, allowed_per_million: u32, within_ms: Option<u64>,
    }
    admin::ServiceLevel {
        slo: String, region: String, project: String, good: u64, bad: u64, budget_left: f64,
        burn_rates: Vec<admin::BurnRate>, alert: String,
    }
    admin::BurnRate { window: String, rate: f64 }
    admin::Finding { path: String, rule: String, message: String, severity: i32 }
    admin::Refusal { reason: String, findings: Vec<admin::Finding>, current_version: u64 }
    statsig::ConfigSpecRequest {
        sdk_key: String, since_time: Option<u64>, version: Option<i32>, zstd_dict_id: Option<String>,
    }
    statsig::ConfigSpecResponse { spec: String, last_updated: u64, zstd_dict_id: Option<String> }
    flagd::SyncFlagsRequest { provider_id: String, selector: String }
    flagd::SyncFlagsResponse { flag_configuration: String, sync_context: Option<prost_types::Struct> }
    flagd::FetchAllFlagsRequest { provider_id: String, selector: String }
    flagd::FetchAllFlagsResponse { flag_configuration: String }
    flagd::GetMetadataRequest {}
    flagd::GetMetadataResponse { metadata: Option<prost_types::Struct> }
}

oneofs! {
    admin::limit::Target { Project(String), Key(String) }
    admin::set_limit_request::Target { Project(String), Key(String) }
    admin::object_change::Change { Put(Bytes), Merge(Bytes), Enabled(bool), Delete(bool), AsInVersion(u64) }
    admin::change_members_request::Change {
        Add(admin::AddMember), Promote(admin::NodeSet), Demote(admin::NodeSet), Remove(admin::NodeSet),
        Replace(admin::ReplaceMember),
    }
    admin::backup_part::Part { Header(admin::BackupHeader), Chunk(Bytes) }
}

enums! {
    config::Format { Unspecified = 0, Json = 1, Statsig = 2, Flagd = 3 }
    admin::rollout::State {
        Unspecified = 0, Baking = 1, Paused = 2, Done = 3, Reverted = 4, Aborted = 5, Superseded = 6,
    }
    admin::change_rollout_request::Action { Unspecified = 0, Advance = 1, Pause = 2, Resume = 3, Abort = 4 }
    admin::get_outcome_response::State {
        Unspecified = 0, Undecided = 1, Done = 2, Refused = 3, Abandoned = 4,
    }
    admin::diagnosis::Severity { Unspecified = 0, Ok = 1, Warning = 2, NeedsHuman = 3 }
    admin::live_event::Kind { Unspecified = 0, Change = 1, Connect = 2, Reject = 3, Exposure = 4, Custom = 5 }
    admin::node::Service { Unspecified = 0, Serving = 1, Draining = 2, Drained = 3 }
    admin::finding::Severity { Unspecified = 0, Warning = 1, Error = 2 }
    admin::Role { Unspecified = 0, Reader = 1, Publisher = 2, Admin = 3, Edge = 4 }
    statsig::config_spec_request::ApiVersion { NoVersion = 0, V1 = 1, V2 = 2 }
}

service! {
    package config;
    server config_service_server::{ConfigService, ConfigServiceServer};
    client config_service_client::ConfigServiceClient;
    calls {
        get_config(GetConfigRequest) -> GetConfigResponse;
        report_config(ReportConfigRequest) -> ReportConfigResponse;
    }
    streams {
        watch_config(WatchConfigRequest) -> WatchConfigStream of WatchConfigResponse;
    }
}

service! {
    package config;
    server watch_service_server::{WatchService, WatchServiceServer};
    client watch_service_client::WatchServiceClient;
    calls {}
    streams {
        watch(WatchConfigRequest) -> WatchStream of WatchConfigUpdate;
    }
}

service! {
    package admin;
    server admin_service_server::{AdminService, AdminServiceServer};
    client admin_service_client::AdminServiceClient;
    calls {
        create_project(CreateProjectRequest) -> CreateProjectResponse;
        list_projects(ListProjectsRequest) -> ListProjectsResponse;
        create_environment(CreateEnvironmentRequest) -> CreateEnvironmentResponse;
        create_key(CreateKeyRequest) -> CreateKeyResponse;
        create_bound_key(CreateBoundKeyRequest) -> CreateBoundKeyResponse;
        list_keys(ListKeysRequest) -> ListKeysResponse;
        list_key_targets(ListKeysRequest) -> ListKeyTargetsResponse;
        revoke_key(RevokeKeyRequest) -> RevokeKeyResponse;
        rotate_key(RotateKeyRequest) -> RotateKeyResponse;
        who_am_i(WhoAmIRequest) -> WhoAmIResponse;
        create_operator(CreateOperatorRequest) -> CreateOperatorResponse;
        list_operators(ListOperatorsRequest) -> ListOperatorsResponse;
        revoke_operator(RevokeOperatorRequest) -> RevokeOperatorResponse;
        rotate_operator(RotateOperatorRequest) -> RotateOperatorResponse;
        get_last_use(GetLastUseRequest) -> GetLastUseResponse;
        list_expired(ListExpiredRequest) -> ListExpiredResponse;
        reinstate(ReinstateRequest) -> ReinstateResponse;
        set_limit(SetLimitRequest) -> SetLimitResponse;
        list_limits(ListLimitsRequest) -> ListLimitsResponse;
        publish(PublishRequest) -> PublishResponse;
        get_payload(GetPayloadRequest) -> config::GetConfigResponse;
        list_releases(ListReleasesRequest) -> ListReleasesResponse;
        get_release(GetReleaseRequest) -> GetReleaseResponse;
        rollback(RollbackRequest) -> RollbackResponse;
        set_rollout_policy(SetRolloutPolicyRequest) -> SetRolloutPolicyResponse;
        use_rollout_policy(UseRolloutPolicyRequest) -> UseRolloutPolicyResponse;
        list_rollouts(ListRolloutsRequest) -> ListRolloutsResponse;
        change_rollout(ChangeRolloutRequest) -> ChangeRolloutResponse;
        list_objects(ListObjectsRequest) -> ListObjectsResponse;
        get_objects(GetObjectsRequest) -> GetObjectsResponse;
        list_references(ListReferencesRequest) -> ListReferencesResponse;
        change_objects(ChangeObjectsRequest) -> ChangeObjectsResponse;
        change_id_list(ChangeIdListRequest) -> IdListChanged;
        delete_id_list(DeleteIdListRequest) -> IdListChanged;
        list_id_lists(ListIdListsRequest) -> ListIdListsResponse;
        get_outcome(GetOutcomeRequest) -> GetOutcomeResponse;
        cluster_status(ClusterStatusRequest) -> ClusterStatusResponse;
        get_service_levels(GetServiceLevelsRequest) -> GetServiceLevelsResponse;
        change_members(ChangeMembersRequest) -> ChangeMembersResponse;
        transfer_leader(TransferLeaderRequest) -> TransferLeaderResponse;
        drain(DrainRequest) -> DrainResponse;
        get_placement(GetPlacementRequest) -> GetPlacementResponse;
        set_placement(SetPlacementRequest) -> SetPlacementResponse;
        list_events(ListEventsRequest) -> ListEventsResponse;
        hold_drill(HoldDrillRequest) -> HoldDrillResponse;
        list_audit(ListAuditRequest) -> ListAuditResponse;
        verify_audit(VerifyAuditRequest) -> VerifyAuditResponse;
    }
    streams {
        get_id_list(GetIdListRequest) -> GetIdListStream of IdListPart;
        tail_events(TailEventsRequest) -> TailEventsStream of TailEventsResponse;
        backup(BackupRequest) -> BackupStream of BackupPart;
    }
}

service! {
    package statsig;
    server statsig_forward_proxy_server::{StatsigForwardProxy, StatsigForwardProxyServer};
    client statsig_forward_proxy_client::StatsigForwardProxyClient;
    calls {
        get_config_spec(ConfigSpecRequest) -> ConfigSpecResponse;
    }
    streams {
        stream_config_spec(ConfigSpecRequest) -> StreamConfigSpecStream of ConfigSpecResponse;
    }
}

service! {
    package flagd;
    server flag_sync_service_server::{FlagSyncService, FlagSyncServiceServer};
    client flag_sync_service_client::FlagSyncServiceClient;
    calls {
        fetch_all_flags(FetchAllFlagsRequest) -> FetchAllFlagsResponse;
        get_metadata(GetMetadataRequest) -> GetMetadataResponse;
    }
    streams {
        sync_flags(SyncFlagsRequest) -> SyncFlagsStream of SyncFlagsResponse;
    }
}

const _: () = {
    const fn serializes<T: serde::Serialize>() {}
    const fn deserializes<T: serde::de::DeserializeOwned>() {}
    serializes::<(admin::Answers, admin::Certificate, admin::Drill, admin::Event, admin::EventCount)>();
    serializes::<(admin::Placement, admin::Quota, admin::RoundTrip, admin::SdkKey, admin::Vitals)>();
    deserializes::<admin::Quota>();
};
