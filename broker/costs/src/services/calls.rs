//! A call of any admin RPC, generated from `admin.proto`.

use gateway_core::admin::AdminRequest as _;
use proto::admin::{self, admin_client::AdminClient};
use tonic::transport::Channel;

macro_rules! calls {
    // The only response without an error field.
    (@error Digest $response:ident) => {{
        drop($response);
        None::<admin::Error>
    }};
    (@error $name:ident $response:ident) => {
        $response.error
    };
    ($($name:ident $rpc:ident($request:ident) -> $response:ident;)*) => {
        pub(super) const RPCS: &[&str] = &[$(stringify!($name)),*];

        pub(super) enum Call {
            $($name(Box<admin::$request>),)*
        }

        $(impl From<admin::$request> for Call {
            fn from(request: admin::$request) -> Self {
                Self::$name(Box::new(request))
            }
        })*

        impl Call {
            pub(super) fn rpc(&self) -> &'static str {
                match self {
                    $(Self::$name(_) => stringify!($name),)*
                }
            }

            pub(super) fn lists_all(&self) -> bool {
                match self {
                    $(Self::$name(request) => request.lists_all(),)*
                }
            }

            pub(super) async fn make(self, mut client: AdminClient<Channel>) -> Result<(), String> {
                let error = match self {
                    $(Self::$name(request) => {
                        let response = Box::pin(client.$rpc(*request)).await;
                        let response = response.map_err(|status| status.to_string())?.into_inner();
                        calls!(@error $name response)
                    })*
                };
                error.map_or(Ok(()), |error| Err(error.message))
            }
        }
    };
}
proto::with_admin_rpcs!(calls);
