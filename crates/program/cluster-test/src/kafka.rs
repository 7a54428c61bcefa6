//! Connects the Kafka client, and tries every address that the cluster advertises to it.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use futures_util::future::try_join_all;
use thalweg_client::raw::{self, To};
use thalweg_client::{Client, ClientBuilder};
use thalweg_kafka_codec::messages::{MetadataRequest, MetadataResponse};
use thalweg_proto::admin::v1::{Endpoint, Node};
use thalweg_types::NodeId;
use tokio::net::lookup_host;

use crate::log::{Finding, Timed, timed};
use crate::report::millis;
use crate::run::Test;
use crate::step::{BROKER, Fault, GATEWAY, Steps};
use crate::survey::{Survey, live};

const MAIN_LISTENER: &str = "kafka";
const GRPC_LISTENERS: [&str; 2] = ["public", "internal"];

/// The client retries often, so that a pause measures the cluster and not the client's backoff.
const BACKOFF_MAX: Duration = Duration::from_millis(200);

pub(crate) struct Connected {
    pub(crate) client: Client,
    addresses: String,
}

pub(crate) async fn check(test: &Test<'_>, cluster: &Survey, steps: &Steps) -> Timed<Connected> {
    let addresses = test.kafka_addresses.map_or_else(|| choose(cluster, test.host), str::to_owned);
    let first = addresses.split(',').next().unwrap_or_default();
    let service = advertiser(cluster, first).map_or(GATEWAY, |(node, _)| node.role.as_str());
    let attempt = async || {
        let builder = (test.kafka_client)(&addresses).map_err(Fault::wrong)?;
        let reached = async {
            let client = configured(builder, steps)?.connect().await?;
            let metadata = metadata(&client, To::Any, cluster).await?;
            Ok::<_, Fault>((client, metadata))
        };
        let (client, metadata) = reached.await.map_err(|fault| match test.kafka_addresses {
            Some(_) => fault.reworded(|why| format!("{why}; check --kafka")),
            None => misadvertised(cluster, first, fault),
        })?;
        try_advertised(&client, &metadata, cluster).await?;
        Ok(Connected { client, addresses: addresses.clone() })
    };
    timed("Kafka address", [service], steps.retried(service, "connect by Kafka", attempt)).await
}

/// Whether what the gateways advertise to clients outside the containers leads to the port that is `published` for them.
pub(crate) async fn check_published(
    test: &Test<'_>,
    cluster: &Survey,
    published: SocketAddr,
    steps: &Steps,
) -> Timed<String> {
    let endpoints = live(&cluster.nodes, GATEWAY).flat_map(kafka_endpoints);
    let main = endpoints.filter(|endpoint| endpoint.listener == MAIN_LISTENER);
    let addresses: BTreeSet<_> = main.map(|it| address(&it.host, it.port)).collect();
    let attempt = async || {
        for address in &addresses {
            let tried = Box::pin(try_from_outside(test, cluster, address, published, steps)).await;
            tried.map_err(|fault| misadvertised(cluster, address, fault))?;
        }
        Ok(Vec::from_iter(addresses.clone()).join(","))
    };
    let tried = steps.retried(GATEWAY, "confirm the address for clients outside", attempt);
    timed("published address", [GATEWAY], tried).await
}

/// A loopback address means the containers' machine, which a container cannot reach in that way. So it is compared, and any other is tried.
async fn try_from_outside(
    test: &Test<'_>,
    cluster: &Survey,
    address: &str,
    published: SocketAddr,
    steps: &Steps,
) -> Result<(), Fault> {
    let found: Vec<_> = lookup_host(address).await.into_iter().flatten().collect();
    if let Some(is_right) = leads_to(&found, published) {
        let wrong = || Fault::wrong(format!("the port is published on {published}"));
        return is_right.then_some(()).ok_or_else(wrong);
    }
    let builder = (test.kafka_client)(address).map_err(Fault::wrong)?;
    let reached = async {
        let client = configured(builder, steps)?.connect().await?;
        metadata(&client, To::Any, cluster).await.map(drop)
    };
    reached.await.map_err(|fault: Fault| {
        fault.reworded(|why| {
            format!(
                "{why}. The port is published on {published}. If only containers cannot reach that \
                 address, run the test on their machine"
            )
        })
    })
}

/// Whether a client on the machine itself gets to `published` by one of `found`. `None` unless all of those stay on that machine.
fn leads_to(found: &[SocketAddr], published: SocketAddr) -> Option<bool> {
    let reached = |it: &SocketAddr| match it.ip() {
        ip if ip.is_unspecified() => IpAddr::from(Ipv4Addr::LOCALHOST),
        ip => ip,
    };
    let is_local = !found.is_empty() && found.iter().all(|it| reached(it).is_loopback());
    let is_served = |it: &SocketAddr| {
        it.port() == published.port()
            && (published.ip().is_unspecified() || reached(it) == published.ip())
    };
    is_local.then(|| found.iter().any(is_served))
}

/// The addresses of one Kafka listener of the gateways, or of a standalone server. The listener at `host` is preferred.
fn choose(cluster: &Survey, host: &str) -> String {
    let role = if live(&cluster.nodes, GATEWAY).next().is_some() { GATEWAY } else { BROKER };
    let mut endpoints: Vec<_> = live(&cluster.nodes, role).flat_map(kafka_endpoints).collect();
    endpoints.sort_by_key(|it| (plain(&it.host) != plain(host), it.listener != MAIN_LISTENER));
    let mut addresses = Vec::new();
    for endpoint in &endpoints {
        let address = address(&endpoint.host, endpoint.port);
        if endpoint.listener == endpoints[0].listener && !addresses.contains(&address) {
            addresses.push(address);
        }
    }
    addresses.join(",")
}

fn configured(builder: ClientBuilder, steps: &Steps) -> Result<ClientBuilder, Fault> {
    let request_ms = steps.request_time_ms().to_string();
    let backoff_ms = millis(BACKOFF_MAX).to_string();
    Ok(builder
        .set("client.id", "thalweg-cluster-test")?
        .set("default.api.timeout.ms", &millis(steps.time_max).to_string())?
        .set("request.timeout.ms", &request_ms)?
        .set("socket.connection.setup.timeout.ms", &request_ms)?
        .set("reconnect.backoff.max.ms", &backoff_ms)?
        .set("retry.backoff.max.ms", &backoff_ms)?)
}

async fn try_advertised(
    client: &Client,
    known: &MetadataResponse,
    cluster: &Survey,
) -> Result<(), Fault> {
    let tries = known.brokers.iter().map(|node| async move {
        let tried = metadata(client, To::Node(NodeId(node.node_id)), cluster).await;
        let address = address(&node.host, node.port);
        tried.map(drop).map_err(|fault| misadvertised(cluster, &address, fault))
    });
    try_join_all(tries).await.map(drop)
}

/// Fails if the node is of another cluster, which the run must not touch.
async fn metadata(
    client: &Client,
    to: To<'_>,
    cluster: &Survey,
) -> Result<MetadataResponse, Fault> {
    let request = MetadataRequest { topics: Some(Vec::new()), ..Default::default() };
    let response = raw::connect(client, to).await?.call(request).await?;
    let id = response.cluster_id.as_ref().map(ToString::to_string).unwrap_or_default();
    if id == cluster.id {
        Ok(response)
    } else {
        Err(Fault::wrong(format!("the address leads to another cluster, with the id {id:?}")))
    }
}

/// Adds who advertises the address, and the setting that decides it.
fn misadvertised(cluster: &Survey, address: &str, fault: Fault) -> Fault {
    let Some((Node { role, node_id, .. }, endpoint)) = advertiser(cluster, address) else {
        return fault;
    };
    let setting = match endpoint.listener.as_str() {
        MAIN_LISTENER => format!("{role}.kafka.advertised_host and {role}.kafka.advertised_port"),
        other => format!("the listener {other} in {role}.kafka.listeners"),
    };
    fault.reworded(|why| {
        format!("{why}. The {role} {node_id} advertises {address} to clients; check {setting}")
    })
}

fn advertiser<'a>(cluster: &'a Survey, wanted: &str) -> Option<(&'a Node, &'a Endpoint)> {
    let nodes = [GATEWAY, BROKER].into_iter().flat_map(|role| live(&cluster.nodes, role));
    let mut all = nodes.flat_map(|node| kafka_endpoints(node).map(move |it| (node, it)));
    all.find(|(_, endpoint)| address(&endpoint.host, endpoint.port) == wanted)
}

fn kafka_endpoints(node: &Node) -> impl Iterator<Item = &Endpoint> {
    node.endpoints.iter().filter(|endpoint| !GRPC_LISTENERS.contains(&endpoint.listener.as_str()))
}

fn address(host: &str, port: impl std::fmt::Display) -> String {
    let host = host.trim_matches(['[', ']']);
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// One spelling for each host.
fn plain(host: &str) -> String {
    match host.trim_matches(['[', ']']).to_ascii_lowercase() {
        host if host == "localhost" => "127.0.0.1".to_owned(),
        host => host,
    }
}

impl Finding for Connected {
    fn detail(&self) -> String {
        self.addresses.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(node_id: i32, role: &str, endpoints: &[(&str, &str, u32)]) -> Node {
        let endpoints = endpoints.iter().map(|(listener, host, port)| Endpoint {
            listener: (*listener).to_owned(),
            host: (*host).to_owned(),
            port: *port,
        });
        Node { node_id, role: role.to_owned(), endpoints: endpoints.collect(), ..Node::default() }
    }

    fn with_two_listeners() -> Survey {
        let gateway = |id, host| node(id, GATEWAY, &[("inside", "edge", 9092), ("kafka", host, 1)]);
        let nodes = vec![
            node(1, BROKER, &[("kafka", "broker", 9092)]),
            Node { fenced: true, ..gateway(2, "gone") },
            gateway(3, "::1"),
            gateway(4, "127.0.0.1"),
        ];
        Survey { nodes, ..Survey::default() }
    }

    #[test]
    fn the_gateways_listener_at_the_host_of_the_bootstrap_address_is_chosen() {
        let cluster = with_two_listeners();
        assert_eq!(choose(&cluster, "Edge"), "edge:9092");
        assert_eq!(choose(&cluster, "localhost"), "127.0.0.1:1,[::1]:1");
        assert_eq!(choose(&cluster, "[::1]"), "[::1]:1,127.0.0.1:1");
        assert_eq!(choose(&cluster, "broker"), "[::1]:1,127.0.0.1:1");
    }

    #[test]
    fn a_standalone_server_is_reached_at_its_brokers_kafka_listener() {
        let nodes = vec![node(1, BROKER, &[("public", "here", 50051), ("kafka", "there", 9092)])];
        assert_eq!(choose(&Survey { nodes, ..Survey::default() }, "here"), "there:9092");
    }

    #[test]
    fn a_loopback_address_must_be_the_published_one_and_any_other_must_be_tried() {
        for (found, published, verdict) in [
            ("127.0.0.1:9092", "127.0.0.1:9092", Some(true)),
            ("[::1]:9092 127.0.0.1:9092", "127.0.0.1:9092", Some(true)),
            ("127.0.1.1:9092", "0.0.0.0:9092", Some(true)),
            ("127.0.0.99:9092", "127.0.0.1:9092", Some(false)),
            ("127.0.0.1:9092", "192.0.2.1:9092", Some(false)),
            ("127.0.0.1:9093", "0.0.0.0:9092", Some(false)),
            ("192.0.2.1:9092", "0.0.0.0:9092", None),
            ("", "0.0.0.0:9092", None),
        ] {
            let found: Vec<_> = found.split_whitespace().map(|it| it.parse().unwrap()).collect();
            assert_eq!(leads_to(&found, published.parse().unwrap()), verdict, "{found:?}");
        }
    }

    #[test]
    fn a_further_listener_is_named_with_its_setting() {
        let fault = misadvertised(&with_two_listeners(), "edge:9092", Fault::wrong("refused"));
        assert_eq!(
            fault.to_string(),
            "refused. The gateway 3 advertises edge:9092 to clients; check the listener inside in \
             gateway.kafka.listeners"
        );
    }
}
