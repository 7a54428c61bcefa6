//! Says in plain words what is going on, how far it has come, and what the operator can do.

use maud::{Html, html};
use thalweg_notation::balance;

use crate::html::widgets::{self, PAGE_ROWS, Tone};
use crate::html::{findings, text};
use crate::survey::{Event, Filling, Repair, Replicas, Snapshot};

/// A paragraph for each event. The first one that explains the moves also has their progress.
pub(super) fn section(snapshot: &Snapshot) -> Html {
    let events = &snapshot.story.events;
    let with_progress = events.iter().position(Event::explains_moves);
    html! {
        div #story {
            @for (index, event) in events.iter().enumerate() {
                @let (tone, headline, rest) = told(event, &snapshot.replicas);
                div.verdict.(tone.class()) {
                    p { strong { (headline) } " " (rest) }
                    @if with_progress == Some(index) { (progress(snapshot)) }
                }
            }
        }
    }
}

fn told(event: &Event, replicas: &Replicas) -> (Tone, Html, Html) {
    match event {
        Event::Unwritable(needed) => unwritable(needed, replicas),
        Event::Down(ids, repair) => down(Brokers(ids), repair, replicas),
        Event::Stopping(ids) => {
            let who = Brokers(ids);
            let rest = html! {
                "The partitions that need " (who.them()) " move to the other brokers first. Then " (who.either("it stops", "they stop")) "."
            };
            (Tone::Busy, who.headline("is stopping", "are stopping"), rest)
        }
        Event::Decommissioning(ids) => {
            let who = Brokers(ids);
            let rest = html! {
                (who.either("Its", "Their")) " replicas are moving to the other brokers, with " (text::number(who.held(replicas))) " to go."
            };
            (Tone::Busy, who.headline("is leaving", "are leaving"), rest)
        }
        Event::Joined(ids, filling) => joined(Brokers(ids), *filling, replicas),
        Event::Moving => (Tone::Busy, html! { "Replicas are moving between brokers." }, html! {}),
    }
}

fn unwritable(needed: &[i32], replicas: &Replicas) -> (Tone, Html, Html) {
    let Replicas { partition_count, unwritable_count, leaderless_count, .. } = *replicas;
    let verb = |count: usize, one, several| if count == 1 { one } else { several };
    let number = |count: usize| text::number(count as i64);
    let headline = html! {
        (number(unwritable_count)) " of " (text::counted(partition_count, "partition")) " "
        (verb(unwritable_count, "takes", "take")) " no writes."
    };
    let short_count = unwritable_count - leaderless_count;
    let have = |count| match count {
        1 if unwritable_count == 1 => "It has".to_owned(),
        _ if count == unwritable_count => "They have".to_owned(),
        _ => format!("{} {}", number(count), verb(count, "has", "have")),
    };
    let rest = html! {
        @if leaderless_count > 0 { (have(leaderless_count)) " no leader, and cannot be read either. " }
        @if short_count > 0 { (have(short_count)) " too few replicas in sync for " code { "acks=all" } ". " }
        @if needed.is_empty() {
            "Writes go on when replicas have caught up. If this lasts, see the findings below."
        } @else {
            "Start " (Brokers(needed).either("broker ", "brokers ")) (Brokers(needed).links()) " again."
        }
    };
    (Tone::Bad, headline, rest)
}

fn down(who: Brokers<'_>, repair: &Repair, replicas: &Replicas) -> (Tone, Html, Html) {
    let held = text::counted(who.held(replicas), "replica");
    let (its, them) = (who.either("its", "their"), who.them());
    let id = if let [id] = who.0 { id.to_string() } else { "ID".to_owned() };
    let rest = html! {
        @if replicas.unwritable_count == 0 { "All partitions still take writes. " }
        @match repair {
            Repair::UnderWay => { "The controller is replacing " (its) " " (held) " on the other brokers." }
            Repair::AfterDelay => {
                "Unless " (who.either("it returns", "they return")) " within the repair delay, the controller replaces " (its) " " (held)
                ". That delay is 30 minutes by default, and one minute in Compose."
                @if who.0.len() > 1 { " If a whole rack or over a quarter of the brokers have crashed, it may wait for them instead." }
            }
            Repair::HeldUp(why) => { "The controller cannot replace " (its) " " (held) ". " (text::sentence(why)) }
            Repair::TooFewBrokers => {
                "Too few brokers are left to replace " (its) " " (held) ", so start " (them) " again or add brokers."
            }
            Repair::OnRequest => {
                "Automatic balancing is off, so nothing replaces " (its) " " (held) ". "
                (findings::with_commands(&format!("start {them} again, or run `thalweg cluster decommission {id} --wait`")))
            }
            Repair::Unknown => { "The controller has not said what becomes of " (its) " " (held) "." }
        }
    };
    (Tone::Warning, who.headline("is down", "are down"), rest)
}

fn joined(who: Brokers<'_>, filling: Filling, replicas: &Replicas) -> (Tone, Html, Html) {
    let them = who.them();
    let rest = match filling {
        Filling::UnderWay => html! {
            "Replicas are moving to " (them) ", and " (who.either("it has ", "they have ")) (text::number(who.held(replicas))) " so far."
        },
        Filling::Soon => {
            html! { "The controller will move replicas to " (them) ", normally within a minute." }
        }
        Filling::OnRequest => findings::with_commands(&format!(
            "automatic balancing is off, so to move replicas to {them}, run `thalweg cluster rebalance --execute`"
        )),
    };
    (Tone::Busy, who.headline("has joined", "have joined"), rest)
}

/// Empty while no move runs, waits or is held up.
fn progress(snapshot: &Snapshot) -> Html {
    let (known, total) = (snapshot.facts.known_balance(), snapshot.story.bytes_to_copy);
    let moving_count = Some(snapshot.replicas.moving_count).filter(|count| *count > 0);
    let counted = moving_count.map(|count| format!("{} in progress", text::counted(count, "move")));
    let copied = known.filter(|_| total > 0).map(|it| total.saturating_sub(it.bytes_left));
    // A large partition only makes the result uneven.
    let obstacle =
        known.iter().flat_map(|it| &it.obstacles).find(|it| it.kind != "large partition");
    let is_told = |event: &Event| matches!(event, Event::Down(_, Repair::HeldUp(_)));
    let obstacle = obstacle.filter(|_| !snapshot.story.events.iter().any(is_told));
    html! {
        @if let Some(obstacle) = obstacle { p { (widgets::badge(Tone::Warning, "held up")) " " (text::sentence(&obstacle.message)) } }
        @if let Some(words) = known.map_or(counted, balance::progress) {
            p {
                @if let Some(copied) = copied { progress max=(total) value=(copied) aria-label="Copied by all moves" {} " " }
                (text::sentence(&words)) " " a href="#moves" { "See the moves" }
            }
        }
    }
}

/// The subject of a sentence.
#[derive(Clone, Copy)]
struct Brokers<'a>(&'a [i32]);

impl Brokers<'_> {
    fn headline(self, one: &'static str, several: &'static str) -> Html {
        html! { (self.either("Broker ", "Brokers ")) (self.links()) " " (self.either(one, several)) "." }
    }

    fn links(self) -> Html {
        let list = |ids: &[i32]| widgets::names(ids.iter().map(|id| widgets::broker_link(*id)));
        match self.0.split_last() {
            Some((last, others)) if (1..PAGE_ROWS).contains(&others.len()) => {
                html! { (list(others)) " and " (widgets::broker_link(*last)) }
            }
            _ => list(self.0),
        }
    }

    /// Without those that are still being copied.
    fn held(self, replicas: &Replicas) -> i64 {
        let all = self.0.iter().map(|id| replicas.of_broker(*id));
        all.map(|it| (it.count - it.copying_count) as i64).sum()
    }

    fn them(self) -> &'static str {
        self.either("it", "them")
    }

    fn either(self, one: &'static str, several: &'static str) -> &'static str {
        if self.0.len() == 1 { one } else { several }
    }
}
