//! What Kubernetes costs beside plain processes on the same machine, and how much memory each role takes.

use std::time::Instant;

use super::{NODE, Watch, prepare, run};
use crate::cluster::{Cluster, Shape};

const ROUNDS: usize = 7;
const MEGABYTES: f64 = 400.0;

/// Without TLS, like the plain processes.
const INSTALL: &str = r#"
echo 'external: { type: NodePort, host: 10.88.0.1, ports: { kafka: 30092, grpc: 30051, http: 30080 } }' >>values.yaml
helm install thalweg deploy/helm/thalweg --values values.yaml --set security.open=accept --wait --timeout 10m
head -c 300000000 /dev/urandom | base64 --wrap 1000 >records
"#;

/// For each role, the largest resident size of a pod's process, and the largest that it has had.
const MEMORY: &str = r#"
for role in controller broker coordinator gateway; do
    for pid in $(pgrep -f "^/usr/local/bin/thalweg $role"); do grep -E 'VmRSS|VmHWM' "/proc/$pid/status"; done |
        awk -v role=$role '$2 > most[$1] { most[$1] = $2 } END { printf "  %s %d MiB (peak %d)", role, most["VmRSS:"] / 1024, most["VmHWM:"] / 1024 }'
done
echo "  largest controller volume $(du -sm ~/volumes/*/controller | sort -n | tail -n 1 | cut -f 1) MiB"
"#;

/// # Panics
/// When a command fails.
pub fn kubernetes_figures() {
    prepare();
    let _watch = Watch::crashes(&[]);
    run(INSTALL);
    let at = |grpc: &str, commands: &str| {
        run(&format!(
            "unset THALWEG_CA THALWEG_USER THALWEG_PASSWORD_FILE; THALWEG_BOOTSTRAP={grpc}\n{commands}"
        ))
    };
    let pods = format!("{NODE}:30051");
    print!("idle:{}", run(MEMORY));
    let shape = Shape::new(3, 3, 2).coordinators(2).direct();
    let plain = Cluster::start("kubernetes figures", &shape).expect("the program is built");
    let clusters = [pods.clone(), plain.grpc(1).to_string()];
    let mut ratios = [Vec::new(), Vec::new()];
    for round in 0..ROUNDS {
        let mut rates = [[0.0; 2]; 2];
        for turn in [round % 2, 1 - round % 2] {
            at(
                &clusters[turn],
                "thalweg topic create rate --partitions 6 --replication-factor 3; sync; sleep 2",
            );
            for (way, command) in
                ["thalweg produce rate <records", "thalweg consume rate >/dev/null"]
                    .iter()
                    .enumerate()
            {
                let begun = Instant::now();
                at(&clusters[turn], command);
                rates[way][turn] = MEGABYTES / begun.elapsed().as_secs_f64();
            }
            at(&clusters[turn], "thalweg topic delete rate --now");
        }
        println!(
            "MB/s in pods and in plain processes: write {:.0?}, read {:.0?}",
            rates[0], rates[1]
        );
        ratios.iter_mut().zip(rates).for_each(|(all, [pods, plain])| all.push(pods / plain));
    }
    for (way, mut all) in ["write", "read"].into_iter().zip(ratios) {
        all.sort_by(f64::total_cmp);
        println!("{way}: {:.2} ({:.2}-{:.2})", all[ROUNDS / 2], all[0], all[ROUNDS - 1]);
    }
    drop(plain);
    print!("after the load:{}", run(MEMORY));
    at(
        &pods,
        "thalweg topic create wide --partitions 3000; sleep 15; sed 's/^.\\{8\\}/&=/' records | thalweg produce wide --key-separator =; thalweg consume wide >/dev/null",
    );
    print!("with 3,000 partitions:{}", run(MEMORY));
}
