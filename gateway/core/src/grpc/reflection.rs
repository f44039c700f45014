//! The descriptors of all services, and gRPC server reflection.

use std::sync::{Arc, LazyLock};

use tonic::service::Routes;
use tonic_reflection::{
    pb::{v1, v1alpha},
    server::Builder,
};
use tower::{ServiceExt, service_fn};

pub(super) const DESCRIPTOR_SETS: [&[u8]; 4] = [
    proto::FILE_DESCRIPTOR_SET,
    tonic_health::pb::FILE_DESCRIPTOR_SET,
    v1::FILE_DESCRIPTOR_SET,
    v1alpha::FILE_DESCRIPTOR_SET,
];

pub(super) const V1: &str = v1::server_reflection_server::SERVICE_NAME;
/// Many tools know only this version.
pub(super) const V1_ALPHA: &str = v1alpha::server_reflection_server::SERVICE_NAME;

/// Adds both versions, which list themselves and `services`. They are built at the first call,
/// because their decoded descriptors take 3 MiB.
pub(super) fn add_to(routes: Routes, services: &[&'static str]) -> Routes {
    let services = services.to_vec();
    let built = Arc::new(LazyLock::new(move || build(&services).into_axum_router()));
    let service = service_fn(move |request| LazyLock::force(&built).clone().oneshot(request));
    let router =
        routes.into_axum_router().route_service(&format!("/{V1}/{{*rest}}"), service.clone());
    router.route_service(&format!("/{V1_ALPHA}/{{*rest}}"), service).into()
}

fn build(services: &[&str]) -> Routes {
    let builder = || {
        let names = services.iter().copied().chain([V1, V1_ALPHA]);
        let builder = names.fold(Builder::configure(), Builder::with_service_name);
        DESCRIPTOR_SETS.into_iter().fold(builder, Builder::register_encoded_file_descriptor_set)
    };
    Routes::new(builder().build_v1().expect("compiled descriptors"))
        .add_service(builder().build_v1alpha().expect("compiled descriptors"))
}
