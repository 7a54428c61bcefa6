//! A listener with SASL: what a stranger may do, both handshakes, the end of sessions, and proxies.

use thalweg_auth::proxy;
use thalweg_auth::scram::credential_from_password;
use thalweg_env::SystemClock;
use thalweg_kafka::listener::{Listener, start_several};
use thalweg_kafka::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use thalweg_login::{Authenticator, Options, Policy, Users};
use thalweg_types::{ErrorCode, ScramCredential, ScramMechanism};

use super::*;

/// Every name is a user with the password `x`.
struct Anyone(Arc<ScramCredential>);

impl Users for Anyone {
    fn credential(&self, _: &str, _: ScramMechanism) -> Option<Arc<ScramCredential>> {
        Some(Arc::clone(&self.0))
    }

    fn salt_secret(&self) -> Option<Vec<u8>> {
        None
    }
}

fn authenticator(session_ms: Option<i64>) -> Authenticator {
    let options = Options { session_ms, ..Options::default() };
    let authenticator = Authenticator::new(options, Arc::new(SystemClock::new()));
    let credential = credential_from_password(ScramMechanism::Sha256, "x", 1);
    authenticator.set_users(Arc::new(Anyone(Arc::new(credential))));
    authenticator
}

fn serve_with(policy: Policy, connections_per_ip_max: usize) -> Served {
    let bound = Bound::new(LOOPBACK).expect("a free port");
    let listener = Listener { name: "sasl".to_owned(), bound, tls: None, policy: Some(policy) };
    let options = ListenerOptions { connections_per_ip_max, ..ListenerOptions::new(LOOPBACK) };
    let (echo, runtime) = (Echo::new(), tokio::runtime::Builder::new_current_thread().build());
    let handle = start_several(vec![listener], options, Arc::clone(&echo)).expect("it starts");
    Served { runtime: runtime.expect("starts"), handle, echo }
}

fn serve_sasl(session_ms: Option<i64>) -> Served {
    serve_with(Policy::new(authenticator(session_ms)).with_login(1000), usize::MAX)
}

fn handshake(mechanism: &'static str, version: i16) -> Vec<u8> {
    frame(SaslHandshakeRequest { mechanism: mechanism.into() }, version, 1)
}

fn authenticate(message: &'static str) -> Vec<u8> {
    frame(SaslAuthenticateRequest { auth_bytes: Bytes::from(message) }, 1, 2)
}

fn shake_hands(socket: &mut TcpStream, mechanism: &'static str, version: i16) -> i16 {
    socket.write_all(&handshake(mechanism, version)).expect("writes");
    answer::<SaslHandshakeResponse>(socket, version, 0).1.error_code
}

fn log_in(socket: &mut TcpStream, message: &'static str) -> SaslAuthenticateResponse {
    assert_eq!(shake_hands(socket, "PLAIN", 1), 0);
    socket.write_all(&authenticate(message)).expect("writes");
    answer(socket, 1, 0).1
}

fn ask(served: &Served, socket: &mut TcpStream) -> Arc<Caller> {
    socket.write_all(&metadata(9)).expect("writes");
    answer::<MetadataResponse>(socket, 9, 1);
    served.echo.callers.lock().expect("not poisoned").pop().expect("it was handled")
}

#[test]
fn no_request_of_a_stranger_reaches_the_backend() {
    let served = serve_sasl(None);
    let (plain, scram) = (handshake("PLAIN", 1), handshake("SCRAM-SHA-256", 1));
    let too_long = (64 * 1024 + 1_i32).to_be_bytes().to_vec();
    // What is sent at once before a request, and how many answers come.
    for (frames, answers) in [
        (vec![], 0),
        (vec![frame(ApiVersionsRequest::default(), 0, 1)], 1),
        (vec![too_long], 0),
        (vec![authenticate("\0al\0x")], 1),
        (vec![handshake("GSSAPI", 1), authenticate("\0al\0x")], 1),
        (vec![plain.clone()], 1),
        (vec![plain.clone(), plain.clone(), authenticate("\0al\0x")], 2),
        (vec![plain.clone(), authenticate("\0al\0y"), plain, authenticate("\0al\0x")], 2),
        (vec![scram, authenticate("n,,n=al,r=C")], 2),
        (vec![handshake("PLAIN", 0), b"\0\0\0\x05\0al\0y".to_vec()], 1),
    ] {
        let mut socket = served.connect();
        socket.write_all(&[frames.concat(), metadata(3)].concat()).unwrap();
        (0..answers).for_each(|_| drop(raw_answer(&mut socket)));
        assert_closed(&mut socket);
    }
    assert_eq!(served.echo.handled.load(Ordering::SeqCst), 0);
}

#[test]
fn either_handshake_opens_the_connection_for_requests_of_any_size() {
    let served = serve_sasl(None);
    let (mut bare, mut wrapped) = (served.connect(), served.connect());
    assert_eq!(shake_hands(&mut bare, "PLAIN", 0), 0);
    bare.write_all(b"\0\0\0\x05\0al\0x").unwrap();
    assert!(raw_answer(&mut bare).is_empty());
    assert_eq!(log_in(&mut wrapped, "\0al\0x"), SaslAuthenticateResponse::default());
    for socket in [&mut bare, &mut wrapped] {
        assert_eq!(&*ask(&served, socket).identity.principal, "User:al");
        socket.write_all(&produce(4, 1, 1 << 20)).unwrap();
        assert_eq!(answer::<ProduceResponse>(socket, 7, 0).0, 4);
    }
}

#[test]
fn a_session_ends_between_requests_unless_the_client_logs_in_again() {
    let served = serve_sasl(Some(1500));
    let (mut unaware, mut aware) = (served.connect(), served.connect());
    assert!((1..=1500).contains(&log_in(&mut aware, "\0al\0x").session_lifetime_ms));
    log_in(&mut unaware, "\0al\0x");
    unaware.write_all(&fetch(1, 1, 10)).unwrap();
    served.wait_until("the fetch waits", |it| it.echo.parked.load(Ordering::SeqCst) == 1);
    std::thread::sleep(Duration::from_millis(1500));

    unaware.write_all(&metadata(2)).unwrap();
    served.echo.release(1);
    assert_eq!(answer::<FetchResponse>(&mut unaware, 12, 1).0, 1);
    assert_closed(&mut unaware);
    assert_eq!(log_in(&mut aware, "\0al\0x").error_code, 0);
    ask(&served, &mut aware);
}

#[test]
fn a_second_login_keeps_the_user_and_the_mechanism_and_the_order_of_answers() {
    let served = serve_sasl(None);
    let known = || {
        let mut socket = served.connect();
        assert_eq!(log_in(&mut socket, "\0al\0x").error_code, 0);
        socket
    };
    let mut socket = known();
    let refused = log_in(&mut socket, "\0bo\0x");
    assert_eq!(refused.error_code, ErrorCode::SaslAuthenticationFailed.code());
    assert_closed(&mut socket);
    for (mechanism, version) in [("SCRAM-SHA-256", 1), ("PLAIN", 0)] {
        let mut socket = known();
        assert_eq!(
            shake_hands(&mut socket, mechanism, version),
            ErrorCode::IllegalSaslState.code()
        );
        assert_closed(&mut socket);
    }
    let mut socket = known();
    let frames = [fetch(0, 1, 10), handshake("PLAIN", 1), authenticate("\0al\0x"), metadata(3)];
    socket.write_all(&frames.concat()).unwrap();
    served.wait_until("all is read", |it| it.handle.counters().requests(ApiKey::Metadata) == 1);
    served.echo.release(1);
    assert_eq!([(); 4].map(|()| raw_answer(&mut socket)[3]), [0, 1, 2, 3]);
}

#[test]
fn strangers_have_a_share_of_the_connections_which_a_login_gives_back() {
    let served = serve_with(Policy::new(authenticator(None)).with_login(16), usize::MAX);
    let mut first = served.connect();
    assert_eq!(shake_hands(&mut first, "PLAIN", 1), 0);
    assert_closed(&mut served.connect());
    first.write_all(&authenticate("\0al\0x")).unwrap();
    raw_answer(&mut first);
    assert_eq!(log_in(&mut served.connect(), "\0al\0x").error_code, 0);
}

#[test]
fn a_listener_without_sasl_says_so() {
    let served = serve(|_| {});
    let (mut socket, illegal) = (served.connect(), ErrorCode::IllegalSaslState.code());
    assert_eq!(shake_hands(&mut socket, "PLAIN", 1), illegal);
    socket.write_all(&authenticate("\0al\0x")).unwrap();
    assert_eq!(answer::<SaslAuthenticateResponse>(&mut socket, 1, 0).1.error_code, illegal);
}

#[test]
fn a_listed_proxy_names_the_client_and_its_limit_applies() {
    let through = |served: &Served, client: &str| {
        let mut socket = served.connect();
        socket.write_all(&proxy::header(client.parse().unwrap(), LOOPBACK)).unwrap();
        socket
    };
    let listing = |network: &str| {
        serve_with(Policy::new(authenticator(None)).with_proxies(&[network.parse().unwrap()]), 1)
    };
    let served = listing("127.0.0.0/8");
    let _open = ["10.0.0.1:7", "10.0.0.2:7"].map(|client| {
        let mut socket = through(&served, client);
        assert_eq!(ask(&served, &mut socket).peer, client.parse().ok());
        socket
    });
    assert_closed(&mut through(&served, "10.0.0.1:8"));
    assert_closed(&mut through(&listing("10.0.0.0/8"), "10.0.0.1:7"));
}
