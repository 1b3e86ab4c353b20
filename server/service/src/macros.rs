//! Implements the traits of generated gRPC servers.

/// Implements a generated trait by the type's own `async` methods of the same names.
///
/// Under the lifetime bounds of `#[async_trait]`, rustc proves again and again that all of
/// [`Decider`](crate::decide::Decider) is `Sync`, which takes seconds. `boxed` has no such bounds.
#[macro_export]
macro_rules! grpc_service {
    (impl $service:ident for $server:ident {
        $(type $stream:ident = $items:ty;)?
        $(fn $method:ident($request:ty) -> $response:ty;)+
    }) => {
        const _: () = {
            use tonic::{Request, Response, Status};

            type Reply<'a, T> = futures_util::future::BoxFuture<'a, Result<Response<T>, Status>>;

            impl $service for $server {
                $(type $stream = $items;)?

                $(fn $method<'a: 'b, 'b>(&'a self, call: Request<$request>) -> Reply<'b, $response> {
                    fn boxed(server: &$server, call: Request<$request>) -> Reply<'_, $response> {
                        Box::pin(server.$method(call))
                    }
                    boxed(self, call)
                })+
            }
        };
    };
}
