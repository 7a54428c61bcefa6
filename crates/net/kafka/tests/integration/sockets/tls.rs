//! A plain and a TLS listener on one set of threads and limits.

use jiff::{SignedDuration, Timestamp};
use thalweg_kafka::listener::{Listener, start_several};
use thalweg_tls::{
    Acceptor, Application, Authority, ClientCertificates, ClientFiles, Connector, Server,
    ServerFiles, Usage,
};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};

use super::*;

/// Both ends of TLS. The client is `alice`.
fn ends() -> (Acceptor, Connector) {
    let (now, hour) = (Timestamp::now(), SignedDuration::from_hours(1));
    let (validity, hosts) = (now - hour..now + hour, ["localhost".to_owned()]);
    let authority = Authority::new("root", validity.clone()).expect("a root");
    let folder = tempfile::tempdir().expect("a folder");
    let write = |name, text: &str| {
        std::fs::write(folder.path().join(name), text).expect("writes");
        folder.path().join(name)
    };
    let issue = |name, usage| {
        write(name, &authority.issue(name, usage, validity.clone()).expect("issued").together())
    };
    let roots = write("ca", &authority.root().certificate);
    let (own, alice) = (issue("server", Usage::Server(&hosts)), issue("alice", Usage::Client));
    let clients = Some(ClientCertificates { roots: roots.clone(), is_required: true });
    let server = Server::load(ServerFiles { certificate: own.clone(), key: own, clients });
    let files =
        ClientFiles { roots: Some(roots), certificate_and_key: Some((alice.clone(), alice)) };
    (
        Acceptor::new(server.expect("usable"), Application::Kafka, 64),
        Connector::load(&files, Application::Kafka).expect("usable"),
    )
}

/// The correlation id and the length of the next answer.
async fn next_answer(stream: &mut (impl AsyncRead + Unpin)) -> (i32, usize) {
    let length = stream.read_u32().await.expect("a length") as usize;
    let correlation_id = stream.read_i32().await.expect("an id");
    stream.read_exact(&mut vec![0; length - 4]).await.expect("a body");
    (correlation_id, length)
}

#[tokio::test]
async fn listeners_share_their_limits_and_tell_who_came_in_where() {
    let (acceptor, connector) = ends();
    let [plain, secure] = [(); 2].map(|()| Bound::new(LOOPBACK).unwrap());
    let (plain_address, secure_address) = (plain.local_addr(), secure.local_addr());
    let listeners = vec![
        Listener { name: "inside".to_owned(), bound: plain, tls: None, policy: None },
        Listener { name: "outside".to_owned(), bound: secure, tls: Some(acceptor), policy: None },
    ];
    let options = ListenerOptions { connections_per_ip_max: 2, ..ListenerOptions::new(LOOPBACK) };
    let echo = Echo::new();
    let _handle = start_several(listeners, options, Arc::clone(&echo)).unwrap();
    let connect = async |address| tokio::net::TcpStream::connect(address).await.unwrap();

    let mut inside = connect(plain_address).await;
    inside.write_all(&metadata(1)).await.unwrap();
    assert_eq!(next_answer(&mut inside).await.0, 1);
    let mut outside = connector.connect("localhost", connect(secure_address).await).await.unwrap();
    assert!(connector.connect("localhost", connect(secure_address).await).await.is_err());

    // Acknowledged from another thread, and followed by an answer that no socket takes at once.
    outside.write_all(&produce(2, -1, 3 << 20)).await.unwrap();
    outside.flush().await.unwrap();
    while echo.parked.load(Ordering::SeqCst) == 0 {
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    echo.release(1);
    assert_eq!(next_answer(&mut outside).await.0, 2);
    outside.write_all(&[fetch(3, 0, 8 << 20), metadata(4)].concat()).await.unwrap();
    outside.flush().await.unwrap();
    assert!(matches!(next_answer(&mut outside).await, (3, bytes) if bytes > 8 << 20));
    assert_eq!(next_answer(&mut outside).await.0, 4);

    let callers = echo.callers.lock().unwrap();
    let told = |at: usize| (&*callers[at].listener, &*callers[at].identity.principal);
    assert_eq!([told(0), told(1)], [("inside", "User:ANONYMOUS"), ("outside", "User:CN=alice")]);
}
