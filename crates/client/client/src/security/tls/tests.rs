//! Handshakes in memory, with certificates as OpenSSL makes them.

use std::process::Command;
use std::time::Duration;

use rustls::ServerConfig;
use rustls::pki_types::UnixTime;
use rustls::time_provider::TimeProvider;
use rustls::version::{TLS12, TLS13};
use tempfile::TempDir;
use tokio_rustls::TlsAcceptor;

use super::*;
use crate::settings::Table as _;

const LEGACY: &str = "ssl.allow.legacy.certificates";
const IDENTIFICATION: &str = "ssl.endpoint.identification.algorithm";
const UNTRUSTED: &str = "no trusted CA";
const OTHER_HOST: &str = "not valid for name";

/// The kinds that need [`LEGACY`].
const KINDS: [&str; 5] = ["bare", "bare-deep", "common", "root", "root-common"];

/// Each file has a key, its certificate, and those of its issuers. They are valid for 30 days.
const RECIPES: &str = r#"
    key() { openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out "$1"; }
    self() { key "$1"; openssl req -x509 -key "$1" -subj "/CN=$2" "${@:3}" >> "$1"; }
    sign() { key "$1"; openssl req -new -key "$1" -subj "/CN=$2" | openssl x509 -req -CA "$3" "${@:4}" >> "$1"; }
    new() { sign "$1" "$2" "$3" -extfile <(printf '%s\n' "${@:4}"); cat "$3" >> "$1"; }
    # OpenSSL 3.2 and later make version 1 only on request.
    old() { key "$1"; openssl req -x509v1 -config /dev/null -key "$1" -subj "/CN=$2" -CA "$3" "${@:4}" >> "$1" || sign "$@"; cat "$3" >> "$1"; }
    host=a.kafka.test names=subjectAltName=DNS:a.kafka.test leaf=basicConstraints=CA:FALSE ca=basicConstraints=CA:TRUE
    limit='nameConstraints=permitted;DNS:other.test'

    self ca ca; self twin ca; self limited limited -addext "$limit"
    new middle middle ca $ca,pathlen:0; new low low middle $ca; new narrow narrow ca $ca "$limit"
    new good good ca $names; new renamed $host ca subjectAltName=DNS:other.test
    old bare $host ca; old bare-deep $host middle; old wild '*.kafka.test' ca; old sha1 $host ca -sha1
    new common $host ca $leaf
    self root root -addext $names; self root-twin root -addext $names; self root-common $host
    self root-client $host -addext extendedKeyUsage=clientAuth
    for issuer in twin limited narrow low good wild; do
        old bare-by-$issuer $host $issuer; new common-by-$issuer $host $issuer $leaf
    done
    cat ca limited root root-common root-client > trusted"#;

#[derive(Debug, Clone, Copy)]
struct Case<'a> {
    folder: &'a Path,
    settings: &'a [(&'a str, &'a str)],
    host: &'a str,
    days_later: i64,
    /// The server signs with the key in this file, instead of its certificate's.
    key: Option<&'a str>,
}

#[derive(Debug)]
struct DaysLater(i64);

impl TimeProvider for DaysLater {
    fn current_time(&self) -> Option<UnixTime> {
        let seconds = UnixTime::now().as_secs().checked_add_signed(self.0 * 86_400)?;
        Some(UnixTime::since_unix_epoch(Duration::from_secs(seconds)))
    }
}

impl Case<'_> {
    fn path(self, name: &str) -> String {
        self.folder.join(name).display().to_string()
    }

    fn client(self) -> Result<Tls, Error> {
        let mut settings = ClientSettings::default();
        settings.set("security.protocol", "SSL")?;
        settings.set("ssl.ca.location", &self.path("trusted"))?;
        self.settings.iter().try_for_each(|(name, value)| settings.set(name, value))?;
        Tls::new(&settings).map(Option::unwrap)
    }

    /// Connects to a server with the certificate `name`, by both versions of TLS.
    async fn expect(self, name: &str, outcome: Result<(), &str>) {
        let mut client = ClientConfig::clone(self.client().unwrap().0.config());
        client.time_provider = Arc::new(DaysLater(self.days_later));
        let provider = Arc::clone(client.crypto_provider());
        let client = Tls(Arc::new(client).into());
        let pem = |name| Pem::read("it", &self.path(name)).unwrap();
        let key =
            provider.key_provider.load_private_key(pem(self.key.unwrap_or(name)).key().unwrap());
        let identity = CertifiedKey::new(pem(name).certificates().unwrap(), key.unwrap());
        let address = Address::advertised(self.host, 1).unwrap();
        for version in [&TLS12, &TLS13] {
            let server = ServerConfig::builder_with_provider(Arc::clone(&provider))
                .with_protocol_versions(&[version])
                .unwrap()
                .with_no_client_auth()
                .with_cert_resolver(Arc::new(SingleCertAndKey::from(identity.clone())));
            let (near, far) = tokio::io::duplex(1 << 16);
            let accepting = TlsAcceptor::from(Arc::new(server)).accept(far);
            let (found, _) = tokio::join!(client.connect(&address, Box::new(near)), accepting);
            match (found.map(drop), outcome) {
                (Ok(()), Ok(())) => {}
                (Err(error), Err(cause)) if error.message().contains(cause) => {}
                (found, _) => panic!("{name}, {version:?}, {self:?}: {found:?}, not {outcome:?}"),
            }
        }
    }
}

#[tokio::test]
async fn each_setting_relaxes_only_what_it_names() {
    if Command::new("openssl").arg("version").output().is_err() {
        return thalweg_testkit::skip("legacy certificates", "openssl is not installed");
    }
    let folder = TempDir::new().unwrap();
    let made = Command::new("bash").current_dir(&folder).args(["-ec", RECIPES]).output().unwrap();
    assert!(made.status.success(), "{made:?}");
    let strict = Case {
        folder: folder.path(),
        settings: &[],
        host: "a.kafka.test",
        days_later: 0,
        key: None,
    };
    let legacy = Case { settings: &[(LEGACY, "true")], ..strict };

    for name in KINDS {
        strict.expect(name, Err(LEGACY)).await;
        is_fully_checked(legacy, name).await;
    }
    is_fully_checked(strict, "good").await;
    is_fully_checked(legacy, "good").await;
    issuers(legacy).await;
    hosts(legacy).await;
    own_certificate(strict);
}

async fn is_fully_checked(case: Case<'_>, name: &str) {
    case.expect(name, Ok(())).await;
    Case { host: "b.kafka.test", ..case }.expect(name, Err(OTHER_HOST)).await;
    Case { days_later: 31, ..case }.expect(name, Err("expired")).await;
    Case { days_later: -1, ..case }.expect(name, Err("not valid yet")).await;
    Case { key: Some("twin"), ..case }.expect(name, Err(UNTRUSTED)).await;
}

async fn issuers(legacy: Case<'_>) {
    for issuer in ["twin", "limited", "narrow", "low", "good", "wild"] {
        legacy.expect(&format!("bare-by-{issuer}"), Err(UNTRUSTED)).await;
        legacy.expect(&format!("common-by-{issuer}"), Err("certificate")).await;
    }
    legacy.expect("root-twin", Err(UNTRUSTED)).await;
    legacy.expect("root-client", Err("InvalidPurpose")).await;
    legacy.expect("sha1", Err("signature that cannot be verified")).await;
}

async fn hosts(legacy: Case<'_>) {
    legacy.expect("renamed", Err(OTHER_HOST)).await;
    legacy.expect("wild", Ok(())).await;
    for host in ["kafka.test", "a.b.kafka.test"] {
        Case { host, ..legacy }.expect("wild", Err(OTHER_HOST)).await;
    }
    for off in ["", "none"] {
        let any = Case { settings: &[(IDENTIFICATION, off)], host: "b.kafka.test", ..legacy };
        any.expect("good", Ok(())).await;
        any.expect("common", Ok(())).await;
        any.expect("common-by-twin", Err(UNTRUSTED)).await;
        any.expect("bare", Err(LEGACY)).await;
        Case { settings: &[(IDENTIFICATION, off), (LEGACY, "true")], ..any }
            .expect("bare", Ok(()))
            .await;
    }
}

fn own_certificate(case: Case<'_>) {
    let problem = |key, legacy| {
        let (own, key) = (case.path("bare"), case.path(key));
        let settings =
            &[("ssl.certificate.location", &*own), ("ssl.key.location", &key), (LEGACY, legacy)];
        Case { settings, ..case }.client().err().map(|error| error.message().to_owned())
    };
    assert_eq!(problem("bare", "true"), None);
    assert!(problem("bare", "false").unwrap().contains(LEGACY));
    assert!(problem("twin", "true").unwrap().contains("with its key"));
}
