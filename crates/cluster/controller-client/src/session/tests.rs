//! Sessions with a controller that answers as the test wants.

use std::collections::VecDeque;
use std::sync::Mutex;

use thalweg_env::SimClock;
use thalweg_metadata_core::Image;
use thalweg_types::{BrokerEpoch, ClusterId, Timestamp, Uuid};

use super::*;

/// Far longer than anything here takes.
const PATIENCE: Duration = Duration::from_secs(20);

/// Answers heartbeats by the script, and after it as for a live node.
#[derive(Debug, Clone, Default)]
struct Controller(Arc<Mutex<Script>>);

#[derive(Debug, Default)]
struct Script {
    registrations: VecDeque<ErrorCode>,
    heartbeats: VecDeque<Result<BeatAnswer, ErrorCode>>,
    registered: i64,
    beats: Vec<Beat>,
    held: Vec<(BrokerEpoch, watch::Sender<bool>)>,
}

impl Controller {
    fn with<T>(&self, look: impl FnOnce(&mut Script) -> T) -> T {
        look(&mut self.0.lock().unwrap())
    }

    fn beats(&self) -> usize {
        self.with(|script| script.beats.len())
    }
}

impl Calls for Controller {
    async fn register(&self, node: Registering) -> Result<Registered, Error> {
        assert_eq!(node.role, NodeRole::Gateway);
        self.with(|script| match script.registrations.pop_front() {
            Some(code) => Err(Error::new(code, "scripted")),
            None => {
                script.registered += 1;
                Ok(Registered {
                    cluster_id: ClusterId::ZERO,
                    node_id: NodeId(7),
                    broker_epoch: BrokerEpoch(script.registered),
                    has_gone_back: false,
                })
            }
        })
    }

    async fn heartbeat(&self, beat: Beat) -> Result<BeatAnswer, Error> {
        let scripted = self.with(|script| {
            script.beats.push(beat.clone());
            script.heartbeats.pop_front()
        });
        match scripted {
            Some(answer) => answer.map_err(|code| Error::new(code, "scripted")),
            None => Ok(BeatAnswer { may_shut_down: beat.want_shutdown, ..alive() }),
        }
    }

    async fn hold(&self, _: NodeRole, session: Registered, held: watch::Sender<bool>) -> ! {
        self.with(|script| script.held.push((session.broker_epoch, held)));
        std::future::pending().await
    }
}

fn alive() -> BeatAnswer {
    BeatAnswer {
        fenced: false,
        may_shut_down: false,
        shutdown_requested: false,
        index: LogIndex(1),
    }
}

/// A controller, the node's clock, which stands still, and its session.
fn start(script: Script) -> (Controller, Arc<SimClock>, NodeSession) {
    start_with(script, Duration::from_millis(5), Duration::from_secs(1))
}

fn start_with(
    script: Script,
    heartbeat_interval: Duration,
    return_timeout: Duration,
) -> (Controller, Arc<SimClock>, NodeSession) {
    let controller = Controller(Arc::new(Mutex::new(script)));
    let clock = Arc::new(SimClock::new(Timestamp(0)));
    clock.advance_ms(1_000);
    let options = SessionOptions {
        role: NodeRole::Gateway,
        identity: DirId(Uuid::from_bytes([1; 16])),
        incarnation: IncarnationId(Uuid::from_bytes([2; 16])),
        endpoints: Vec::new(),
        rack: None,
        heartbeat_interval,
        session_timeout: Duration::from_millis(9_000),
        return_timeout,
        clock: Arc::clone(&clock) as _,
    };
    let (feed, _) = Feed::manual(Image::default());
    let session = NodeSession::start_with(controller.clone(), feed, options);
    (controller, clock, session)
}

async fn until(what: impl Fn() -> bool) {
    let waiting = async {
        while !what() {
            sleep(Duration::from_millis(2)).await;
        }
    };
    timeout(PATIENCE, waiting).await.expect("it takes far less than this");
}

async fn becomes(session: &NodeSession, wanted: Standing) {
    let mut standing = session.standing();
    let reached = standing.wait_for(|now| *now == wanted);
    timeout(PATIENCE, reached).await.expect("it takes far less than this").unwrap();
}

fn held(broker_epoch: i64) -> Standing {
    let (cluster_id, node_id) = (ClusterId::ZERO, NodeId(7));
    Standing::Held(Registered {
        cluster_id,
        node_id,
        broker_epoch: BrokerEpoch(broker_epoch),
        has_gone_back: false,
    })
}

#[tokio::test]
async fn a_lease_lasts_for_less_than_the_controller_waits_from_when_the_last_answered_heartbeat_was_sent()
 {
    let fenced = BeatAnswer { fenced: true, ..alive() };
    let heartbeats = VecDeque::from([
        Ok(fenced),
        Ok(fenced),
        Ok(alive()),
        Err(ErrorCode::NetworkException),
        Err(ErrorCode::NotController),
    ]);
    let (controller, clock, session) = start(Script { heartbeats, ..Script::default() });
    assert_eq!(session.lease_until(), None);
    until(|| controller.beats() >= 5).await;
    until(|| session.lease_until() == Some(Moment(1_750))).await;
    clock.advance_ms(500);
    until(|| session.lease_until() == Some(Moment(2_250))).await;
    assert_eq!(session.registered().await.unwrap().node_id, NodeId(7));
    assert!(session.has_lease());
    clock.advance_ms(750);
    assert!(!session.has_lease());
}

#[tokio::test]
async fn when_the_stream_ends_a_heartbeat_says_at_once_that_the_node_lives() {
    let hour = Duration::from_secs(3_600);
    let (controller, _clock, session) = start_with(Script::default(), hour, hour);
    becomes(&session, held(1)).await;
    until(|| controller.with(|script| !script.held.is_empty())).await;
    until(|| controller.beats() >= 1).await;
    let (epoch, stream) = controller.with(|script| script.held.pop()).unwrap();
    assert_eq!(epoch, BrokerEpoch(1));
    for is_held in [true, false] {
        let beats = controller.beats();
        stream.send_replace(is_held);
        until(|| controller.beats() > beats).await;
    }
}

#[tokio::test]
async fn a_node_that_was_forgotten_registers_again_and_has_no_lease_meanwhile() {
    let heartbeats = VecDeque::from([Ok(alive()), Err(ErrorCode::BrokerIdNotRegistered)]);
    let (_controller, _clock, session) = start(Script { heartbeats, ..Script::default() });
    becomes(&session, held(2)).await;
    until(|| session.lease_until().is_some()).await;
}

#[tokio::test]
async fn a_node_that_was_replaced_knows_and_does_not_come_back() {
    let heartbeats = VecDeque::from([Ok(alive()), Err(ErrorCode::StaleBrokerEpoch)]);
    let (controller, _clock, session) = start(Script { heartbeats, ..Script::default() });
    becomes(&session, Standing::Replaced).await;
    assert_eq!(session.lease_until(), None);
    let beats = controller.beats();
    sleep(Duration::from_millis(50)).await;
    assert_eq!((controller.beats(), controller.with(|script| script.registered)), (beats, 1));
    assert!(session.registered().await.is_err());
}

#[tokio::test]
async fn a_registration_is_tried_until_it_is_granted_or_never_will_be() {
    let for_now =
        VecDeque::from([ErrorCode::DuplicateBrokerRegistration, ErrorCode::NotController]);
    let (_controller, _clock, session) =
        start(Script { registrations: for_now, ..Script::default() });
    becomes(&session, held(1)).await;

    let registrations = VecDeque::from([ErrorCode::InconsistentClusterId]);
    let (_controller, _clock, session) = start(Script { registrations, ..Script::default() });
    let refused = timeout(PATIENCE, session.registered()).await.unwrap().unwrap_err();
    assert_eq!(refused.code, ErrorCode::InconsistentClusterId);
}

#[tokio::test]
async fn leaving_waits_until_the_node_may_go() {
    let (controller, _clock, session) = start(Script::default());
    timeout(PATIENCE, session.registered()).await.unwrap().unwrap();
    controller.with(|script| script.heartbeats.extend([Ok(alive()), Ok(alive()), Ok(alive())]));
    timeout(PATIENCE, session.leave()).await.unwrap();
    assert_eq!(*session.standing().borrow(), Standing::Left);
    assert_eq!(session.lease_until(), None);
    assert!(controller.with(|script| script.beats.last().unwrap().want_shutdown));
}

#[tokio::test]
async fn who_leaves_before_it_was_registered_waits_for_nothing() {
    let registrations = vec![ErrorCode::NotController; 1_000].into();
    let (_controller, _clock, session) = start(Script { registrations, ..Script::default() });
    timeout(PATIENCE, session.leave()).await.unwrap();
    assert_eq!(*session.standing().borrow(), Standing::Left);
}
