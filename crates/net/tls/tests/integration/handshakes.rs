//! Who gets in, as whom, and for how long.

use std::io::ErrorKind;
use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::{Duration, SystemTime};

use rustls::{HandshakeKind, NamedGroup};
use thalweg_tls::{
    Acceptor, Application, ClientFiles, ConnectError, Connector, HandshakeThreads, Issued, Server,
    ServerStream, Usage,
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};
use tokio::time::Instant;
use tokio_rustls::client::TlsStream;

use crate::{DAY, Folder, seconds};

type Ends = (Option<ServerStream<DuplexStream>>, Result<TlsStream<DuplexStream>, ConnectError>);

fn connector(folder: &Folder, own: Option<&Issued>) -> Connector {
    let own = own.map(|own| folder.write("client.pem", own.together()));
    let files = ClientFiles {
        roots: Some(folder.path("ca.pem")),
        certificate_and_key: own.map(|own| (own.clone(), own)),
    };
    Connector::load(&files, Application::Grpc).expect("usable files")
}

fn acceptor(server: &Arc<Server>) -> Acceptor {
    Acceptor::new(Arc::clone(server), Application::Grpc, 16)
}

async fn connect(server: &Arc<Server>, connector: &Connector, host: &str) -> Ends {
    let (near, far) = duplex(64 * 1024);
    let acceptor = acceptor(server);
    let (accepted, connected) =
        tokio::join!(Box::pin(acceptor.accept(far, None)), Box::pin(connector.connect(host, near)));
    (accepted, connected)
}

fn client(folder: &Folder, seconds_left: i64) -> Issued {
    let validity = seconds(-DAY, seconds_left);
    folder.authority.issue("alice", Usage::Client, validity).expect("a certificate")
}

#[tokio::test(start_paused = true)]
async fn a_certificate_names_its_client_and_is_demanded_only_if_required() {
    let folder = Folder::new();
    let (optional, required) = (folder.load(false).unwrap(), folder.load(true).unwrap());
    let (nobody, alice) =
        (connector(&folder, None), connector(&folder, Some(&client(&folder, DAY))));
    let principal = |ends: Ends| ends.0.unwrap().identity().principal.to_string();
    assert_eq!(principal(connect(&optional, &nobody, "localhost").await), "User:ANONYMOUS");
    assert_eq!(principal(connect(&optional, &alice, "localhost").await), "User:CN=alice");
    assert_eq!(principal(connect(&required, &alice, "localhost").await), "User:CN=alice");
    let refused = connect(&required, &nobody, "localhost").await;
    assert!(matches!(refused, (None, Err(ConnectError::CertificateRequired))));
}

#[tokio::test(start_paused = true)]
async fn a_wrong_client_certificate_is_refused_even_if_none_is_required() {
    let folder = Folder::new();
    let server = folder.load(false).unwrap();
    let expiring = connector(&folder, Some(&client(&folder, 2)));
    let expired_by = SystemTime::now() + Duration::from_secs(3);
    let foreign = connector(&folder, Some(&client(&Folder::new(), DAY)));
    let of_a_server = connector(&folder, Some(&folder.server_pair(seconds(-DAY, DAY))));
    // Certificates go by the real clock.
    std::thread::sleep(expired_by.duration_since(SystemTime::now()).unwrap_or_default());
    for wrong in [foreign, of_a_server, expiring] {
        let refused = connect(&server, &wrong, "localhost").await;
        assert!(matches!(refused, (None, Err(ConnectError::CertificateRejected(_)))));
    }
    assert_eq!(server.figures().handshakes_failed, 3);
}

#[tokio::test(start_paused = true)]
async fn a_client_checks_the_root_and_the_host() {
    let folder = Folder::new();
    let server = folder.load(false).unwrap();
    let stranger = connect(&server, &connector(&Folder::new(), None), "localhost").await;
    assert!(matches!(stranger, (None, Err(ConnectError::Untrusted))));
    let elsewhere = connect(&server, &connector(&folder, None), "127.0.0.1").await;
    assert!(matches!(elsewhere, (None, Err(ConnectError::OtherHost(_)))));
}

#[tokio::test(start_paused = true)]
async fn a_connection_ends_when_its_certificate_expires() {
    let folder = Folder::new();
    let alice = connector(&folder, Some(&client(&folder, DAY)));
    let (accepted, _client) = connect(&folder.load(true).unwrap(), &alice, "localhost").await;
    let (mut accepted, begun) = (accepted.unwrap(), Instant::now());
    assert_eq!(accepted.read_u8().await.unwrap_err().kind(), ErrorKind::PermissionDenied);
    assert!(begun.elapsed().as_secs().abs_diff(86_400) < 60, "{:?}", begun.elapsed());
    assert_eq!(accepted.write_u8(1).await.unwrap_err().kind(), ErrorKind::PermissionDenied);
}

#[tokio::test(start_paused = true)]
async fn a_reload_changes_new_connections_and_leaves_open_ones() {
    let (old, new) = (Folder::new(), Folder::new());
    let server = old.load(false).unwrap();
    let (accepted, open) = connect(&server, &connector(&old, None), "localhost").await;
    old.install(&new.server_pair(seconds(-DAY, DAY)));
    server.reload();
    assert!(connect(&server, &connector(&new, None), "localhost").await.1.is_ok());
    assert!(connect(&server, &connector(&old, None), "localhost").await.1.is_err());

    let (mut accepted, mut open) = (accepted.unwrap(), open.unwrap());
    open.write_u8(7).await.unwrap();
    // Without a goodbye, which is an ordinary end.
    drop(open);
    let mut received = Vec::new();
    accepted.read_to_end(&mut received).await.unwrap();
    assert_eq!(received, [7]);
}

#[tokio::test(start_paused = true)]
async fn a_slow_handshake_ends_after_ten_seconds_and_holds_its_place_until_then() {
    let server = Folder::new().load(false).unwrap();
    let acceptor = acceptor(&server);
    let (mut near, far) = duplex(1024);
    let begun = Instant::now();
    let trickle = async {
        // The header of a record of 512 bytes.
        near.write_all(&[0x16, 3, 1, 2, 0]).await.unwrap();
        while near.write_u8(1).await.is_ok() {
            assert!(Box::pin(acceptor.accept(duplex(1).0, None)).await.is_none());
            tokio::time::sleep(Duration::from_secs(3)).await;
        }
    };
    let accept = async { (Box::pin(acceptor.accept(far, None)).await.is_none(), begun.elapsed()) };
    let (ended, ()) = tokio::join!(biased; accept, trickle);
    assert_eq!(ended, (true, Duration::from_secs(10)));
    let figures = server.figures();
    assert_eq!((figures.handshakes_failed, figures.handshakes_refused), (1, 4));
}

#[tokio::test]
async fn a_client_that_also_lists_p384_gets_x25519_without_another_round_trip() {
    let folder = Folder::new();
    let (_, connected) =
        connect(&folder.load(false).unwrap(), &connector(&folder, None), "localhost").await;
    let (_, session) = connected.unwrap().into_inner();
    assert_eq!(session.negotiated_key_exchange_group().unwrap().name(), NamedGroup::X25519);
    assert_eq!(session.handshake_kind(), Some(HandshakeKind::Full));
}

#[tokio::test]
async fn a_handshake_on_other_threads_needs_nothing_of_the_callers_and_ends_with_its_future() {
    let folder = Folder::new();
    let threads = Arc::new(HandshakeThreads::start().unwrap());
    let acceptor = acceptor(&folder.load(false).unwrap()).on(threads);
    let begin = |far| {
        let mut accepting = Box::pin(acceptor.accept(far, None));
        assert!(accepting.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        accepting
    };
    let (near, far) = duplex(64 * 1024);
    let accepting = begin(far);
    let _client = Box::pin(connector(&folder, None).connect("localhost", near)).await.unwrap();
    assert!(accepting.await.is_some());

    let (mut silent, far) = duplex(1024);
    drop(begin(far));
    assert_eq!(silent.read(&mut [0]).await.unwrap(), 0);
}
