//! The web console of a process that has a gateway, and who may use it.

use std::error::Error;

use thalweg_console::{Console, Parts, SignOn};
use thalweg_controller_client::ControllerClient;
use thalweg_gateway::GatewayHandle;
use thalweg_metadata_feed::Feed;
use thalweg_oidc::{Https, Provider, Registration, TokenKind};
use thalweg_settings::{OpenListeners, Protocol, SecretSource, Service, Settings};
use thalweg_telemetry::ops::Guard;

use super::error::StartError;
use super::logins;
use super::machine::Machine;
use super::operations::Operations;

/// `None` if it is switched off.
pub(super) fn start(
    settings: &Settings,
    gateway: &GatewayHandle,
    feed: &Feed,
    controller: ControllerClient,
    machine: &Machine,
    operations: &Operations,
) -> Result<Option<Console>, StartError> {
    if !settings.gateway.console {
        return Ok(None);
    }
    let parts = Parts {
        services: gateway.services(),
        authenticator: machine.authenticator.clone(),
        authorizer: machine.authorizer(feed),
        feed: feed.clone(),
        controller,
        clock: machine.clock.clone(),
        expectations: logins::expectations(&settings.sasl.token),
        sign_on: sign_on(settings)?,
    };
    let console = Console::start(parts, guard(settings, machine.service));
    operations.listener().mount(console.router());
    let scheme = if settings.operations.protocol.has_tls() { "https" } else { "http" };
    let url = format!("{scheme}://{}/", operations.listener().local_address());
    tracing::info!(%url, "console is open");
    Ok(Some(console))
}

/// The provider need not answer yet, so that its outage does not keep this process down.
fn sign_on(settings: &Settings) -> Result<Option<SignOn>, StartError> {
    let (sso, tokens) = (&settings.gateway.sso, &settings.sasl.token);
    if sso.client_id.is_empty() {
        return Ok(None);
    }
    let failed =
        |key, reason: &dyn Error| StartError::SingleSignOn { key, reason: reason.to_string() };
    let secret = sso.client_secret.as_ref().map(SecretSource::read).transpose();
    let registration = Registration {
        issuer: tokens.issuer.clone(),
        client_id: sso.client_id.clone(),
        client_secret: secret.map_err(|error| failed("gateway.sso.client_secret", &error))?,
        scopes: sso.scopes.clone(),
        token: if sso.uses_id_token() { TokenKind::Id } else { TokenKind::Access },
    };
    let https =
        Https::new(tokens.ca_file.clone()).map_err(|error| failed("sasl.token.ca_file", &error))?;
    Ok(Some(SignOn {
        provider: Provider { registration, https },
        console_url: sso.console_url.trim_end_matches('/').to_owned(),
    }))
}

/// The console calls the gRPC services, so it must not be easier to reach than their own listener.
pub(super) fn guard(settings: &Settings, service: Service) -> Guard {
    let (grpc, http) = (&settings.gateway.grpc, settings.operations.protocol);
    let needs_certificate =
        grpc.protocol == Protocol::Ssl && settings.tls.is_client_certificate_required;
    Guard {
        has_tls: http.has_tls(),
        needs_identity: http.has_sasl() || grpc.protocol.has_sasl() || needs_certificate,
        trusts_network: settings.security.open == OpenListeners::Accept
            && !grpc.address.ip().to_canonical().is_loopback(),
        // The operator chose the hosts that are advertised to Kafka clients, so no other site controls them.
        host_names: settings
            .kafka_listeners(service)
            .into_iter()
            .map(|it| it.advertised_host)
            .collect(),
        programs: None,
    }
}

#[cfg(test)]
mod tests {
    use thalweg_settings::{Layers, Service};

    use super::*;

    fn guard_with(flags: &[(&'static str, &str)]) -> Guard {
        let set = |layers: Layers, (key, value): &(&'static str, &str)| {
            layers.flag(key, key, Some(*value))
        };
        guard(
            &[("standalone.data_dir", "data")]
                .iter()
                .chain(flags)
                .fold(Layers::new(), set)
                .load(Service::Standalone)
                .unwrap()
                .settings,
            Service::Standalone,
        )
    }

    #[test]
    fn the_console_is_no_way_around_the_grpc_listener() {
        assert!(!guard_with(&[]).needs_identity);
        assert!(guard_with(&[("gateway.grpc.protocol", "SASL_PLAINTEXT")]).needs_identity);
        let accept = ("security.open", "accept");
        assert!(!guard_with(&[accept]).trusts_network);
        assert!(guard_with(&[accept, ("gateway.grpc.address", "0.0.0.0:1")]).trusts_network);
    }
}
