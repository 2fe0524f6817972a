//! The listeners, limits and metrics that members, edges and agents have in common.

use std::sync::Arc;

use anyhow::Context as _;
use meridian_control::admin::Admin;
use meridian_control::console::Console;
use meridian_control::http::console;
use meridian_control::rollout;
use meridian_control::writes::Writes;
use meridian_replication::platform;
use meridian_serve::admission::{self, Admission, quotas};
use meridian_serve::adoption::AdoptionTracker;
use meridian_serve::auth::{Auth, Denials};
use meridian_serve::config::{Config, IpFilter};
use meridian_serve::derived::Derived;
use meridian_serve::events::upstream::Upstream;
use meridian_serve::events::{self, Events};
use meridian_serve::fullness::Fullness;
use meridian_serve::grpc::{self, Backend};
use meridian_serve::http::cors::Cors;
use meridian_serve::http::heads::Heads;
use meridian_serve::http::routes::Routes;
use meridian_serve::intake::Intake;
use meridian_serve::lifecycle::{Health, ServingState, let_clients_go};
use meridian_serve::listener::{self, ConnectionLimits, Protocol};
use meridian_serve::objects::Objects;
use meridian_serve::observability::metrics::{Metrics, Pusher, Pushes};
use meridian_serve::observability::telemetry::{self, Export, Requests};
use meridian_serve::reads::access::Access;
use meridian_serve::reads::agents::Agents;
use meridian_serve::reads::consistency::{self, ConsistencyChecker, Stamper};
use meridian_serve::reads::countries::Countries;
use meridian_serve::reads::evaluations::{self, Evaluations};
use meridian_serve::reads::payloads::{self, Payloads};
use meridian_serve::reads::streams::Streams;
use meridian_serve::render::cache::Renderings;
use meridian_serve::reviews::Reviews;
use meridian_serve::tls::{self, ServerTls, Tls};
use meridian_serve::{http, protocols};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::adopted;
use crate::http::{admin, openapi};
use crate::server::supervisor::{Policy, Supervisor};

/// The parts that exist before the state is loaded.
pub struct Frontend {
    pub(super) health: Health,
    pub(super) admission: Admission,
    pub(super) requests: Requests,
    pub(super) streams: Arc<Streams>,
    /// Shared by the public listeners.
    pub(super) places: ConnectionLimits,
    pub(super) tls: Tls,
    pub(super) tls_metrics: tls::Metrics,
    pub(super) grpc_metrics: grpc::Metrics,
    pub(super) http_metrics: http::Metrics,
    pub(super) event_metrics: events::Metrics,
    evaluation_metrics: evaluations::Metrics,
    pub(super) export: Option<Export>,
    pub(super) derived: Derived,
    pushes: Pushes,
    consistency_metrics: consistency::Metrics,
    listener_metrics: listener::Metrics,
    rollout_metrics: rollout::Metrics,
    denials: Denials,
    names: http::names::Names,
    objects: Objects,
    payload_metrics: payloads::Metrics,
    renderings: Renderings,
}

impl Frontend {
    /// Reads the certificates and registers the metrics. `descriptors` is the limit of open files.
    pub fn new(config: &Config, descriptors: Option<u64>) -> anyhow::Result<(Self, Metrics)> {
        let tls = tls::open(&config.into())?;
        let health = Health::default();
        let derived = Derived::new(config.limits.cache_bytes);
        let renderings = Renderings::within(&derived);
        let mut metrics = Metrics::new(config, health.clone(), renderings.clone());
        let registry = metrics.registry();
        let admission = Admission::new(&config.limits);
        admission.register(registry);
        registry.register_collector(Box::new(super::log::DroppedLines));
        let telemetry_metrics = telemetry::Metrics::register(registry);
        let requests = Requests::new(&config.telemetry, telemetry_metrics.clone());
        let collector = config.telemetry.collector.as_ref();
        let limits = &config.limits;
        let streams = Streams::register(admission.clone(), registry);
        let places = ConnectionLimits::within(descriptors, limits.connections, limits.connections_per_peer);
        registry.register_collector(Box::new(Fullness::new(
            places.clone(),
            streams.clone(),
            admission.clone(),
        )));
        let frontend = Self {
            health,
            streams,
            admission,
            requests,
            places,
            tls_metrics: tls::Metrics::register(registry, tls.peers()),
            tls,
            grpc_metrics: grpc::Metrics::register(registry, config.counts_requests),
            http_metrics: http::Metrics::register(registry, config.counts_requests),
            event_metrics: events::Metrics::register(registry),
            evaluation_metrics: evaluations::Metrics::register(registry),
            pushes: Pushes::register(registry),
            consistency_metrics: consistency::Metrics::register(registry),
            listener_metrics: listener::Metrics::register(registry),
            names: http::names::Names::new(config.hides_names),
            objects: Objects::within(&derived, registry),
            payload_metrics: payloads::Metrics::register(registry),
            rollout_metrics: rollout::Metrics::register(registry),
            denials: Denials::register(registry),
            renderings,
            derived,
            export: collector
                .map(|collector| Export::start(config, collector, telemetry_metrics))
                .transpose()?,
        };
        Ok((frontend, metrics))
    }

    /// The admin listener starts first and stops last, because it must respond during loading and draining.
    /// It stops when the guard is dropped.
    pub(super) fn start_admin_listener(
        &self,
        config: &Config,
        listener: platform::Bound,
        metrics: &Arc<Metrics>,
        console: &console::Source,
    ) -> anyhow::Result<(impl Future<Output = Result<(), admin::Error>> + Send + use<>, DropGuard)> {
        let places = ConnectionLimits::new(admin::CONNECTIONS, admin::CONNECTIONS);
        let (ip_filter, tls) = (&config.network.admin, self.tls.admin());
        let options = listener::Options {
            // Probes and operators are served while the node drains.
            service: ServingState::default(),
            ..self.options(config, "admin", http::PROTOCOL, ip_filter, places, tls)
        };
        let (health, stopping) = (self.health.clone(), CancellationToken::new());
        let guard = stopping.clone().drop_guard();
        let ended = admin::spawn(
            listener,
            health,
            metrics.clone(),
            self.names.clone(),
            console.clone(),
            options,
            stopping,
        );
        Ok((ended.context("cannot start the admin thread")?, guard))
    }

    /// Has connections of its own, so that browsers take none from probes or SDKs.
    pub(super) fn start_console_listener(
        &self,
        config: &Config,
        listener: platform::Bound,
        console: &console::Source,
        tasks: &Supervisor,
    ) -> anyhow::Result<()> {
        let places = ConnectionLimits::new(console::CONNECTIONS, console::CONNECTIONS);
        let is_loopback = config.listen.console.is_some_and(|address| address.ip().is_loopback());
        let tls = if is_loopback { None } else { self.tls.console() };
        let options = listener::Options {
            // Operators are served while the node drains.
            service: ServingState::default(),
            ..self.options(config, "console", http::PROTOCOL, &config.network.console, places, tls)
        };
        let router = admin::console_alone(console.clone(), self.health.clone());
        let serving = listener::serve_router(adopted(listener)?, router, options, tasks.stopping().clone());
        tasks.spawn("console listener", Policy::Essential, serving);
        Ok(())
    }

    /// Starts the metrics push if it is configured.
    pub(super) fn push_metrics(
        &self,
        config: &Config,
        metrics: Arc<Metrics>,
        tasks: &Supervisor,
    ) -> anyhow::Result<()> {
        if let Some(push) = &config.metrics_push {
            let pusher = Pusher::new(push, metrics, telemetry::resource(config), self.pushes.clone())?;
            tasks.spawn("metrics push", Policy::Dispensable, pusher.run(tasks.stopping().clone()));
        }
        Ok(())
    }

    /// Builds the read context once the state is loaded.
    pub fn access(&self, config: &Config, state: &Backend) -> Arc<Access> {
        let replica = state.replica();
        self.derived.follow(replica.catalog().clone());
        let stamper = Stamper::new(replica.clone(), config.freshness);
        let hashes = config.operator_token_hashes.iter().copied();
        let auth = Auth::new(hashes, replica.catalog().clone(), self.denials.clone())
            .hiding_names(config.hides_names);
        let (auth, upstream) = match state {
            Backend::Agent(_, upstream) => (auth.of_agent(), Some(Upstream::of_agent(upstream.clone()))),
            Backend::Member(_) if config.console_is_open => (auth.with_anonymous_console(), None),
            Backend::Member(_) => (auth, None),
            Backend::Edge(_, upstream) => (auth, Some(Upstream::of_edge(upstream.clone()))),
        };
        let events = Events::new(replica.node_id(), self.event_metrics.clone());
        let adoption = AdoptionTracker::new(replica.catalog().clone(), self.admission.traffic().clone());
        Arc::new(Access {
            auth,
            health: self.health.clone(),
            checker: ConsistencyChecker::new(
                replica.clone(),
                stamper.clone(),
                self.consistency_metrics.clone(),
            ),
            stamper,
            admission: self.admission.clone(),
            intake: Intake::new(events.clone(), adoption.clone(), upstream),
            events,
            objects: self.objects.clone(),
            payloads: Payloads::new(replica.clone(), self.objects.clone(), self.payload_metrics.clone()),
            renderings: self.renderings.clone(),
            streams: self.streams.clone(),
            requests: self.requests.clone(),
            adoption,
            agents: Agents::default(),
            evaluations: Evaluations::new(&self.derived, self.evaluation_metrics.clone()),
            reviews: Reviews::new(&self.derived, &config.countries),
            replica,
        })
    }

    /// Starts the public listeners and their background tasks.
    pub fn start_listeners(
        &self,
        config: &Config,
        state: Backend,
        access: &Arc<Access>,
        (grpc_listener, http_listener, sdk_listener): (
            platform::Bound,
            platform::Bound,
            Option<platform::Bound>,
        ),
        console: &console::Source,
        tasks: &Supervisor,
    ) -> anyhow::Result<()> {
        let (admission, stopping) = (&self.admission, tasks.stopping());
        self.names.open(access);
        super::events::start(config, state.member(), access, &self.event_metrics, tasks)?;
        let countries = Countries::load(&config.countries)?;
        access.evaluations.countries.get_or_init(|| countries);
        let writes = self.start_rollouts(state.clone(), access, tasks);
        let admin = writes
            .map(|writes| Admin::new(writes, config.client_secrets_dir.clone()).with_tls(config.into()));
        let services = grpc::Services {
            state,
            access: access.clone(),
            health: grpc::unready_reporter(),
            foreign: protocols::grpc_services(),
            metrics: self.grpc_metrics.clone(),
            stopping: stopping.clone(),
        };
        if let Some(admin) = admin.clone() {
            console.open(Console::new(admin, config.into(), config.listen, stopping.clone()));
        }
        let (ip_filter, tls) = (&config.network.grpc, self.tls.grpc());
        let options = self.options(config, "grpc", grpc::PROTOCOL, ip_filter, self.places.clone(), tls);
        if let Some(member) = services.state.member() {
            options.counts.report_to(member.public_port());
        }
        let service =
            meridian_control::admin::service(services.clone(), admin).context("cannot serve grpc")?;
        let serving = service.serve(adopted(grpc_listener)?, options, stopping.clone());
        tasks.spawn("grpc listener", Policy::Essential, serving);
        if let Some(sdk_listener) = sdk_listener {
            let (ip_filter, tls) = (&config.network.sdk_grpc, self.tls.grpc());
            let options =
                self.options(config, "sdk_grpc", grpc::PROTOCOL, ip_filter, self.places.clone(), tls);
            let service = grpc::sdk_service(services.clone()).context("cannot serve grpc")?;
            let serving = service.serve(adopted(sdk_listener)?, options, stopping.clone());
            tasks.spawn("sdk grpc listener", Policy::Essential, serving);
        }

        let metrics = self.http_metrics.clone();
        let heads = Heads::new(&config.http);
        let context =
            http::Context { access: access.clone(), heads, metrics, is_tls: self.tls.http().is_some() };
        let configs = Routes::new(context, protocols::http_routes())?;
        let signed = http::bundle::Source {
            configs: configs.clone(),
            access: access.clone(),
            key_file: config.bundle_key_file.clone(),
            cluster_id: config.cluster_id.to_string(),
        };
        let others = openapi::routes()
            .fallback(protocols::no_such_path)
            .merge(http::bundle::routes().with_state(signed))
            .merge(http::events::router(access.clone(), self.event_metrics.clone()))
            .layer(axum::middleware::from_fn_with_state(admission.clone(), http::routes::admit))
            // Exempt from request limits, because a refused probe would move a flood on to the next region.
            .merge(http::health::public_routes().with_state(self.health.clone()));
        let service = http::routes::Service::new(configs, others, Cors::new(&config.http.allowed_origins));
        let (ip_filter, tls) = (&config.network.http, self.tls.http());
        let options = self.options(config, "http", http::PROTOCOL, ip_filter, self.places.clone(), tls);
        let serving = service.serve(adopted(http_listener)?, options, stopping.clone());
        tasks.spawn("http listener", Policy::Essential, serving);

        let quotas = quotas::follow(admission.clone(), access.replica.catalog().clone(), stopping.clone());
        tasks.spawn("quotas", Policy::Essential, quotas);
        tasks.spawn("derived data", Policy::Dispensable, self.derived.clone().run(stopping.clone()));
        tasks.spawn("traffic", Policy::Dispensable, admission.traffic().clone().watch(stopping.clone()));
        // An agent sheds no load and lets no client go, because its application has no other node to ask.
        if !access.auth.is_agent() {
            let pressure = admission::watch_pressure(admission.clone(), stopping.clone());
            tasks.spawn("pressure", Policy::Essential, pressure);
            tasks.spawn("let go", Policy::Essential, let_clients_go(self.health.clone(), stopping.clone()));
        }
        tasks.spawn("health report", Policy::Essential, grpc::report_health(services));
        let certificates = self.tls.clone().watch(self.tls_metrics.clone(), stopping.clone());
        tasks.spawn("certificates", Policy::Dispensable, certificates);
        Ok(())
    }

    /// A member answers the leader's controller and may become it. An edge or an agent reports to its
    /// upstream, and takes no writes.
    fn start_rollouts(&self, state: Backend, access: &Arc<Access>, tasks: &Supervisor) -> Option<Writes> {
        let (adoption, stopping) = (access.adoption.clone(), tasks.stopping().clone());
        tasks.spawn("uptake-sweep", Policy::Dispensable, adoption.clone().sweep(stopping.clone()));
        if let Backend::Edge(replica, upstream) | Backend::Agent(replica, upstream) = &state {
            let offering =
                adoption.offers.clone().send_to(upstream.clone(), replica.clone(), stopping.clone());
            tasks.spawn("offers", Policy::Dispensable, offering);
        }
        match state {
            Backend::Member(handle) => {
                let keeping =
                    adoption.clone().respond_to_peers(&handle, access.objects.clone(), stopping.clone());
                tasks.spawn("usage", Policy::Dispensable, keeping);
                let (objects, metrics) = (access.objects.clone(), self.rollout_metrics.clone());
                let writes = Writes::new(handle.clone(), access.clone());
                let controller =
                    rollout::Controller { handle, writes: writes.clone(), adoption, objects, metrics };
                tasks.spawn("rollouts", Policy::Dispensable, controller.run(stopping));
                Some(writes)
            }
            Backend::Edge(_, upstream) => {
                let reports = adoption.report_to(
                    upstream,
                    access.replica.clone(),
                    access.stamper.freshness(),
                    stopping,
                );
                tasks.spawn("uptake", Policy::Dispensable, reports);
                None
            }
            Backend::Agent(_, upstream) => {
                // Without its reports, the guards would count clients that have ended.
                tasks.spawn("uptake", Policy::Essential, adoption.report_clients_to(upstream, stopping));
                None
            }
        }
    }

    fn options(
        &self,
        config: &Config,
        name: &'static str,
        protocol: Protocol,
        ip_filter: &IpFilter,
        places: ConnectionLimits,
        tls: Option<ServerTls>,
    ) -> listener::Options {
        listener::Options {
            protocol,
            ip_filter: ip_filter.clone(),
            forwarded_header: config.network.forwarded_header,
            places,
            tls,
            handshake_timeout: config.network.handshake_timeout,
            header_timeout: config.network.header_timeout,
            idle_timeout: config.network.idle_timeout,
            floor: config.limits.floor,
            service: self.health.service().clone(),
            age: self.admission.connection_age(),
            counts: self.listener_metrics.of(name),
        }
    }
}
