//! The header with which every call of a client command logs in.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use tonic::metadata::AsciiMetadataValue;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::{Request, Status};

use super::Failure;
use crate::cli::connection::Login;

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
