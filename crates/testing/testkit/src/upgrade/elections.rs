//! Elections among three controllers of two releases. The one that is alone with its release must win the others' votes, and lead them.

use std::sync::atomic::{AtomicU64, Ordering};

use serde_json::json;
use thalweg_proto::internal::controller::v1 as proto;
use thalweg_proto::internal::controller::v1::controller_client::ControllerClient;
use tonic::transport::Channel;

use super::run;
use crate::assert_in_time;
use crate::cluster::{Cluster, post};
use crate::cluster_loop::TOPIC;
use crate::load::block_on;
use crate::network::Party;
use crate::wait::{wait_repeatable, wait_until};

/// With a snapshot every 100 entries, a leader has dropped the first of so many changes from its log, and sends a snapshot in their place.
pub(super) const CHANGES_FOR_A_SNAPSHOT: usize = 1_300;

/// Has `lone` elected by a controller of the other release, which lacks the last `missed` changes. `lone` then leads both others while
/// `serve` runs, and hands over to one of them.
pub(super) fn elect(cluster: &mut Cluster, lone: usize, missed: usize, serve: impl Fn(&Cluster)) {
    let others: Vec<_> = cluster.controllers().into_iter().filter(|it| *it != lone).collect();
    let (leader, voter) = match cluster.wait_active_controller(None) {
        active if active == others[1] => (others[1], others[0]),
        _ => (others[0], others[1]),
    };
    hand_over(cluster, leader);

    // A controller whose log is behind cannot win, so the winner is known although the election begins with a timeout.
    stop(cluster, voter);
    (0..missed).for_each(|_| change_metadata(cluster));
    let witness = format!("elected-{}", describe(cluster, leader).committed_index);
    run(cluster, &["topic", "create", &witness]).expect_success();
    stop(cluster, leader);
    cluster.restart(Party::Controller(voter));
    cluster.wait_active_controller(Some(leader));
    cluster.restart(Party::Controller(leader));

    change_metadata(cluster);
    serve(cluster);
    let committed = describe(cluster, lone).committed_index;
    wait_until("the controllers of the other release have applied all changes", || {
        others.iter().all(|it| describe(cluster, *it).applied_index >= committed)
    });
    run(cluster, &["topic", "delete", &witness]).expect_success();
    // Only a machine that stands still causes a further election.
    let active = cluster.wait_active_controller(None);
    assert_in_time!(active == lone, "controller {active} leads, and not {lone}");

    hand_over(cluster, voter);
    change_metadata(cluster);
}

/// A stopping controller names no successor.
fn stop(cluster: &mut Cluster, controller: usize) {
    let party = Party::Controller(controller);
    assert!(cluster.terminate(party).success(), "{}", cluster.log(party));
}

fn hand_over(cluster: &mut Cluster, successor: usize) {
    wait_repeatable("the chosen controller leads", || {
        let active = cluster.wait_active_controller(None);
        if active != successor {
            let request = proto::TransferLeadershipRequest { node_id: successor as u64 };
            // Whatever the answer is, the next round sees who leads.
            let _ = block_on(async { client(cluster, active).transfer_leadership(request).await });
        }
        active == successor
    });
}

/// Commits an entry, because the value is one that the config has not had.
fn change_metadata(cluster: &Cluster) {
    static RETENTION_MS: AtomicU64 = AtomicU64::new(1_000_000_000);
    let value = RETENTION_MS.fetch_add(1, Ordering::Relaxed).to_string();
    let changes = json!([{ "name": "retention.ms", "set": value }]);
    let request =
        json!({ "alterations": [{ "resource": { "topic": TOPIC }, "changes": changes }] });
    let path = "/thalweg.admin.v1.Admin/AlterConfigs";
    // The gateway may not have found the new active controller yet.
    wait_until("the metadata takes a change", || {
        post(cluster.http(Party::Gateway(1)), path, &request.to_string())
            .is_ok_and(|(status, answer)| status == 200 && !answer.contains("\"error\""))
    });
}

fn describe(cluster: &Cluster, controller: usize) -> proto::DescribeQuorumResponse {
    let request = proto::DescribeQuorumRequest {};
    let answer = block_on(async { client(cluster, controller).describe_quorum(request).await });
    answer.expect("the controller runs").into_inner()
}

fn client(cluster: &Cluster, controller: usize) -> ControllerClient<Channel> {
    let address = cluster.internal(Party::Controller(controller)).to_string();
    ControllerClient::new(thalweg_rpc::channel(&address).expect("an address"))
}
