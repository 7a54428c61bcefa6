//! Lets clients such as grpcurl ask which services there are and how they are called. Many still speak the protocol's older version.
//!
//! The library ends a stream at the first question that it cannot answer, where the protocol has an `error_response` and goes on. So each
//! question is put to the library as a call of its own.

use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt as _, TryStreamExt as _};
use thalweg_access::Authorizer;
use thalweg_rpc::{GrpcService, Routes};
use tonic::codec::CompressionEncoding::{Gzip, Zstd};
use tonic::{Request, Response, Status, Streaming};
use tonic_reflection::server::{Builder, Error};

use crate::rights::guarded;

/// The reflection service also lists itself.
const NAMES: [&str; 2] =
    ["grpc.reflection.v1.ServerReflection", "grpc.reflection.v1alpha.ServerReflection"];

/// The server of one version. The versions differ only in their names.
macro_rules! server {
    ($version:ident, $library:expr) => {{
        use pb::server_reflection_client::ServerReflectionClient;
        use pb::server_reflection_response::MessageResponse;
        use pb::server_reflection_server::{ServerReflection, ServerReflectionServer};
        use pb::{ServerReflectionRequest as Question, ServerReflectionResponse as Answer};
        use tonic_reflection::pb::$version as pb;

        /// Stands in front of the library's service.
        struct Reflection(GrpcService);

        async fn answer(library: GrpcService, question: Question) -> Result<Answer, Status> {
            let mut client = ServerReflectionClient::new(library);
            let asked = client.server_reflection_info(stream::iter([question.clone()])).await?;
            let answer = asked.into_inner().message().await.map(Option::unwrap_or_default);
            Ok(answer.unwrap_or_else(|status| Answer {
                valid_host: question.host.clone(),
                original_request: Some(question),
                message_response: Some(MessageResponse::ErrorResponse(pb::ErrorResponse {
                    error_code: status.code().into(),
                    error_message: status.message().to_owned(),
                })),
            }))
        }

        #[tonic::async_trait]
        impl ServerReflection for Reflection {
            type ServerReflectionInfoStream = BoxStream<'static, Result<Answer, Status>>;

            async fn server_reflection_info(
                &self,
                questions: Request<Streaming<Question>>,
            ) -> Result<Response<Self::ServerReflectionInfoStream>, Status> {
                let library = self.0.clone();
                let answers =
                    questions.into_inner().and_then(move |it| answer(library.clone(), it));
                Ok(Response::new(answers.boxed()))
            }
        }

        let server = ServerReflectionServer::new(Reflection(GrpcService::new($library)));
        server.accept_compressed(Gzip).accept_compressed(Zstd)
    }};
}

pub(crate) fn with_reflection(routes: Routes, authorizer: &Authorizer) -> Result<Routes, Error> {
    let builder = || {
        let described = Builder::configure()
            .register_encoded_file_descriptor_set(thalweg_proto::FILE_DESCRIPTOR_SET)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
            .register_encoded_file_descriptor_set(tonic_reflection::pb::v1::FILE_DESCRIPTOR_SET)
            .register_encoded_file_descriptor_set(
                tonic_reflection::pb::v1alpha::FILE_DESCRIPTOR_SET,
            );
        // Only what is served here: the descriptors also hold the services nodes use among themselves.
        routes.names().into_iter().chain(NAMES).fold(described, Builder::with_service_name)
    };
    let v1 = server!(v1, builder().build_v1()?);
    let v1alpha = server!(v1alpha, builder().build_v1alpha()?);
    Ok(routes.with(guarded(v1, authorizer)).with(guarded(v1alpha, authorizer)))
}
