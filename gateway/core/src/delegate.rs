//! Implements generated gRPC traits by delegation.

/// Implements each listed method of an `#[async_trait]` trait as `$body`, an expression that
/// returns the boxed future of another implementation.
///
/// Unlike an `async fn`, this allocates nothing and instantiates no future in the calling crate.
macro_rules! delegate {
    ($(fn $rpc:ident($this:ident, $call:ident: $request:ty) -> $response:ty $body:block)*) => {$(
        fn $rpc<'this, 'future>(
            &'this self,
            $call: tonic::Request<$request>,
        ) -> $crate::delegate::RpcFuture<'future, $response>
        where
            'this: 'future,
            Self: 'future,
        {
            let $this = self;
            $body
        }
    )*};
}
pub(crate) use delegate;

/// The future that a method of a generated service trait returns.
pub(crate) type RpcFuture<'a, T> =
    futures::future::BoxFuture<'a, Result<tonic::Response<T>, tonic::Status>>;
