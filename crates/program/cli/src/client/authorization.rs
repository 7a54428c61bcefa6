//! The header with which every call of a client command logs in.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use thalweg_rpc::HEADER_LIST_BYTES_MAX;
use tonic::metadata::AsciiMetadataValue;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::{Request, Status};

use super::Failure;
use crate::arguments::connection::Login;

pub(crate) type Channel = InterceptedService<tonic::transport::Channel, Authorization>;

#[derive(Debug, Clone)]
pub(crate) struct Authorization(Option<AsciiMetadataValue>);

impl Authorization {
    pub(super) fn of(login: Option<&Login>) -> Result<Self, Failure> {
        let text = match login {
            None => return Ok(Self(None)),
            Some(Login::Password { user, password }) => {
                format!("Basic {}", STANDARD.encode(format!("{user}:{}", password.expose())))
            }
            // Far beyond the limit, a server can no longer name the cause.
            Some(Login::Token(token)) if token.expose().len() > HEADER_LIST_BYTES_MAX as usize => {
                return Err(Failure::Usage(format!(
                    "the token is too large for gRPC: it has {} bytes, and the limit for all \
                     headers is {HEADER_LIST_BYTES_MAX}; have its issuer send fewer claims",
                    token.expose().len()
                )));
            }
            Some(Login::Token(token)) => format!("Bearer {}", token.expose()),
        };
        let mut value = AsciiMetadataValue::try_from(text)
            .map_err(|_| Failure::Usage("the token has characters that no token has".to_owned()))?;
        // Keeps it out of `Debug` texts and of HTTP/2's table of headers.
        value.set_sensitive(true);
        Ok(Self(Some(value)))
    }
}

impl Interceptor for Authorization {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(value) = &self.0 {
            request.metadata_mut().insert("authorization", value.clone());
        }
        Ok(request)
    }
}
