//! The certificates of a process: loaded before it binds any address, reloaded while it runs, and reported as metrics.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use thalweg_panics::essential;
use thalweg_settings::{Protocol, Service, Settings};
use thalweg_telemetry::Registry;
use thalweg_tls::{ClientCertificates, Figures, FileError, Server, ServerFiles};

/// The prefix of each metric's name, and the source of the values.
struct TlsMetrics<F>(&'static str, F);

/// `None` if no listener of `service` uses TLS.
pub(super) fn load(
    settings: &Settings,
    service: Service,
    registry: &Registry,
) -> Result<Option<Arc<Server>>, FileError> {
    let tls = &settings.tls;
    let is_used = settings.protocols(service).iter().any(|(_, protocol)| protocol.has_tls());
    let clients = settings.client_protocols(service);
    // The settings have been checked: a TLS listener has a certificate file.
    let Some(certificate) = tls.certificate_file.clone().filter(|_| is_used) else {
        let files = [&tls.certificate_file, &tls.key_file, &tls.client_ca_file];
        let is_set = tls.is_client_certificate_required || files.iter().any(|file| file.is_some());
        // A process without client listeners may just share a settings file with others, so it does not warn.
        if is_set && !clients.is_empty() {
            tracing::warn!("the tls settings have no effect: no listener's protocol has SSL");
        }
        return Ok(None);
    };
    let is_required = tls.is_client_certificate_required;
    for (listener, _) in clients.iter().filter(|(_, of)| is_required && *of == Protocol::Plaintext)
    {
        tracing::warn!(listener, "this PLAINTEXT listener admits clients without a certificate");
    }
    let server = Server::load(ServerFiles {
        key: tls.key_file.clone().unwrap_or_else(|| certificate.clone()),
        certificate,
        clients: tls.client_ca_file.clone().map(|roots| ClientCertificates { roots, is_required }),
    })?;
    tokio::spawn(essential(
        "the task that reloads certificates",
        Arc::clone(&server).watch(Duration::from_millis(tls.reload_interval_ms)),
    ));
    let reported = Arc::clone(&server);
    report(registry, "tls", move || reported.figures());
    Ok(Some(server))
}

/// Exports the values of one set of files as metrics whose names begin with `prefix`.
pub(super) fn report(
    registry: &Registry,
    prefix: &'static str,
    figures: impl Fn() -> Figures + Send + Sync + 'static,
) {
    registry
        .register(|registry| registry.register_collector(Box::new(TlsMetrics(prefix, figures))));
}

impl<F> fmt::Debug for TlsMetrics<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TlsMetrics").field(&self.0).finish()
    }
}

impl<F: Fn() -> Figures + Send + Sync + 'static> Collector for TlsMetrics<F> {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let (prefix, figures) = (self.0, self.1());
        let metrics: [(&str, &str, &dyn EncodeMetric); 4] = [
            (
                "certificate_expiry_time_seconds",
                "When the TLS certificate in use expires, since the Unix epoch",
                &ConstGauge::new(figures.expires_at.as_second()),
            ),
            (
                "reload_failing",
                "1 while the TLS files cannot be used and the previous ones are kept, otherwise 0",
                &ConstGauge::new(i64::from(figures.is_reload_failing)),
            ),
            (
                "handshakes_failed",
                "TLS handshakes that failed or took too long",
                &ConstCounter::new(figures.handshakes_failed),
            ),
            (
                "handshakes_refused",
                "Connections closed because too many TLS handshakes were unfinished",
                &ConstCounter::new(figures.handshakes_refused),
            ),
        ];
        for (name, help, metric) in metrics {
            let name = format!("{prefix}_{name}");
            metric.encode(encoder.encode_descriptor(&name, help, None, metric.metric_type())?)?;
        }
        Ok(())
    }
}
