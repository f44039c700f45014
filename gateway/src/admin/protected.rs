//! Authorizes every admin call, and filters listings.

use std::any::Any;

use proto::{
    acl::Actions,
    admin::{self, admin_server::Admin},
    users::Permission,
};
use tonic::{Request, Response, Status};

use crate::{
    auth::{Access, Declared},
    delegate::{RpcFuture, delegate},
    status,
};

/// Any of these on a topic or consumer group makes it appear in listings.
const VISIBLE: Actions = Actions::LIST.or(Actions::GET).or(Actions::CREATE).or(Actions::UPDATE);

/// An admin service behind access control.
#[derive(Debug)]
pub struct Protected<A>(pub A);

macro_rules! protect {
    ($($name:ident $rpc:ident($request:ident) -> $response:ident;)*) => {
        // Not generic, so that the checks are compiled in this crate.
        $(fn $rpc(
            inner: &dyn Admin,
            request: Request<admin::$request>,
        ) -> RpcFuture<'_, admin::$response> {
            Box::pin(protect(request, |request| inner.$rpc(request)))
        })*

        impl<A: Admin> Admin for Protected<A> {
            delegate! {$(
                fn $rpc(this, request: admin::$request) -> admin::$response {
                    $rpc(&this.0, request)
                }
            )*}
        }
    };
}
proto::with_admin_rpcs!(protect);

async fn protect<R: Declared, T: Any, F: Future<Output = Result<Response<T>, Status>>>(
    mut request: Request<R>,
    call: impl FnOnce(Request<R>) -> F,
) -> Result<Response<T>, Status> {
    let Some(mut access) = request.extensions_mut().remove::<Access>() else {
        return call(request).await;
    };
    access
        .authorize(R::OPERATION, request.get_ref().permissions())
        .map_err(|denial| status::denied(&denial))?;
    request.extensions_mut().insert(access.clone());
    let mut result = call(request).await;
    // Listings made internally by another operation are not filtered.
    if let Ok(response) = &mut result
        && access.operation() == R::OPERATION
    {
        filter(response.get_mut(), &access);
    }
    result
}

fn filter(response: &mut dyn Any, access: &Access) {
    let sees_topic = |name: &str| access.may(&Permission::topic(name, VISIBLE));
    let sees_group = |name: &str| access.may(&Permission::group(name, VISIBLE));
    if let Some(list) = response.downcast_mut::<admin::ListTopicsResponse>() {
        list.topics.retain(|info| info.config.as_ref().is_some_and(|it| sees_topic(&it.topic)));
    } else if let Some(list) = response.downcast_mut::<admin::ListSpecsResponse>() {
        list.topics.retain(|spec| sees_topic(&spec.topic));
        list.groups.retain(|spec| sees_group(&spec.group));
        if let Some(it) = &mut list.listing {
            it.topics.retain(|info| info.config.as_ref().is_some_and(|it| sees_topic(&it.topic)));
            it.queues.retain(|config| sees_topic(&config.topic));
            it.other_hosts.retain(|topic, _| sees_topic(topic));
            it.groups.retain(|config| sees_group(&config.group));
            it.options.retain(|options| sees_group(&options.group));
            it.attributes.retain(|attributes| match attributes.kind() {
                admin::LimitedKind::Topic => sees_topic(&attributes.name),
                _ => sees_group(&attributes.name),
            });
        }
    } else if let Some(list) = response.downcast_mut::<admin::ListQueueConfigsResponse>() {
        list.queues.retain(|config| sees_topic(&config.topic));
    } else if let Some(list) = response.downcast_mut::<admin::ListGroupsResponse>() {
        list.groups.retain(|config| sees_group(&config.group));
    } else if let Some(list) = response.downcast_mut::<admin::ListGroupOptionsResponse>() {
        list.options.retain(|options| sees_group(&options.group));
    } else if let Some(list) = response.downcast_mut::<admin::ListStatsResponse>() {
        // As for DescribeTopic and GroupProgress.
        let describe = Actions::GET.or(Actions::CREATE).or(Actions::UPDATE);
        list.topics.retain(|it| access.may(&Permission::topic(&it.topic, describe)));
        list.groups.retain(|it| access.may(&Permission::group(&it.group, Actions::GET)));
    } else if let Some(list) = response.downcast_mut::<admin::DescribeReplicasResponse>()
        && !access.may(&Permission::cluster(Actions::GET))
    {
        list.groups.iter_mut().for_each(hide_settings);
    } else if let Some(list) = response.downcast_mut::<admin::ListConnectionsResponse>()
        && !access.may(&Permission::cluster(Actions::GET))
    {
        list.conflicts.clear();
        list.connections.retain_mut(|client| {
            client.topics.retain(|topic, _| sees_topic(topic));
            if client.group.is_empty() {
                !client.topics.is_empty()
            } else {
                sees_group(&client.group)
            }
        });
    }
}

/// Leaves the builds, which any user may see.
fn hide_settings(group: &mut admin::ReplicaComparison) {
    group.differences.retain(|difference| difference.setting.is_empty());
    for replica in group.replicas.iter_mut().filter(|replica| !replica.settings.is_empty()) {
        replica.settings.clear();
        replica.problem = "that needs the permission Get on the cluster".to_owned();
    }
}
