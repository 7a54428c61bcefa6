//! The console's login at an OpenID Connect provider, and the other settings that it depends on.

use serde::Deserialize;

use crate::check::is_origin;
use crate::error::Problem;
use crate::sections::list;
use crate::{SecretSource, Service, Settings};

/// The console as a client of the provider that `sasl.token.issuer` names.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SingleSignOn {
    /// Empty: there is no single sign-on.
    pub client_id: String,
    #[serde(deserialize_with = "SecretSource::optional")]
    pub client_secret: Option<SecretSource>,
    pub console_url: String,
    #[serde(deserialize_with = "list")]
    pub scopes: Vec<String>,
    token: String,
}

impl SingleSignOn {
    /// Otherwise the access token becomes the session.
    pub fn uses_id_token(&self) -> bool {
        self.token == "id"
    }
}

impl Settings {
    /// Each of these would fail every login, and only after a person has typed a password.
    pub(crate) fn sso_problems(&self, service: Service) -> Vec<Problem> {
        let (sso, token) = (&self.gateway.sso, &self.sasl.token);
        if !matches!(service, Service::Gateway | Service::Standalone) {
            return Vec::new();
        }
        if sso.client_id.is_empty() {
            let is_begun = !sso.console_url.is_empty() || sso.client_secret.is_some();
            let reason = "the other settings of `gateway.sso` need it".to_owned();
            return Vec::from_iter(
                is_begun.then_some(Problem::Needed { key: "gateway.sso.client_id", reason }),
            );
        }
        let url = &sso.console_url;
        let conditions = [
            (
                token.keys.is_some(),
                "sasl.token.keys",
                "single sign-on needs the provider's keys there",
            ),
            (
                token.issuer.starts_with("https://"),
                "sasl.token.issuer",
                "single sign-on needs the provider's https address there",
            ),
            (
                is_origin(url)
                    && (url.starts_with("https://") || !self.operations.protocol.has_tls()),
                "gateway.sso.console_url",
                "single sign-on needs the console's address there, without a path, and with https if \
                 the console has TLS, such as https://thalweg.example.com",
            ),
            (
                !sso.uses_id_token() || token.audience.contains(&sso.client_id),
                "sasl.token.audience",
                "it needs the client id too, because `gateway.sso.token` is `id`",
            ),
            (
                self.sasl.mechanisms.iter().any(|name| name == "OAUTHBEARER"),
                "sasl.mechanisms",
                "single sign-on needs OAUTHBEARER among them",
            ),
            (
                self.protocols(service).iter().any(|(_, protocol)| protocol.has_sasl()),
                "operations.protocol",
                "single sign-on needs SASL_SSL there",
            ),
        ];
        let failed = conditions.into_iter().filter(|(holds, ..)| !holds);
        failed.map(|(_, key, reason)| Problem::Unfit { key, reason }).collect()
    }
}
