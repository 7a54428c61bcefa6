//! The chart on a real Kubernetes cluster, by the commands of its guide. `scripts/dev/test-kubernetes` starts the cluster and runs this inside.
//!
//! A secured cluster is installed and tried as its notes say. Then it is opened to the checker's clients, which come through node ports with
//! a certificate, and every step of [`STEPS`] is taken under their load.

mod figures;
mod racks;
mod watch;

use std::process::Command;
use std::time::{Duration, Instant};

use super::{Report, TOPIC, under_load};
use crate::client::Client;
use crate::documents::{repository, script};
use crate::load::crowd::Target;
use crate::process::finish_within;

pub use figures::kubernetes_figures;
pub use racks::kubernetes_racks;
use watch::Watch;

const GUIDE: &str = "docs/guides/kubernetes.md";
const NODE: &str = "10.88.0.1";
const STEP_TIME_MAX: Duration = Duration::from_mins(15);

/// Before every script. It runs in a copy of the files that a user needs.
const PRELUDE: &str = r#"
cd ~/checkout
export THALWEG_HOSTS=10.88.0.1 THALWEG_BOOTSTRAP=https://10.88.0.1:30051 THALWEG_USER=admin
export THALWEG_CA=$PWD/deploy/secrets/default-thalweg/ca.pem THALWEG_PASSWORD_FILE=$PWD/deploy/secrets/default-thalweg/admin.password
soon() { for _ in $(seq 180); do eval "$1" && return; sleep 1; done; return 1; }
refused() { if said="$(eval "$2" 2>&1)"; then return 1; fi; grep -F -e "$1" <<<"$said" || { echo "$said"; return 1; }; }
registry() { curl -sS --fail --cacert "$THALWEG_CA" --user "admin:$(cat "$THALWEG_PASSWORD_FILE")" "https://10.88.0.1:30080/registry/$@"; }
upgrade() { helm upgrade thalweg deploy/helm/thalweg --reset-then-reuse-values "$@"; }
brokers() { thalweg cluster nodes | awk '$2 == "broker" && ('"$1"')' | wc -l; }
whole() { soon 'thalweg doctor | grep "loss of 1 of 3 voters"'; }
settled() {
    soon '[ -z "$(kubectl get pods --no-headers | grep -v -E "1/1 +Running|Completed|-(fit|check)-")" ]'
    soon '[ "$(brokers "\$3 != \"live\" || \$7 > 0")" = 0 ]'
}
"#;

const FIRST_RECORD: &str = r#"
unset THALWEG_BOOTSTRAP THALWEG_CA THALWEG_USER THALWEG_PASSWORD_FILE
trap 'kill $(jobs -p)' EXIT
eval "$(helm get notes thalweg | grep '^  ')" >first-record
grep -x hello first-record
refused 'requires authentication' 'env -u THALWEG_USER -u THALWEG_PASSWORD_FILE thalweg topic list'
helm template racks deploy/helm/thalweg --set 'security.secret=a,tls.secret=b,broker.racks={a,b,c},broker.count=1,antiAffinity=required' \
    --set image.repository=thalweg,external.type=LoadBalancer,external.host=kafka.example.com | kubectl apply --dry-run=server --warnings-as-errors --filename -
"#;

const OPEN_TO_THE_CHECKER: &str = r#"
thalweg security renew deploy/secrets/default-thalweg --client checker
cat >>values.yaml <<END
external: { type: NodePort, host: 10.88.0.1, ports: { kafka: 30092, grpc: 30051, http: 30080 } }
settings: { tls.client_ca_file: /run/thalweg/ca.pem, tls.reload_interval_ms: 1000, gateway.kafka.protocol: SSL, security.open: warn,
  controller.balance.repair_delay_ms: 150000 }
END
scripts/helm-install thalweg --values values.yaml
settled
thalweg role add admin User:CN=checker
thalweg topic create others --partitions 12
seq 100000 | thalweg produce others
registry subjects/numbers-value/versions --json '{"schema": "\"long\""}'
"#;

/// Its name, what comes before the guide's block of that name, and what after. A step that begins with `!` has no block.
type Step = (&'static str, &'static str, &'static str);

const STEPS: [Step; 14] = [
    (
        "!strangers",
        r#"as_stranger() { setpriv --reuid=1234 --regid=1234 --clear-groups "$@"; }
           secret='others\|PRIVATE KEY'
           cd ~
           grep -rls "$secret" volumes | grep -q .; find volumes | grep -q others; as_stranger ls volumes/1
           [ -z "$(as_stranger grep -rls "$secret" volumes kubelet checkout/deploy/secrets)" ]
           [ -z "$(as_stranger find volumes kubelet 2>/dev/null | grep others)" ]
           [ -z "$(kubectl get configmaps,pods,jobs --output yaml | grep -F -e 'PRIVATE KEY' -f "$THALWEG_PASSWORD_FILE")" ]"#,
        r#"for pod in $(kubectl get pods --field-selector status.phase=Running --output 'jsonpath={..podIP}'); do
               for scheme in http https; do curl -ks --max-time 5 $scheme://$pod:8080/{metrics,readyz,readyz?cluster,topics,v1/topics/others/records} || true; done
               for scheme in http https; do env -u THALWEG_USER -u THALWEG_PASSWORD_FILE thalweg topic list --bootstrap $scheme://$pod:50051 2>&1 || true; done
           done >answers
           grep -q '^thalweg_ready' answers; [ -z "$(grep others answers)" ]"#,
    ),
    ("restart", "", "settled"),
    (
        "upgrade",
        "ctr -n k8s.io images tag docker.io/library/thalweg:{test,next}; VERSION=next",
        "settled; [ \"$(kubectl get pods -o yaml | grep -c ' - image: thalweg:test\\| image: thalweg:test')\" -le 2 ]",
    ),
    (
        "!eviction",
        r#"evict() { echo '{"apiVersion":"policy/v1","kind":"Eviction","metadata":{"name":"'$1'"}}' |
               kubectl create --raw /api/v1/namespaces/default/pods/$1/eviction --filename -; }
           evict thalweg-broker-0
           refused 'disruption budget' 'evict thalweg-broker-1'"#,
        "settled",
    ),
    (
        "!two-brokers-deleted-at-once",
        "kubectl delete pod thalweg-broker-1 thalweg-broker-2",
        "settled",
    ),
    ("scale-up", "", r#"settled; [ "$(brokers '$6 > 0')" = 5 ]"#),
    (
        "scale-down",
        r#"refused 'has replication factor 3' 'upgrade --set broker.count=2,replicationFactor=2'
           [ "$(brokers '$3 == "live"')" = 5 ]"#,
        r#"settled; [ "$(brokers 1)" = 3 ]; [ "$(kubectl get pvc --no-headers | grep -c broker)" = 5 ]"#,
    ),
    ("kubectl-up", "", r#"soon '[ "$(brokers "\$6 > 10")" = 5 ]'; settled"#),
    ("kubectl-down", "", r#"settled; [ "$(brokers 1)" = 3 ]"#),
    (
        "lost-volume",
        r#"kubectl delete pvc data-thalweg-broker-1 --wait=false; kubectl delete pod thalweg-broker-1
           soon 'ID="$(kubectl logs thalweg-broker-1 | grep -o -m 1 "replace-broker [0-9]*" | cut -d " " -f 2)"; [ -n "$ID" ]'"#,
        r#"settled; [ "$(brokers 1)" = 3 ]; [ "$(thalweg consume others | wc -l)" = 100000 ]
           registry subjects/numbers-value/versions/latest | grep long"#,
    ),
    (
        "!lost-controller-volume",
        "kubectl delete pvc data-thalweg-controller-1 --wait=false; kubectl delete pod thalweg-controller-1",
        "settled; whole",
    ),
    (
        "force-quorum",
        "kubectl delete pvc data-thalweg-controller-{2,3} --wait=false; kubectl delete pod thalweg-controller-{2,3}
         soon 'thalweg doctor | grep \"no quorum\"'; SURVIVOR=thalweg-controller-1",
        "settled; whole; registry subjects/numbers-value/versions/latest | grep long",
    ),
    (
        "renew",
        r#"pods="$(kubectl get pods --selector app.kubernetes.io/component=gateway --output name)""#,
        r#"shown() { openssl s_client -connect 10.88.0.1:30092 </dev/null 2>/dev/null | openssl x509 -noout -serial; }
           soon '[ "$(for _ in $(seq 8); do shown; done | sort -u)" = "$(openssl x509 -noout -serial <deploy/secrets/default-thalweg/server.pem)" ]'
           kubectl get $pods; thalweg doctor"#,
    ),
    (
        "copier",
        r#"trap 'kill $(jobs -p)' EXIT
           at_source() { env -u THALWEG_CA -u THALWEG_USER -u THALWEG_PASSWORD_FILE THALWEG_BOOTSTRAP=127.0.0.1:29051 thalweg "$@"; }
           thalweg standalone --data-dir source --kafka-address 10.88.0.1:29092 --grpc-address 127.0.0.1:29051 \
               --http-address 127.0.0.1:29080 2>source.log &
           soon 'at_source topic create moved'
           seq 1000 | at_source produce moved
           printf 'topics = ["moved"]\nacls = "none"\n[source]\nbootstrap = "10.88.0.1:29092"\n' >mirror.toml
           openssl rand -hex 16 >mirror.password
           thalweg role add admin User:mirror"#,
        r#"soon '[ "$(thalweg consume moved --from earliest)" = "$(seq 1000)" ]'
           kubectl exec deployment/thalweg-mirror -- thalweg mirror promote /run/mirror/mirror.toml --all
           echo 1001 | thalweg produce moved"#,
    ),
];

/// # Panics
/// When a command fails, or a producer is not served any more.
pub fn kubernetes(client: Client) -> Report {
    prepare();
    // The step `lost-volume` takes this broker's disk.
    let _watch = Watch::crashes(&["thalweg-broker-1"]);
    let begun = Instant::now();
    run(&script(GUIDE, "install"));
    let up = begun.elapsed();
    run(FIRST_RECORD);
    let report = take_under_load(client, up, &STEPS);
    run(r#"refused 'Forbidden' 'upgrade --set controller.count=5'"#);
    run(&format!(
        "{}\n{}",
        script(GUIDE, "uninstall"),
        r#"[ "$(kubectl get pvc --no-headers | wc -l)" = 8 ]"#
    ));
    report
}

fn take_under_load(client: Client, up: Duration, steps: &[Step]) -> Report {
    let _watch = Watch::turns();
    run(&format!("{OPEN_TO_THE_CHECKER}thalweg topic create {TOPIC} --partitions 3"));
    let grpc = format!("{NODE}:30051").parse().expect("an address");
    let target = Target { client, kafka: format!("{NODE}:30092"), grpc };
    let steps = steps.iter().map(|(name, before, after)| {
        let block = if name.starts_with('!') { String::new() } else { script(GUIDE, name) };
        (name.trim_start_matches('!').to_owned(), move || {
            drop(run(&format!("{before}\n{block}\n{after}")))
        })
    });
    under_load(&target, up, steps)
}

fn prepare() {
    let mut copy = Command::new("bash");
    let files =
        "mkdir ~/checkout; cp --recursive --parents scripts/helm-install deploy/helm ~/checkout";
    finish_within(copy.args(["-ec", files]).current_dir(repository()), b"", STEP_TIME_MAX)
        .expect_success();
    run("kubectl label namespace default pod-security.kubernetes.io/{enforce,warn}=restricted
         echo 'image: { repository: thalweg, tag: test, pullPolicy: Never }' >values.yaml
         # The one node has fewer processors than the pods ask for.
         for role in controller broker coordinator gateway; do
             echo \"$role: { resources: { requests: { cpu: 10m, memory: 64Mi } } }\" >>values.yaml
         done");
}

/// Returns what it prints.
fn run(commands: &str) -> String {
    let mut bash = Command::new("bash");
    bash.args(["-ec", &format!("{PRELUDE}set -x\n{commands}")]);
    let finished = finish_within(&mut bash, b"", STEP_TIME_MAX);
    if !finished.status.success() {
        let state = "kubectl get pods,pvc; kubectl logs --selector app.kubernetes.io/name=thalweg --prefix --tail 15";
        let _ = Command::new("bash").args(["-c", state]).status();
        println!("{}", String::from_utf8_lossy(&finished.stdout));
    }
    finished.expect_success()
}
