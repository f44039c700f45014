//! The gateway's implementations of `Admin`, generated from `admin.proto`. They only delegate.

use std::sync::Arc;

use proto::admin::{self, admin_server::Admin};
use tonic::Request;

use super::{
    AdminFanout, calls,
    protected::{Protected, protect},
    switch::{AdminSwitch, dispatch},
};
use crate::delegate::{RpcFuture, delegate};

/// tonic's server needs a sized service. With a generic one, it would be compiled again in the
/// broker and in the NameServer.
pub(crate) struct DynAdmin(pub(crate) Arc<dyn Admin>);

macro_rules! wrappers {
    ($($name:ident $rpc:ident($request:ident) -> $response:ident;)*) => {
        // These are not generic, so that the code behind them is compiled in this crate.
        $(impl calls::$name {
            fn protect(
                inner: &dyn Admin,
                request: Request<admin::$request>,
            ) -> RpcFuture<'_, admin::$response> {
                Box::pin(protect::<Self>(inner, request))
            }

            fn dispatch<'a>(
                local: Option<&'a dyn Admin>,
                fanout: &'a AdminFanout,
                request: Request<admin::$request>,
            ) -> RpcFuture<'a, admin::$response> {
                dispatch::<Self>(local, fanout, request)
            }
        })*

        impl<A: Admin> Admin for Protected<A> {
            delegate! {$(
                fn $rpc(this, request: admin::$request) -> admin::$response {
                    calls::$name::protect(&this.0, request)
                }
            )*}
        }

        impl<A: Admin> Admin for AdminSwitch<A> {
            delegate! {$(
                fn $rpc(this, request: admin::$request) -> admin::$response {
                    calls::$name::dispatch(Some(&this.local), &this.fanout, request)
                }
            )*}
        }

        impl Admin for AdminFanout {
            delegate! {$(
                fn $rpc(this, request: admin::$request) -> admin::$response {
                    calls::$name::dispatch(None, this, request)
                }
            )*}
        }

        impl Admin for DynAdmin {
            delegate! {$(
                fn $rpc(this, request: admin::$request) -> admin::$response {
                    this.0.$rpc(request)
                }
            )*}
        }
    };
}
proto::with_admin_rpcs!(wrappers);
