//! How clients authenticate to a process: its authenticator, the policy of each listener, and their metrics.

mod keys;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use thalweg_auth::token::Expectations;
use thalweg_env::Clock;
use thalweg_login::{Authenticator, Mechanism, Options, Policy, Tokens};
use thalweg_metadata_core::Endpoint;
use thalweg_panics::essential;
use thalweg_settings::{Service, Settings};
use thalweg_telemetry::{Registry, Scrape as _};

use super::error::StartError;
use keys::KeySource;

#[derive(Debug)]
struct LoginMetrics(Authenticator);

/// Metrics and tokens are left out where no listener of `service` uses them.
pub(super) fn authenticator(
    settings: &Settings,
    service: Service,
    clock: &Arc<dyn Clock>,
    registry: &Registry,
) -> Result<Authenticator, StartError> {
    let (sasl, protocols) = (&settings.sasl, settings.protocols(service));
    let has_sasl = service != Service::Edge && protocols.iter().any(|(_, of)| of.has_sasl());
    let encrypted = protocols.into_iter().filter(|(_, protocol)| protocol.has_tls());
    // Callers know the gRPC listener by the name of its endpoint.
    let name = |(name, _): (String, _)| if name == "grpc" { Endpoint::PUBLIC.into() } else { name };
    let options = Options {
        mechanisms: sasl.mechanisms.iter().filter_map(|name| Mechanism::from_name(name)).collect(),
        session_ms: Some(sasl.session_ms).filter(|ms| *ms > 0),
        encrypted_listeners: encrypted.map(name).collect(),
        allows_cleartext: sasl.allow_cleartext,
        subjects: settings.tls.principal_mapping_rules.parse()?,
        tokens: if has_sasl { tokens(&sasl.token, registry)? } else { None },
        ..Options::default()
    };
    let authenticator = Authenticator::new(options, Arc::clone(clock));
    if has_sasl {
        let metrics = LoginMetrics(authenticator.clone());
        registry.register(|registry| registry.register_collector(Box::new(metrics)));
    }
    Ok(authenticator)
}

/// The policy for client listeners, before any authentication is required on them.
pub(super) fn policy(
    settings: &Settings,
    service: Service,
    authenticator: &Authenticator,
) -> Policy {
    let policy = Policy::new(authenticator.clone());
    match service {
        Service::Gateway | Service::Standalone => policy.with_proxies(&settings.gateway.proxy_from),
        _ => policy,
    }
}

pub(super) fn expectations(settings: &thalweg_settings::Tokens) -> Expectations {
    Expectations {
        issuer: settings.issuer.clone(),
        audience: settings.audience.clone(),
        name_claim: settings.name_claim.clone(),
        groups_claim: Some(settings.groups_claim.clone()).filter(|claim| !claim.is_empty()),
        clock_skew_ms: settings.clock_skew_ms,
    }
}

fn tokens(
    settings: &thalweg_settings::Tokens,
    registry: &Registry,
) -> Result<Option<Tokens>, StartError> {
    let Some(location) = &settings.keys else { return Ok(None) };
    let source = KeySource::open(location, settings.ca_file.clone())
        .map_err(|reason| StartError::TokenKeys { location: location.clone(), reason })?;
    let expectations = expectations(settings);
    expectations.check()?;
    let tokens = Tokens::new(expectations);
    let interval = Duration::from_millis(settings.refresh_interval_ms);
    tokio::spawn(essential(
        "the task that reloads token keys",
        tokens.clone().watch(interval, move || source.clone().read()),
    ));
    let reported = tokens.clone();
    let help = "1 while the token keys cannot be read and the previous ones are kept, otherwise 0";
    registry.register_asked(move || {
        [("login_token_keys_failing", help, reported.is_refresh_failing().into())]
    });
    Ok(Some(tokens))
}

impl Collector for LoginMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let (figures, counter) = (self.0.figures(), MetricType::Counter);
        let help = "Authentications, by method and result";
        let mut attempts = encoder.encode_descriptor("login_attempts", help, None, counter)?;
        for ((method, result), count) in figures.attempts {
            let labels = [("method", method), ("result", result)];
            ConstCounter::new(count).encode(attempts.encode_family(&labels)?)?;
        }
        let help = "Connections closed because too many had not authenticated";
        encoder.counter("login_strangers_refused", help, figures.strangers_refused)?;
        let help = "Connections and streams ended because their session had expired";
        encoder.counter("login_sessions_expired", help, figures.sessions_expired)
    }
}
