//! Macros that use a type as the strictest application does. Their code is compiled and never run.

/// Takes each struct apart without `..`, and builds it again as a literal.
macro_rules! messages {
    ($($($path:ident)::+ { $($field:ident: $type:ty),* $(,)? })*) => {$(
        const _: fn($($path)::+) -> $($path)::+ = |message| {
            let $($path)::+ { $($field),* } = message;
            $(let $field: $type = $field;)*
            $($path)::+ { $($field),* }
        };
    )*};
}

/// Matches each oneof without a wildcard, and builds each variant again.
macro_rules! oneofs {
    ($($oneof:path { $($variant:ident($type:ty)),* $(,)? })*) => {$(
        const _: fn($oneof) -> $oneof = |oneof| {
            type Oneof = $oneof;
            match oneof {
                $(Oneof::$variant(value) => {
                    let value: $type = value;
                    Oneof::$variant(value)
                })*
            }
        };
    )*};
}

/// Matches each enum without a wildcard, and checks its numbers.
macro_rules! enums {
    ($($enum:path { $($variant:ident = $number:literal),* $(,)? })*) => {$(
        const _: fn($enum) = {
            type Enum = $enum;
            $(assert!(Enum::$variant as i32 == $number);)*
            |value| match value {
                $(Enum::$variant => {})*
            }
        };
    )*};
}

/// Implements a service with exactly these methods, serves it, and calls each method through its client.
macro_rules! service {
    (
        package $package:ident;
        server $server_module:ident::{$service:ident, $server:ident};
        client $client:path;
        calls { $($call:ident($request:ty) -> $response:ty;)* }
        streams { $($open:ident($opening:ty) -> $stream:ident of $item:ty;)* }
    ) => {
        const _: () = {
            use tonic::codegen::BoxStream;
            use tonic::transport::Channel;
            use tonic::{Request, Response, Status, Streaming};
            use $client as Client;
            use $package::*;

            struct Mock;

            #[tonic::async_trait]
            impl $server_module::$service for Mock {
                $(async fn $call(&self, _: Request<$request>) -> Result<Response<$response>, Status> {
                    Err(Status::unimplemented(stringify!($call)))
                })*
                $(
                    type $stream = BoxStream<$item>;

                    async fn $open(&self, _: Request<$opening>) -> Result<Response<Self::$stream>, Status> {
                        Err(Status::unimplemented(stringify!($open)))
                    }
                )*
            }

            const _: fn() -> $server_module::$server<Mock> = || $server_module::$server::new(Mock);

            #[expect(dead_code, reason = "it only has to compile")]
            async fn call_all(mut client: Client<Channel>) -> Result<(), Status> {
                $(let _: Response<$response> = client.$call(<$request>::default()).await?;)*
                $(let _: Response<Streaming<$item>> = client.$open(<$opening>::default()).await?;)*
                Ok(())
            }
        };
    };
}

pub(crate) use {enums, messages, oneofs, service};
