//! Feeds `grpc.health.v1`. The server as a whole must be ready, and the SDK services must also be fresh.

use std::convert::Infallible;
use std::time::Duration;

use axum::http::HeaderValue;
use axum::response::Response;
use futures::FutureExt as _;
use meridian_proto::admin::admin_service_server;
use meridian_proto::formats::{HISTORY_METADATA, MISSES_MEMBER_METADATA};
use meridian_replication::Handle;
use tokio::task::unconstrained;
use tonic::service::Routes;
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;
use tower::util::MapResponseLayer;

use super::{SdkService, Services, sdk_services};
use crate::lifecycle::{Health, HealthError, NotServingError};

/// How often the gRPC health service is updated.
const REPORT_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Serving {
    node: bool,
    configs: bool,
    operators: bool,
}

/// A new reporter of tonic says that the server is serving, and the listener may answer before the first update.
pub fn unready_reporter() -> HealthReporter {
    let reporter = HealthReporter::new();
    unconstrained(reporter.set_service_status("", ServingStatus::NotServing))
        .now_or_never()
        .expect("nobody else has the reporter's lock yet");
    reporter
}

/// Updates the health service until the listener stops.
pub async fn report_health(services: Services) -> Result<(), Infallible> {
    let Services { access, health: reporter, foreign, stopping, .. } = services;
    let mut reported = None;
    let mut ticks = tokio::time::interval(REPORT_INTERVAL);
    while stopping.run_until_cancelled(ticks.tick()).await.is_some() {
        let serving = Serving::of(&access.health);
        if reported.replace(serving) != Some(serving) {
            serving.report(&reporter, &foreign).await;
        }
    }
    Serving::default().report(&reporter, &foreign).await;
    Ok(())
}

/// Lets a command compare the histories of its endpoints. That needs no token, because only one history may know it.
pub(super) fn naming_history(health: Routes, member: Option<Handle>) -> Routes {
    let Some(member) = member else { return health };
    let name = move |mut response: Response| {
        let view = member.catalog().view();
        // A node that joins has no history yet.
        if view.revision > 0 {
            response.headers_mut().insert(HISTORY_METADATA, view.directory.version_floor().into());
        }
        if !member.hears_all_members() {
            response.headers_mut().insert(MISSES_MEMBER_METADATA, HeaderValue::from_static("true"));
        }
        response
    };
    health.into_axum_router().route_layer(MapResponseLayer::new(name)).into()
}

impl Serving {
    fn of(health: &Health) -> Self {
        let ready = health.ready();
        // Operators must reach a drained node to undrain it.
        let operators = matches!(
            ready,
            Ok(()) | Err(HealthError::NotServing(NotServingError::Draining | NotServingError::Drained))
        );
        Self { node: ready.is_ok(), configs: ready.is_ok() && health.fresh(), operators }
    }

    async fn report(self, reporter: &HealthReporter, foreign: &[SdkService]) {
        let mut services = vec![
            ("", self.node),
            (admin_service_server::SERVICE_NAME, self.operators),
            (meridian_proto::admin_v2::admin_service_server::SERVICE_NAME, self.operators),
        ];
        services.extend(sdk_services(foreign).iter().map(|service| (service.name, self.configs)));
        for (service, serves) in services {
            let status = if serves { ServingStatus::Serving } else { ServingStatus::NotServing };
            reporter.set_service_status(service, status).await;
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use tonic_health::pb::HealthCheckRequest;
    use tonic_health::pb::health_check_response::ServingStatus as Reported;
    use tonic_health::pb::health_server::Health as _;
    use tonic_health::server::HealthService;

    use super::*;

    #[tokio::test]
    async fn server_is_not_ready_before_the_first_update() {
        let service = HealthService::from_health_reporter(unready_reporter());
        let answer = service.check(tonic::Request::new(HealthCheckRequest::default())).await.unwrap();
        assert_eq!(answer.get_ref().status(), Reported::NotServing);
    }

    #[tokio::test]
    async fn health_reports_every_service() {
        let reporter = HealthReporter::new();
        let service = HealthService::from_health_reporter(reporter.clone());
        let all = Serving { node: true, configs: true, operators: true };
        for serving in
            [all, Serving { configs: false, ..all }, Serving { operators: true, ..Serving::default() }]
        {
            serving.report(&reporter, &crate::protocols::grpc_services()).await;
            for (name, serves) in [
                ("", serving.node),
                ("meridian.config.v1.ConfigService", serving.configs),
                ("meridian.admin.v1.AdminService", serving.operators),
                ("statsig_forward_proxy.StatsigForwardProxy", serving.configs),
                ("flagd.sync.v1.FlagSyncService", serving.configs),
            ] {
                let request = tonic::Request::new(HealthCheckRequest { service: name.to_owned() });
                let expected = if serves { Reported::Serving } else { Reported::NotServing };
                assert_eq!(service.check(request).await.unwrap().get_ref().status(), expected, "{name}");
            }
        }
    }
}
