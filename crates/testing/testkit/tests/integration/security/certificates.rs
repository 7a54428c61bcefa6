//! Certificates as OpenSSL makes them: those that the TLS library cannot verify are refused with the cause, and the manual's cures work.

use thalweg_testkit::skip;

use super::*;

const VERSION_1: &str = "is X.509 version 1";
const ROOT: &str = "is marked as a CA";
const SIGNATURE: &str = "has a signature that cannot be verified";

/// Makes `NAME.pem`, each with its key. `$1` and `$2` are the cures for version 1 and for a root.
const RECIPES: &str = r#"
    key() { openssl genpkey -algorithm EC -pkeyopt "ec_paramgen_curve:${2:-P-256}" -out "$1.pem"; }
    self() { openssl req -x509 -key "$1.pem" -subj "/CN=$1" "${@:2}" | tee -a "$1.pem" >> trusted.pem; }
    sign() { openssl req -new -key "$1.pem" -subj "/CN=$1" | openssl x509 -req -CA "$2.pem" "${@:3}" >> "$1.pem"; }
    leaf() { sign "$@" -extfile <(echo subjectAltName=IP:127.0.0.1); }
    cat ca.pem > trusted.pem
    key p256; self p256; key p384 P-384; self p384; key p521 P-521; self p521

    # OpenSSL 3.2 and later make version 1 only on request.
    key old; openssl req -x509v1 -key old.pem -subj /CN=old -CA p256.pem >> old.pem || sign old p256
    key extended; eval "sign extended p256 $1"
    key root; self root -addext subjectAltName=IP:127.0.0.1
    key pinned; eval "self pinned $2"
    key by-p521; leaf by-p521 p521 -sha256
    key by-sha512; leaf by-sha512 p384 -sha512
    key by-sha384 P-384; leaf by-sha384 p384 -sha384
    key with-p521 P-521; leaf with-p521 p256"#;

/// The flags that the manual's table gives for a kind of certificate.
fn cure(kind: &str) -> String {
    let manual = read("docs/guides/security.md");
    let row = manual.lines().find(|row| row.starts_with(&format!("| {kind}")));
    row.and_then(|row| row.rsplit('`').nth(1)).expect("a row that ends with flags").to_owned()
}

struct Stage {
    secrets: Secrets,
    server: Server,
}

impl Stage {
    /// The server trusts every self-signed certificate, and takes its own from `live.pem`.
    fn new(test: &str) -> Option<Self> {
        if Command::new("openssl").arg("version").output().is_err() {
            skip(test, "openssl is not installed");
            return None;
        }
        let secrets = Secrets::new(test)?;
        let mut make = Command::new("bash");
        make.current_dir(secrets.file("")).args(["-eo", "pipefail", "-c", RECIPES, "recipes"]);
        make.args([cure("X.509 version 1"), cure("self-signed and marked as a CA")]);
        succeed(make, "");
        let (live, trusted) = (secrets.file("live.pem"), secrets.file("trusted.pem"));
        fs::copy(secrets.file("by-sha384.pem"), &live).expect("the folder is ours");
        let files = [
            ("tls.certificate_file", &*live),
            ("tls.key_file", &live),
            ("tls.client_ca_file", &trusted),
        ];
        Some(Self { server: secrets.standalone(test, &files)?, secrets })
    }

    /// The command line with the certificate `name`, over gRPC.
    fn thalweg(&self, name: &str, arguments: &str) -> Finished {
        let mut command = self.secrets.thalweg(self.server.grpc(), arguments);
        command.env("THALWEG_CA", self.secrets.file("trusted.pem"));
        finish(command.env("THALWEG_CERT", self.secrets.file(&format!("{name}.pem"))), b"one\n")
    }

    /// The same through the Rust client.
    fn over_kafka(&self, name: &str) -> Finished {
        self.thalweg(name, &format!("produce orders --kafka {}", self.server.kafka()))
    }

    /// What both say when they fail.
    fn refusals(&self, name: &str) -> [String; 2] {
        [self.thalweg(name, "whoami"), self.over_kafka(name)].map(Finished::expect_failure)
    }

    /// Waits until the server logs `cause` for the certificate `name`, which our own clients may not even send.
    fn wait_for_log(&self, name: &str, cause: &str) {
        let count = || self.server.whole_log().matches(cause).count();
        let before = count();
        // Each listener logs only one failed handshake a second.
        let mut listeners = [self.server.kafka(), self.server.grpc()].into_iter().cycle();
        wait_until(cause, || {
            let mut client = Command::new("openssl");
            let listener = listeners.next().expect("it cycles").to_string();
            client.args(["s_client", "-connect", &listener, "-cert"]);
            finish(client.arg(self.secrets.file(&format!("{name}.pem"))), b"");
            count() > before
        });
    }
}

#[test]
fn a_client_certificate_logs_in_or_is_refused_with_the_cause() {
    let test = "security::client-certificates";
    let Some(stage) = Stage::new(test) else { return };
    stage.thalweg("client-alice", "topic create orders").expect_success();
    for name in ["extended", "pinned", "by-sha384"] {
        assert!(
            stage.thalweg(name, "whoami").expect_success().contains(&format!("User:CN={name}"))
        );
        stage.over_kafka(name).expect_success();
    }

    for (name, cause) in [("old", cure("X.509 version 1")), ("with-p521", "P-256 or P-384".into())]
    {
        for said in stage.refusals(name) {
            assert!(said.contains(&cause), "{name}: {said}");
        }
    }
    for (name, cause) in [
        ("old", VERSION_1),
        ("by-p521", SIGNATURE),
        ("root", ROOT),
        ("by-sha512", SIGNATURE),
        ("with-p521", "P-521 key"),
    ] {
        stage.wait_for_log(name, cause);
    }
    for said in ["root", "by-sha512"].into_iter().flat_map(|name| stage.refusals(name)) {
        assert!(said.contains("log names the cause"), "{said}");
    }
}

#[test]
fn a_client_names_why_it_cannot_verify_a_server() {
    let Some(stage) = Stage::new("security::server-certificates") else { return };
    for (name, cause) in [("by-p521", SIGNATURE), ("root", ROOT), ("by-sha512", SIGNATURE)] {
        let file = |name| stage.secrets.file(&format!("{name}.pem"));
        fs::rename(file(name), file("live")).unwrap();
        wait_until(cause, || stage.thalweg("client-alice", "whoami").stderr.contains(cause));
        let said = stage.over_kafka("client-alice").expect_failure();
        assert!(said.contains(cause), "{name}: {said}");
    }
}
