//! The chart with racks: installed in the order of Argo CD, and then given bad upgrades under load.

use std::time::Instant;

use super::{GUIDE, Step, Watch, prepare, run, take_under_load};
use crate::client::Client;
use crate::container_run::Report;
use crate::documents::script;

/// Argo CD renders the chart with its hooks, and applies one wave after the other. It begins a wave when the last one is healthy.
/// The objects are deleted afterwards, so that Helm can bring the same cluster back from its volumes.
const AS_ARGO_CD: &str = r#"
sed -i 's/^broker: {/& count: 1, racks: [a, b, c], rackLabel: "",/' values.yaml
scripts/helm-install thalweg --values values.yaml --dry-run=client >/dev/null
helm template thalweg deploy/helm/thalweg --values values.yaml --set security.secret=thalweg-security --skip-tests >all.yaml
for wave in -1 0 1 2 3; do
    awk -v wave=$wave 'BEGIN { RS = ORS = "\n---\n" }
        { own = match($0, /sync-wave: "[-0-9]+"/) ? substr($0, RSTART + 12, RLENGTH - 13) : 0 } own == wave' all.yaml >wave.yaml
    for object in $(kubectl apply --filename wave.yaml --output name); do
        case "$object" in
            job*) kubectl wait --for condition=complete --timeout 5m "$object" ;;
            statefulset* | deployment*) kubectl rollout status --timeout 5m "$object" ;;
        esac
    done
done
[ "$(kubectl get jobs --no-headers | grep -c Complete)" = 6 ]
kubectl delete --filename all.yaml --cascade=foreground --timeout 2m
"#;

const STEPS: [Step; 3] = [
    (
        "!refused-setting",
        r#"pods() { kubectl get pods --selector 'app.kubernetes.io/component!=check' --output jsonpath='{..uid} {..deletionTimestamp}'; }
           before="$(pods)"
           refused 'THALWEG__BROKER__TAIL_BYTES_MAX) is not allowed' "upgrade --set 'settings.broker\.tail_bytes_max=3'""#,
        r#"[ "$(pods)" = "$before" ]"#,
    ),
    (
        // The setting is valid, so the check passes, but no broker can start with it.
        "roll-back",
        r#"REVISION="$(helm history thalweg | awk '/deployed/ { print $1 }')"
           refused 'UPGRADE FAILED' "upgrade --set 'settings.broker\.data_dir=/read-only' --wait --timeout 1m"
           [ "$(brokers '$3 == "live"')" = 2 ]
           [ "$(kubectl get pods --selector app.kubernetes.io/component=broker --output jsonpath='{..deletionGracePeriodSeconds}')" = '604860 604860' ]"#,
        r#"settled; [ "$(brokers 1)" = 3 ]"#,
    ),
    ("restart", "", "settled"),
];

/// # Panics
/// When a command fails, or a producer is not served any more.
pub fn kubernetes_racks(client: Client) -> Report {
    prepare();
    // The step `roll-back` gives the brokers a setting with which they cannot start.
    let _watch = Watch::crashes(&["thalweg-broker-"]);
    let begun = Instant::now();
    run(AS_ARGO_CD);
    let up = begun.elapsed();
    run(&script(GUIDE, "install"));
    let report = take_under_load(client, up, &STEPS);
    run(&script(GUIDE, "uninstall"));
    run(
        r#"soon '[ -z "$(kubectl get pods --no-headers --selector app.kubernetes.io/component=broker)" ]'"#,
    );
    report
}
