//! The services on the listener for agents and people: Fleet, Query, health and reflection.
//!
//! Authorization, TLS and the listener itself are in other modules. Use the returned reporter to
//! update the health status.

use std::sync::Arc;

use proto::v1::fleet_server::FleetServer;
use proto::v1::query_server::QueryServer;
use tonic::service::Routes;
use tonic_health::server::HealthReporter;

use crate::access::permission::refusal::Refusals;
use crate::api::fleet::{FleetAddresses, FleetService};
use crate::api::query::QueryService;
use crate::api::receivers::Receivers;
use crate::cluster::registry::keepers::Keepers;

/// Builds the routes. Add more services with [`Routes::add_service`].
pub async fn routes(
    keepers: Arc<Keepers>,
    addresses: FleetAddresses,
    refusals: Arc<Refusals>,
    receivers: Receivers,
) -> Result<(Routes, HealthReporter), tonic_reflection::server::Error> {
    let (health, health_service) = tonic_health::server::health_reporter();
    let fleet = FleetService::service(Arc::clone(&keepers), addresses, refusals);
    let query = QueryService::service(keepers, receivers);
    health.set_serving::<FleetServer<FleetService>>().await;
    health.set_serving::<QueryServer<QueryService>>().await;
    let reflection = || {
        tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(proto::DESCRIPTORS)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
    };
    // Most clients still use the older of the two reflection versions.
    let routes = Routes::new(fleet)
        .add_service(query)
        .add_service(health_service)
        .add_service(reflection().build_v1()?)
        .add_service(reflection().build_v1alpha()?);
    Ok((routes, health))
}
