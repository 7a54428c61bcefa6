//! Connections that are passed on: to whom, and what becomes of them when one side goes.

use tokio::io::AsyncReadExt as _;

use super::*;

/// Sends back what it gets after a byte of its own, so that clients know who they talk to.
async fn gateway(mark: u8) -> (SocketAddr, JoinHandle<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("bound");
    (listener.local_addr().expect("an address"), serve(listener, mark))
}

fn serve(listener: TcpListener, mark: u8) -> JoinHandle<()> {
    tokio::spawn(async move {
        let mut connections = JoinSet::new();
        while let Ok((mut stream, _)) = listener.accept().await {
            connections.spawn(async move {
                stream.write_all(&[mark]).await.expect("marked");
                let (mut read, mut write) = stream.split();
                let _ = tokio::io::copy(&mut read, &mut write).await;
            });
        }
    })
}

fn host(address: SocketAddr) -> HostPort {
    HostPort { host: address.ip().to_string(), port: address.port() }
}

fn hosts(own: &[SocketAddr], fallback: &[SocketAddr]) -> Hosts {
    let [own, fallback] = [own, fallback].map(|it| it.iter().copied().map(host).collect());
    Hosts { own, fallback, fallback_drain_time: Duration::from_millis(100) }
}

fn by_kafka_ports(lists: &[(&[HostPort], &[HostPort])]) -> Serving {
    Serving::new(Arc::default(), Ports::default(), Ports::of(lists))
}

async fn edge(gateways: &[SocketAddr], connections_max: usize) -> (SocketAddr, Forwarder) {
    edge_with(gateways, Serving::default(), connections_max).await
}

async fn edge_with(
    gateways: &[SocketAddr],
    serving: Serving,
    connections_max: usize,
) -> (SocketAddr, Forwarder) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("bound");
    let address = listener.local_addr().expect("an address");
    let hosts = hosts(gateways, &[]);
    let gateways = Gateways::new("test", hosts, serving, false, Metrics::default());
    (address, Forwarder::start(listener, gateways, connections_max))
}

/// A connection, and whom it leads to.
async fn client(edge: SocketAddr) -> (TcpStream, u8) {
    let mut stream = TcpStream::connect(edge).await.expect("connected");
    let mark = stream.read_u8().await.expect("a gateway's mark");
    (stream, mark)
}

#[tokio::test]
async fn an_http_client_gets_a_gateway_that_is_not_ready_only_if_there_is_no_other() {
    let ((starting, _a), (ready, _b)) = (gateway(b'a').await, gateway(b'b').await);
    let closed = tokio::net::TcpSocket::new_v4().expect("a socket");
    closed.bind(([127, 0, 0, 1], 0).into()).expect("bound");
    let kafka = [closed.local_addr().expect("an address"), ready].map(host);
    let serving = || by_kafka_ports(&[(&[starting, ready].map(host), &kafka)]);

    let (edge, _forwarder) = edge_with(&[starting, ready], serving(), 10).await;
    let clients = [client(edge).await, client(edge).await, client(edge).await];
    assert_eq!(clients.map(|(_, mark)| mark), *b"bbb");
    let (edge, _forwarder) = edge_with(&[starting], serving(), 10).await;
    assert_eq!(client(edge).await.1, b'a');
}

#[tokio::test]
async fn an_http_client_gets_a_ready_fallback_gateway_before_an_own_one_that_is_not() {
    let ((starting, _a), (far, _f)) = (gateway(b'a').await, gateway(b'f').await);
    let closed = tokio::net::TcpSocket::new_v4().expect("a socket");
    closed.bind(([127, 0, 0, 1], 0).into()).expect("bound");
    let kafka = host(closed.local_addr().expect("an address"));
    let serving = by_kafka_ports(&[(&[host(starting)], &[kafka]), (&[host(far)], &[host(far)])]);
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("bound");
    let edge = listener.local_addr().expect("an address");
    let gateways =
        Gateways::new("test", hosts(&[starting], &[far]), serving, false, Metrics::default());
    let _forwarder = Forwarder::start(listener, gateways, 10);
    let (mut stream, mark) = client(edge).await;
    assert_eq!(mark, b'f');

    let _ready = serve(closed.listen(64).expect("listening"), b'k');
    let end = timeout(Duration::from_secs(60), stream.read_u8()).await.expect("closed in time");
    assert_eq!(end.expect_err("closed").kind(), io::ErrorKind::UnexpectedEof);
    assert_eq!(client(edge).await.1, b'a');
}

#[tokio::test]
async fn every_byte_goes_both_ways_and_so_does_the_end() {
    let (gateway, _serving) = gateway(b'a').await;
    let (edge, _forwarder) = edge(&[gateway], 10).await;
    let (mut stream, _) = client(edge).await;
    let sent: Vec<u8> = (0..1_000_000_u32).map(|n| (n % 251) as u8).collect();
    let (mut read, mut write) = stream.split();
    let writing = async {
        write.write_all(&sent).await.expect("written");
        write.shutdown().await.expect("ended");
    };
    let mut received = Vec::new();
    let (_, outcome) = tokio::join!(writing, read.read_to_end(&mut received));
    outcome.expect("read to the end");
    assert!(received == sent, "{} of {} bytes came back", received.len(), sent.len());
}

#[tokio::test]
async fn fallback_gateways_serve_only_until_an_own_one_is_back() {
    let (far, _serving_far) = gateway(b'f').await;
    let closed = tokio::net::TcpSocket::new_v4().expect("a socket");
    closed.bind(([127, 0, 0, 1], 0).into()).expect("bound");
    let own = closed.local_addr().expect("an address");
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("bound");
    let edge = listener.local_addr().expect("an address");
    let metrics = Metrics::default();
    let at_fallbacks = || metrics.fallback.get_or_create(&Listener { listener: "test" }).get();
    let hosts = hosts(&[own], &[own, far]);
    let gateways = Gateways::new("test", hosts, Serving::default(), false, metrics.clone());
    let _forwarder = Forwarder::start(listener, gateways, 10);
    let stays_open = async |stream: &mut TcpStream| {
        timeout(Duration::from_millis(300), stream.read_u8()).await.is_err()
    };

    let (mut early, mark) = client(edge).await;
    assert_eq!((mark, at_fallbacks()), (b'f', 1));
    assert!(stays_open(&mut early).await);

    let _serving_own = serve(closed.listen(64).expect("listening"), b'o');
    let mut late = [client(edge).await, client(edge).await, client(edge).await];
    assert_eq!((late.each_ref().map(|(_, mark)| *mark), at_fallbacks()), (*b"ooo", 1));
    let end = timeout(Duration::from_secs(60), early.read_u8()).await.expect("closed in time");
    assert_eq!(end.expect_err("closed").kind(), io::ErrorKind::UnexpectedEof);
    assert!(stays_open(&mut late[0].0).await);
}

#[tokio::test]
async fn connections_are_spread_and_those_that_ended_are_forgotten() {
    let ((a, _serving_a), (b, _serving_b)) = (gateway(b'a').await, gateway(b'b').await);
    let (edge, _forwarder) = edge(&[a, b], 10).await;
    let ((first, one), (_second, other)) = (client(edge).await, client(edge).await);
    assert_ne!(one, other);
    drop(first);
    // Its end is noticed in a moment; until then the next may lead to either.
    let mut kept = Vec::new();
    let next = loop {
        let (stream, mark) = client(edge).await;
        if mark == one {
            break mark;
        }
        kept.push(stream);
        assert!(kept.len() < 8, "nobody is led to the gateway with the fewest connections");
    };
    assert_eq!(next, one);
}

#[tokio::test]
async fn a_gateway_that_is_gone_is_passed_over() {
    let (a, serving_a) = gateway(b'a').await;
    let (b, _serving_b) = gateway(b'b').await;
    serving_a.abort();
    let _ = serving_a.await;
    let (edge, _forwarder) = edge(&[a, b], 10).await;
    for _ in 0..4 {
        assert_eq!(client(edge).await.1, b'b');
    }
}

#[tokio::test]
async fn without_any_gateway_the_client_is_let_go_and_readiness_tells() {
    let (gone, serving) = gateway(b'a').await;
    serving.abort();
    let _ = serving.await;
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("bound");
    let edge = listener.local_addr().expect("an address");
    let gateways =
        Gateways::new("test", hosts(&[gone], &[]), Serving::default(), false, Metrics::default());
    assert_eq!(gateways.reach(&Names::default(), Reach::Ready).await, Reach::NoneReady);
    let forwarder = Forwarder::start(listener, gateways, 10);

    let mut stream = TcpStream::connect(edge).await.expect("connected");
    assert_eq!(stream.read(&mut [0; 1]).await.ok().unwrap_or(0), 0, "nobody is there to answer");
    forwarder.shutdown(Duration::from_millis(10)).await;
}

/// An HTTP listener that gives every request this status.
async fn answering(status: u16) -> (SocketAddr, JoinHandle<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("bound");
    let address = listener.local_addr().expect("an address");
    let serving = async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let length = stream.read(&mut [0; 512]).await.expect("a request");
            assert!(length > 0);
            stream
                .write_all(format!("HTTP/1.0 {status} X\r\n\r\n").as_bytes())
                .await
                .expect("sent");
        }
    };
    (address, tokio::spawn(serving))
}

#[tokio::test]
async fn a_ready_gateway_comes_before_one_that_is_not_and_that_before_a_frozen_one() {
    let frozen = TcpListener::bind("127.0.0.1:0").await.expect("bound");
    let ((unready, _u), (ready, _r)) = (answering(503).await, answering(200).await);
    let http = [frozen.local_addr().expect("an address"), unready, ready].map(host);
    let ((f, _f), (u, _su), (r, _sr)) =
        (gateway(b'f').await, gateway(b'u').await, gateway(b'r').await);
    let probes = Arc::new(Probes::new(http.to_vec(), false));
    probes.ask_all(&Names::default()).await;
    for (count, mark, reach) in
        [(3, b'r', Reach::Ready), (2, b'u', Reach::NoneReady), (1, b'f', Reach::NoneReady)]
    {
        let own = &[f, u, r][..count];
        let serving = || {
            let http_ports = Ports::of(&[(&[f, u, r].map(host), &http)]);
            Serving::new(Arc::clone(&probes), http_ports, Ports::default())
        };
        let (edge, _forwarder) = edge_with(own, serving(), 10).await;
        let clients = [client(edge).await, client(edge).await];
        assert_eq!(clients.map(|(_, mark)| mark), [mark; 2]);
        let gateways = Gateways::new("test", hosts(own, &[]), serving(), false, Metrics::default());
        assert_eq!(gateways.reach(&Names::default(), Reach::NoneReady).await, reach);
    }
}

#[tokio::test]
async fn no_more_connections_are_taken_than_allowed() {
    let (gateway, _serving) = gateway(b'a').await;
    let (edge, forwarder) = edge(&[gateway], 1).await;
    let (first, _) = client(edge).await;
    let mut second = TcpStream::connect(edge).await.expect("in the backlog");
    let waited = timeout(Duration::from_millis(200), second.read_u8()).await;
    assert!(waited.is_err(), "the second one was served beside the first");
    drop(first);
    assert_eq!(second.read_u8().await.expect("served now"), b'a');
    forwarder.shutdown(Duration::from_millis(10)).await;
}
