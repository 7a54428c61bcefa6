//! Files as teams have them, with stores that keytool and OpenSSL make.

use std::fs;
use std::process::Command;

use tempfile::TempDir;
use thalweg_client::Client;

use super::*;

/// Every password in these tests contains this, and no message may.
const SECRET: &str = "hunter";
const SASL: &str = "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\n";

/// `own.*` have a key with its chain, and `both.*` also trust `other.pem`. Java 8 wrote PKCS#12 like `both.old`.
const RECIPES: &str = r#"
    keytool() { java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC $old sun.security.tools.keytool.Main "$@" -noprompt; }
    copy() { keytool -importkeystore -srckeystore "$1" -srcstorepass hunter2 -destkeystore "$2" -deststorepass hunter2 "${@:3}"; }
    new() { openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout $1.key -out $1.pem -subj /CN=$1 "${@:2}"; }
    new ca; new other; new own -CA ca.pem -CAkey ca.key
    cat own.pem ca.pem > chain.pem
    openssl pkcs12 -export -name own -in chain.pem -inkey own.key -passout pass:hunter2 -out own.p12
    openssl pkcs12 -export -in chain.pem -inkey own.key -passout pass:hunter2 -keypbe NONE -certpbe NONE -out own.plain
    openssl pkcs12 -export -nokeys -in other.pem -passout pass: -out other.p12
    copy own.p12 both.jks -deststoretype JKS -srcalias own -destkeypass hunter3
    cp own.p12 trusting.p12
    for store in both.jks trusting.p12; do keytool -importcert -file other.pem -keystore $store -storepass hunter2; done
    copy trusting.p12 both.p12
    old=-Dkeystore.pkcs12.legacy copy trusting.p12 both.old
    for cipher in aes128 des3; do openssl pkcs8 -topk8 -in own.key -v2 $cipher -passout pass:hunter3 | cat - chain.pem > own.$cipher; done
    openssl pkcs8 -topk8 -in own.key -v1 PBE-SHA1-3DES -passout pass:hunter3 | cat - chain.pem > own.pbe
    cat own.key other.key own.pem > two.pem"#;

struct Folder(TempDir);

impl Folder {
    fn new() -> Self {
        Self(TempDir::new().unwrap())
    }

    fn read(&self, content: impl AsRef<[u8]>) -> Result<Properties, String> {
        let path = self.0.path().join("client.properties");
        fs::write(&path, content).unwrap();
        let properties = read(&path)?;
        for (name, value) in &properties.settings {
            drop(Client::builder("localhost:1").set(name, value).unwrap());
        }
        Ok(properties)
    }

    fn settings(&self, content: &str) -> BTreeMap<String, String> {
        self.read(content).unwrap().settings.into_iter().collect()
    }

    fn assert_refused(&self, content: impl AsRef<[u8]>, cause: &str) {
        let problem = self.read(content).err().expect(cause);
        assert!(problem.contains(cause) && !problem.contains(SECRET), "{cause}: {problem}");
    }

    fn text(&self, name: &str) -> String {
        fs::read_to_string(self.0.path().join(name)).unwrap()
    }

    fn assert_identity(&self, lines: &str) {
        let settings = self.settings(&format!("security.protocol=SSL\n{lines}"));
        assert_eq!(blocks(&settings["ssl.certificate.pem"]), blocks(&self.text("chain.pem")));
        assert_eq!(blocks(&settings["ssl.key.pem"]), blocks(&self.text("own.key")), "{lines}");
    }

    fn assert_trusts(&self, lines: &str, files: &[&str]) {
        let found =
            blocks(&self.settings(&format!("security.protocol=SSL\n{lines}"))["ssl.ca.pem"]);
        assert_eq!(found.len(), files.len(), "{lines}");
        assert!(files.iter().all(|it| found.contains(&blocks(&self.text(it))[0])), "{lines}");
    }
}

fn blocks(pem: &str) -> Vec<String> {
    pem.split("-----BEGIN").skip(1).map(|it| it.split_whitespace().collect()).collect()
}

#[test]
fn a_java_file_gives_the_same_settings_however_it_is_saved() {
    let text = r#"bootstrap.servers : a\:9092,\
            b:9092
        # Zürich \
        security.protocol SASL_SSL
        ! sasl.mechanism=GSSAPI
        sasl.mechanism=PLAIN
        sasl.mechanism = SCRAM-SHA-256
        sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \
            username = 'zo\u00eb' serviceName=kafka \
            password="a\\"b\\\\ ;=#\ud83d\ude00";
        ssl.endpoint.identification.algorithm=
        group.id=ends in \\
        acks=all
        hunter2"#;
    let marked = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let wide: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let latin: Vec<u8> = text.chars().map(|it| it as u8).collect();
    for bytes in [text.as_bytes(), marked.as_bytes(), &wide, &latin] {
        let found = Folder::new().read(bytes).unwrap();
        let settings = [
            ("sasl.mechanism", "SCRAM-SHA-256"),
            ("sasl.username", "zoë"),
            ("sasl.password", "a\"b\\ ;=#\u{1f600}"),
            ("ssl.endpoint.identification.algorithm", ""),
            ("security.protocol", "SASL_SSL"),
        ];
        assert_eq!(found.settings, settings.map(|(name, value)| (name.into(), value.into())));
        assert_eq!(found.bootstrap.unwrap(), "a:9092,b:9092");
        assert_eq!(found.ignored, ["acks", "group.id", "line 14"]);
    }
}

#[test]
fn a_librdkafka_password_has_no_escapes() {
    let text = "security.protocol=sasl_ssl\nsasl.mechanisms=PLAIN\nsasl.password=a\\u\\\n\
                sasl.username=$ConnectionString\nssl.ca.location=probe";
    let settings: Vec<_> = Folder::new().settings(text).into_values().collect();
    assert_eq!(settings, ["PLAIN", "a\\u\\", "$ConnectionString", "SASL_SSL"]);
}

#[test]
fn a_java_value_is_latin_1_and_a_librdkafka_value_is_utf_8_unless_there_is_a_mark() {
    let jaas = "sasl.jaas.config=a.PlainLoginModule required username=a password='voilà';";
    let (java, librdkafka) = (format!("{SASL}{jaas}"), format!("{SASL}sasl.password=voilà"));
    for bytes in [
        java.chars().map(|it| it as u8).collect(),
        format!("\u{feff}{java}").into_bytes(),
        format!("\u{feff}{librdkafka}").into_bytes(),
        librdkafka.into_bytes(),
    ] {
        let settings = BTreeMap::from_iter(Folder::new().read(bytes).unwrap().settings);
        assert_eq!(settings["sasl.password"], "voilà");
    }
}

#[test]
fn keys_that_the_protocol_does_not_need_are_ignored() {
    let text = "metadata.broker.list=a:1\nsasl.mechanism=GSSAPI\nssl.ca.location=missing";
    let found = Folder::new().read(text).unwrap();
    assert!(found.settings.is_empty() && found.bootstrap.is_some());
    assert_eq!(found.ignored, ["sasl.mechanism", "ssl.ca.location"]);
}

#[test]
fn what_cannot_work_is_named_without_its_secret() {
    let folder = Folder::new();
    for (line, cause) in [
        ("security.protocol=hunter2", "security.protocol is not"),
        ("sasl.mechanism=", "its default, Kerberos"),
        ("sasl.mechanism=GSSAPI", "Kerberos"),
        ("sasl.mechanism=AWS_MSK_IAM", "IAM"),
        ("sasl.mechanism=OAUTHBEARER", "OAuth"),
        ("sasl.mechanisms=hunter2", "differ"),
        ("sasl.login.callback.handler.class=a.B", "callback handlers"),
        ("sasl.jaas.config=a.Krb5LoginModule required;", "login module"),
        ("config.providers=vault", "config providers"),
        ("sasl.password=${env:hunter2}", "config providers"),
        ("ssl.key.password=\\uhunter2", "line 3"),
        ("enable.ssl.certificate.verification=false", "always verifies"),
        ("ssl.crl.location=a", "revocation"),
        ("ssl.keystore.type=PKCS11", "only JKS"),
        ("ssl.truststore.location=missing", "cannot read ssl.truststore.location"),
        ("ssl.key.location=-----hunter2", "takes a path"),
        ("ssl.keystore.key=hunter2", "no certificate"),
        ("ssl.ca.pem=hunter2", "is not JKS"),
    ] {
        folder.assert_refused(format!("{SASL}{line}"), cause);
    }
    for (options, cause) in [
        ("\npassword=hunter2;", "backslash"),
        ("password=\"hunter2;", "not one entry"),
        (";", "needs a username and a password"),
        ("password='hunter2 ';", "space"),
        ("password=hunter2 tokenauth=true;", "delegation token"),
        ("password=hunter2;\nsasl.password=hunter3", "differ"),
    ] {
        let jaas = "sasl.jaas.config=a.PlainLoginModule required username=a";
        folder.assert_refused(format!("{SASL}{jaas} {options}"), cause);
    }
    folder.assert_refused([SASL.as_bytes(), b"sasl.password=hunter\xe9"].concat(), "UTF-8");
    folder.assert_refused("hunter2", "has neither");
}

#[test]
fn every_kind_of_store_gives_the_same_pem() {
    if ["java", "openssl"].iter().any(|it| Command::new(it).arg("-help").output().is_err()) {
        return thalweg_testkit::skip("key stores", "java or openssl is not installed");
    }
    let folder = Folder::new();
    let made = Command::new("bash").current_dir(&folder.0).args(["-ec", RECIPES]).output().unwrap();
    assert!(made.status.success(), "{made:?}");
    let store = |kind, name, password| {
        format!("ssl.{kind}store.location={name}\nssl.{kind}store.password={password}\n")
    };

    for name in ["own.p12", "own.plain", "both.p12", "both.old"] {
        folder.assert_identity(&store("key", name, "hunter2"));
    }
    for name in ["both.jks", "own.aes128", "own.des3", "own.pbe"] {
        let lines = store("key", name, "hunter2");
        folder.assert_identity(&format!("{lines}ssl.key.password=hunter3"));
        folder.assert_refused(format!("{SASL}{lines}"), "ssl.key.password is wrong");
    }
    for name in ["both.jks", "both.p12", "both.old"] {
        folder.assert_trusts(&store("trust", name, "hunter2"), &["own.pem", "other.pem"]);
    }
    for name in ["both.jks", "both.p12", "own.plain"] {
        folder.assert_refused(format!("{SASL}{}", store("trust", name, "hunter4")), "its password");
    }
    folder.assert_trusts("ssl.truststore.location=both.jks", &["own.pem", "other.pem"]);
    folder.assert_trusts("ssl.truststore.location=other.p12", &["other.pem"]);
    folder.assert_trusts("ssl.ca.location=ca.pem", &["ca.pem"]);
    let marked = format!("\u{feff}{}", folder.text("chain.pem").replace('\n', "\r\n"));
    let wide: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
    fs::write(folder.0.path().join("wide.pem"), wide).unwrap();
    folder.assert_trusts("ssl.ca.location=wide.pem", &["own.pem", "ca.pem"]);
    folder.assert_identity("ssl.certificate.location=chain.pem\nssl.key.location=own.key");
    folder.assert_refused(format!("{SASL}ssl.truststore.location=both.p12"), "its password");
    folder.assert_refused(format!("{SASL}ssl.keystore.location=two.pem"), "2 private keys");

    let [chain, key] =
        ["chain.pem", "own.key"].map(|it| folder.text(it).trim().replace('\n', " \\\n"));
    folder.assert_trusts(&format!("ssl.truststore.certificates={chain}"), &["own.pem", "ca.pem"]);
    folder.assert_identity(&format!(
        "ssl.keystore.certificate.chain={chain}\nssl.keystore.key={key}"
    ));

    for name in ["both.jks", "own.plain"] {
        let bytes = fs::read(folder.0.path().join(name)).unwrap();
        assert!((0..bytes.len()).all(|cut| stores::trusted(&bytes[..cut], None).is_err()));
    }
}
