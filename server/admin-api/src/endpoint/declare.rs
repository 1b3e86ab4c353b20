//! The macro that declares the operations of one resource.

/// Declares a struct for each operation, and one that lists them all.
///
/// ```text
/// /// The summary. Further paragraphs become the description.
/// [METHOD "/path/ID", Role, EndpointOption…]
/// Name(Body) { id: String, parameter: Type = Param } -> Response;
/// ```
///
/// `(Body)` is optional, and becomes the field `body`. [`super::Value`] has the types of parameters.
/// A parameter's doc comment replaces the description of its optional [`super::Param`].
macro_rules! operations {
    ($resource:ident: $(
        $(#[doc = $doc:literal])+
        [$method:ident $path:literal, $role:ident $(, $option:ident $(($argument:expr))?)*]
        $name:ident $(($body:ty))? {
            $($(#[doc = $about:literal])* $field:ident: $type:ty $(= $param:expr)?),* $(,)?
        } -> $response:ty;
    )+) => {
        use $crate::endpoint::{self, Dispatch, Endpoint, InvalidRequestError, Operation, Request};

        /// The operations of one resource.
        pub struct $resource;

        impl $resource {
            pub(super) const ALL: &[&Endpoint] = &[$($name::ENDPOINT),+];

            /// Dispatches an endpoint of this resource. `to` must serve all of them.
            pub fn dispatch<R>(endpoint: &Endpoint, to: impl $(Dispatch<$name, R> +)+) -> Option<R> {
                match endpoint.name {
                    $(stringify!($name) => Some(Dispatch::<$name, R>::dispatch(to)),)+
                    _ => None,
                }
            }
        }

        $($(#[doc = $doc])+
        #[allow(missing_docs, reason = "shared parameters and bodies have their own descriptions")]
        pub struct $name {
            $($(#[doc = $about])* pub $field: $type,)*
            $(pub body: $body,)?
        }

        #[allow(unused_mut, unused_variables, reason = "some operations have no fields")]
        impl Operation for $name {
            type Response = $response;

            const ENDPOINT: &'static Endpoint = &Endpoint {
                name: stringify!($name),
                doc: concat!($($doc, "\n"),+),
                method: stringify!($method),
                path: $path,
                role: $crate::role::Role::$role,
                params: &[$(endpoint::Param::declare::<$type>(
                    stringify!($field),
                    concat!($($about),*),
                    &[$($param)?],
                )),*],
                options: &[$(endpoint::EndpointOption::$option $(($argument))?),*],
                #[cfg(feature = "schema")]
                schemas: &[|it| it.subschema_for::<$response>() $(, |it| it.subschema_for::<$body>())?],
            };

            fn parse(param: &str, query: &str, body: &[u8]) -> Result<Self, InvalidRequestError> {
                let mut request = Request::parse(Self::ENDPOINT, param, query, body)?;
                Ok(Self {
                    $($field: endpoint::Value::from_text(request.take(stringify!($field))),)*
                    $(body: <$body as endpoint::Body>::parse(body)?,)?
                })
            }

            fn to_request(&self) -> serde_json::Result<Request> {
                let values = vec![$(endpoint::Value::to_text(&self.$field)),*];
                let mut request = Request { endpoint: Self::ENDPOINT, values, body: String::new() };
                $(request.body = <$body as endpoint::Body>::to_json(&self.body)?;)?
                Ok(request)
            }
        })+
    };
}

pub(crate) use operations;
