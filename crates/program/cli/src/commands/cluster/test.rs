//! `thalweg cluster test`: gives the crate `cluster-test` its connections and signals, and writes what it reports.

pub(crate) mod arguments;
mod junit;
mod progress;
mod table;

use std::cell::RefCell;
use std::io::Write as _;
use std::time::Duration;

use thalweg_cluster_test::{Event, Gateway, Load, Report, Status};
use thalweg_node::signals::StopSignals;
use thalweg_notation::amounts::counted;
use thalweg_notation::hidden::escaped;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::arguments::values::Bootstrap;
use crate::client::link::direct;
use crate::client::{Failure, Server, wrong_port};
use crate::output;
use crate::pipes::Stdout;
use arguments::{Format, Test};
use progress::Display;

/// A terminal and `docker compose run` may both pass on the same Ctrl-C.
const SAME_SIGNAL_WITHIN: Duration = Duration::from_millis(500);

pub(super) async fn run(
    server: &Server,
    bootstrap: &Bootstrap,
    arguments: Test,
) -> Result<(), Failure> {
    let load = arguments.duration.map(|duration| Load::new(duration.0, arguments.rate));
    let load = load.transpose().map_err(Failure::Usage)?;
    let kafka_client = |addresses: &str| {
        let scheme = if bootstrap.uri.starts_with("https://") { "SSL://" } else { "" };
        direct::builder(&format!("{scheme}{addresses}"), arguments.mechanism.as_deref(), bootstrap)
    };
    // Flags that contradict each other are wrong usage, and not a failed check.
    drop(kafka_client(arguments.kafka_addresses.as_deref().unwrap_or("127.0.0.1:9092"))?);

    let (signalled, signals) = watch::channel(0);
    let stop_signals = StopSignals::listen()?;
    let test = thalweg_cluster_test::Test {
        gateway: Gateway::new(server.channel()),
        host: host(&bootstrap.uri),
        explain: &|status| wrong_port::explain(server.failed(status)).to_string(),
        kafka_addresses: arguments.kafka_addresses.as_deref(),
        edges: arguments.edges.iter().flat_map(|edges| edges.split(',')).collect(),
        published: arguments.published,
        kafka_client: &|addresses| kafka_client(addresses).map_err(|failure| failure.to_string()),
        time_max: arguments.timeout,
        load,
        signals,
    };
    let display = RefCell::new(Display::new(&arguments));
    let observer = |event: Event<'_>| display.borrow_mut().show(event);
    let report = tokio::select! {
        report = thalweg_cluster_test::run(test, &observer) => report,
        never = count_signals(stop_signals, signalled, &display) => never,
    };
    match arguments.format {
        Format::Table => write!(Stdout, "{}", table::summary(&report))?,
        Format::Json => output::write_json(&report)?,
        Format::Junit => write!(Stdout, "{}", junit::document(&report))?,
    }
    if report.passed { Ok(()) } else { Err(Failure::Found(failure(&report))) }
}

async fn count_signals(
    mut signals: StopSignals,
    count: watch::Sender<usize>,
    display: &RefCell<Display>,
) -> ! {
    let mut last: Option<Instant> = None;
    loop {
        let signal = signals.recv().await;
        if last.is_none_or(|last| last.elapsed() > SAME_SIGNAL_WITHIN) {
            last = Some(Instant::now());
            count.send_modify(|count| *count += 1);
            let name = signal.name();
            display
                .borrow_mut()
                .say(&format!("thalweg: {name}: finishing; repeat it to wait less"));
        }
    }
}

/// The last line, which a script's log shows whatever the format of the output.
fn failure(report: &Report) -> String {
    let mut services = Vec::new();
    for service in report.checks.iter().filter_map(|check| check.failed_service.as_deref()) {
        if !services.contains(&service) {
            services.push(service);
        }
    }
    let checks = counted(report.count(Status::Failed), "check");
    match services.as_slice() {
        [] => format!("{checks} failed"),
        _ => format!("{checks} failed, at: {}", services.join(", ")),
    }
}

fn host(uri: &str) -> &str {
    let address = uri.split_once("://").map_or(uri, |(_, address)| address);
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}

/// A server's text must not control the terminal.
fn shown(text: &str) -> String {
    escaped(text, &['\n'])
}
