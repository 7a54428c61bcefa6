//! The limits and memories that this crate adds to the rules of `auth`.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use parking_lot::Mutex;
use thalweg_auth::proxy;
use thalweg_auth::scram::credential_from_password;
use thalweg_auth::token::{Expectations, TokenError};
use thalweg_env::SystemClock;
use thalweg_types::{Caller, Identity, Proof, ScramCredential, ScramMechanism};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::*;

/// The user `al`, and the names that attempts have reported.
#[derive(Default)]
struct Cluster {
    credential: Mutex<Option<Arc<ScramCredential>>>,
    reported: Mutex<Vec<Option<String>>>,
}

impl Cluster {
    fn set_password(&self, password: &str) {
        let credential = credential_from_password(ScramMechanism::Sha256, password, 1);
        *self.credential.lock() = Some(Arc::new(credential));
    }
}

impl Users for Cluster {
    fn credential(&self, name: &str, of: ScramMechanism) -> Option<Arc<ScramCredential>> {
        self.credential.lock().clone().filter(|_| (name, of) == ("al", ScramMechanism::Sha256))
    }

    fn salt_secret(&self) -> Option<Vec<u8>> {
        None
    }
}

impl Observer for Cluster {
    fn observe(&self, attempt: Attempt<'_>) {
        self.reported.lock().push(attempt.user.map(str::to_owned));
    }
}

fn start(options: Options) -> (Arc<Cluster>, Policy) {
    let cluster = Arc::new(Cluster::default());
    cluster.set_password("one");
    let authenticator = Authenticator::new(options, Arc::new(SystemClock::new()));
    authenticator.set_users(cluster.clone());
    authenticator.observe(cluster.clone());
    (cluster, Policy::new(authenticator).with_login(10_000))
}

fn caller(listener: &str, peer: &str) -> Arc<Caller> {
    Arc::new(Caller::anonymous(listener, peer.parse().ok()))
}

fn session(policy: &Policy) -> HttpSession {
    HttpSession::new(policy, policy.admit(None).unwrap())
}

async fn basic(session: &HttpSession, from: &Arc<Caller>, pair: &str) -> Result<(), Failure> {
    let header = format!("Basic {}", STANDARD.encode(pair));
    session.caller(from, Some(header.as_bytes())).await.map(|_| ())
}

#[tokio::test]
async fn a_ticket_needs_the_password_and_ends_with_it() {
    let (cluster, policy) = start(Options::default());
    let (logins, from) = (policy.authenticator(), caller("http", "127.0.0.1:1"));
    let redeem = async |ticket: &[u8]| Ok(logins.redeem(&from, ticket).await?.principal);
    assert_eq!(logins.ticket_for_password(&from, "al", "two").await, Err(Failure::Credentials));
    let ticket = logins.ticket_for_password(&from, "al", "one").await.unwrap();
    assert_eq!(redeem(&ticket).await, Ok("User:al".into()));
    assert_eq!(cluster.reported.lock().len(), 2);

    let stored = cluster.credential("al", ScramMechanism::Sha256).unwrap();
    for known in [&stored.stored_key, &stored.server_key, &stored.salt] {
        let forged = [&ticket[..1], known, b"al"].concat();
        assert_eq!(redeem(&forged).await, Err(Failure::Credentials));
    }
    for length in 0..ticket.len() {
        assert!(redeem(&ticket[..length]).await.is_err());
    }
    let in_cleartext = logins.redeem(&caller("http", "192.0.2.1:1"), &ticket).await;
    assert_eq!(in_cleartext, Err(Failure::Cleartext(Mechanism::Plain)));
    cluster.set_password("one");
    assert_eq!(redeem(&ticket).await, Err(Failure::Credentials));
}

#[tokio::test(start_paused = true)]
async fn nothing_remembered_outlives_a_changed_password() {
    let ((cluster, policy), local) = (start(Options::default()), caller("a", "127.0.0.1:1"));
    let first = session(&policy);
    assert!(first.is_stranger());
    assert_eq!(basic(&first, &local, "al:one").await, Ok(()));
    assert_eq!(basic(&first, &local, "al:one").await, Ok(()));
    assert_eq!((first.is_stranger(), cluster.reported.lock().len()), (false, 1));
    assert_eq!(first.caller(&local, None).await, Err(Failure::Missing));

    cluster.set_password("two");
    for session in [&first, &session(&policy)] {
        let began = Instant::now();
        assert_eq!(basic(session, &local, "al:one").await, Err(Failure::Credentials));
        assert!(began.elapsed() >= Duration::from_millis(100));
        assert_eq!(basic(session, &local, "al:two").await, Ok(()));
    }
    assert_eq!(basic(&first, &local, "two:al").await, Err(Failure::Credentials));
    let reported = cluster.reported.lock();
    assert_eq!(reported[reported.len() - 2..], [Some("al".to_owned()), None]);
}

#[tokio::test(start_paused = true)]
async fn a_password_comes_over_tls_or_loopback_unless_more_is_allowed() {
    let options = Options { encrypted_listeners: vec!["tls".to_owned()], ..Options::default() };
    let ((_, strict), far) = (start(options), caller("plain", "10.0.0.1:1"));
    let cleartext = Failure::Cleartext(Mechanism::Plain);
    assert_eq!(basic(&session(&strict), &far, "al:one").await, Err(cleartext.clone()));
    assert_eq!(Exchange::begin(strict.authenticator(), &far, "PLAIN", None).err(), Some(cleartext));
    assert_eq!(strict.authenticator().mechanisms(&far).collect::<Vec<_>>(), Mechanism::ALL[..2]);
    for near in [caller("tls", "10.0.0.1:1"), caller("plain", "[::ffff:127.0.0.1]:1")] {
        assert_eq!(basic(&session(&strict), &near, "al:one").await, Ok(()));
    }
    let (_, lax) = start(Options { allows_cleartext: true, ..Options::default() });
    assert_eq!(basic(&session(&lax), &far, "al:one").await, Ok(()));
}

#[tokio::test]
async fn one_address_cannot_fill_the_queue_and_equal_checks_take_one_place() {
    let (_, policy) = start(Options { threads: 1, allows_cleartext: true, ..Options::default() });
    let mut logins = JoinSet::new();
    let guesses = (0..200).map(|guess| ("10.0.0.1:1", format!("al:{guess}")));
    for (peer, pair) in guesses.chain((0..200).map(|_| ("10.0.0.2:1", "al:one".to_owned()))) {
        let (session, from) = (session(&policy), caller("a", peer));
        logins.spawn(async move { basic(&session, &from, &pair).await });
    }
    logins.join_all().await;
    let counts = policy.authenticator().figures().attempts;
    assert_eq!(counts[&("Basic", "accepted")], 200);
    assert!(counts[&("Basic", "refused")] >= 32 && counts[&("Basic", "unavailable")] > 0);
}

#[tokio::test]
async fn a_certificate_is_named_by_the_rules_where_no_header_counts() {
    let subjects = "RULE:CN=(a.*)/$1/".parse().unwrap();
    let (_, required) = start(Options { subjects, ..Options::default() });
    let holder = |subject| {
        let identity = Identity { proof: Proof::Certificate, ..Identity::user(subject) };
        Arc::new(Caller { identity, ..Caller::local() })
    };
    let optional = Policy::new(required.authenticator().clone());
    for (policy, header) in [(&required, None), (&optional, Some(&b"Basic x"[..]))] {
        let named = session(policy).caller(&holder("CN=ann"), header).await.unwrap();
        assert_eq!(&*named.identity.principal, "User:ann");
        assert_eq!(session(policy).caller(&holder("CN=bo"), header).await, Err(Failure::Subject));
    }
}

#[tokio::test(start_paused = true)]
async fn a_token_that_fits_no_key_waits_for_a_new_read_and_those_are_a_second_apart() {
    let tokens = Tokens::new(Expectations {
        issuer: "issuer".to_owned(),
        audience: vec!["log".to_owned()],
        name_claim: "sub".to_owned(),
        groups_claim: None,
        clock_skew_ms: 0,
    });
    // The n-th read finds only the key n, except that the fourth fails and the fifth finds none.
    let reads = Arc::new(AtomicUsize::new(0));
    let (counted, x) = (Arc::clone(&reads), URL_SAFE_NO_PAD.encode([9; 32]));
    tokio::spawn(tokens.clone().watch(Duration::from_hours(1), move || {
        let n = counted.fetch_add(1, Ordering::SeqCst) + 1;
        let key = format!(r#"{{"kty":"OKP","crv":"Ed25519","kid":"{n}","x":"{x}"}}"#);
        std::future::ready(match n {
            4 => Err("down".to_owned()),
            5 | 6 => Ok(r#"{"keys":[]}"#.to_owned()),
            _ => Ok(format!(r#"{{"keys":[{key}]}}"#)),
        })
    }));
    let verify = async |key: usize| {
        let header = URL_SAFE_NO_PAD.encode(format!(r#"{{"alg":"EdDSA","kid":"{key}"}}"#));
        let failure = tokens.verify(&format!("{header}.e30.AA"), &SystemClock::new()).await;
        (failure.unwrap_err(), reads.load(Ordering::SeqCst))
    };
    let began = tokio::time::Instant::now();
    sleep(Duration::from_millis(1)).await;
    // A wrong signature shows that the key was found.
    assert_eq!(verify(2).await, (TokenError::Signature.into(), 2));
    // The key of that id may have changed, so it is read again.
    assert_eq!(verify(2).await, (TokenError::UnknownKey.into(), 3));
    assert!(began.elapsed() >= Duration::from_secs(2));
    assert!(matches!(verify(9).await, (Failure::Unavailable(_), 4)));
    assert!(matches!(verify(9).await, (Failure::Unavailable(_), 4)));
    sleep(Duration::from_millis(10_500)).await;
    assert_eq!(verify(3).await, (TokenError::UnknownKey.into(), 6));
    assert!(!tokens.is_refresh_failing());
}

#[tokio::test]
async fn a_header_is_believed_only_from_a_listed_proxy() {
    let policy = start(Options::default()).1.with_proxies(&["10.0.0.0/8".parse().unwrap()]);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    for (peer, claimed, client, next_byte) in [
        ("10.0.0.1:1", Some("1.2.3.4:5"), "1.2.3.4:5", b'x'),
        ("10.0.0.1:1", None, "10.0.0.1:1", b'x'),
        ("10.0.0.1:1", Some("127.0.0.1:5"), "10.0.0.1:1", b'x'),
        ("11.0.0.1:1", Some("1.2.3.4:5"), "11.0.0.1:1", b'\r'),
    ] {
        let header = claimed.map(|source| proxy::header(source.parse().unwrap(), address));
        let mut proxy = TcpStream::connect(address).await.unwrap();
        proxy.write_all(&[&header.unwrap_or_default()[..], b"x"].concat()).await.unwrap();
        let (mut socket, _) = listener.accept().await.unwrap();
        let found = policy.client_address(&mut socket, peer.parse().unwrap()).await.unwrap();
        assert_eq!((&*found.to_string(), socket.read_u8().await.unwrap()), (client, next_byte));
    }
}
