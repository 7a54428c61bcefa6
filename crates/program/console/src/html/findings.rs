//! Findings, with links to the topics and brokers that they name, and with commands to copy.

use maud::{Html, html};
use thalweg_doctor::{Finding, Severity};

use super::text;
use super::widgets::{self, Tone, badge};
use crate::route::Route;

pub(crate) fn of_doctor(finding: &Finding) -> Html {
    let badge = match finding.severity {
        Severity::Error => badge(Tone::Bad, "Error"),
        Severity::Warning => badge(Tone::Warning, "Warning"),
        Severity::Note => badge(Tone::Neutral, "Note"),
        Severity::Ok => badge(Tone::Good, "OK"),
    };
    let what = html! { p { (linked(finding)) } };
    let advice =
        html! { @if !finding.advice.is_empty() { p.quiet { (with_commands(&finding.advice)) } } };
    html! { li { (badge) div { (what) (advice) } } }
}

/// For text that may hold a name which a client has chosen. Such a name could pose as a command, so none is offered.
pub(crate) fn plain(badge: Html, what: &str, advice: &str) -> Html {
    html! {
        li { (badge) div { p { (text::sentence(what)) } @if !advice.is_empty() { p.quiet { (text::sentence(advice)) } } } }
    }
}

pub(crate) fn names_broker(finding: &Finding, id: i32) -> bool {
    words(&finding.what).any(|(_, _, broker)| broker == Some(id))
}

fn linked(finding: &Finding) -> Html {
    let all: Vec<_> = words(&finding.what).collect();
    let topic_of = |word: &str| {
        let is_partition =
            |rest: &str| rest.strip_prefix([':', '-']).is_some_and(|it| it.parse::<u32>().is_ok());
        let named = finding.topics.iter().filter(|topic| {
            word.strip_prefix(topic.as_str())
                .is_some_and(|rest| rest.is_empty() || is_partition(rest))
        });
        named.max_by_key(|topic| topic.len())
    };
    html! {
        @for (index, (word, after, broker)) in all.iter().enumerate() {
            // A topic may be called like a word of the sentence, whose list of names comes last.
            @let is_last = all[index + 1..].iter().all(|(later, ..)| later != word);
            @match (broker, topic_of(word).filter(|_| is_last)) {
                (Some(id), _) => (widgets::broker_link(*id)),
                (None, Some(topic)) => a href=(Route::Topic.of_topic(topic)) { (word) },
                (None, None) if index == 0 => (text::capitalised(word)),
                (None, None) => (text::visible(word)),
            }
            (after)
        }
        (text::full_stop(&finding.what))
    }
}

/// Each word, the punctuation and the blank after it, and the broker whose id it is.
fn words(what: &str) -> impl Iterator<Item = (&str, &str, Option<i32>)> {
    let mut expects_id = false;
    what.split_inclusive(' ').map(move |piece| {
        let (word, after) = piece.split_at(piece.trim_end_matches([' ', ',', ':', ';']).len());
        let id = word.parse().ok().filter(|_| expects_id);
        expects_id = matches!(piece, "broker " | "brokers ") || (id.is_some() && after == ", ");
        (word, after, id)
    })
}

/// Backticks enclose commands, so the names in the advice must have none. Those of topics cannot.
pub(crate) fn with_commands(advice: &str) -> Html {
    html! {
        @for (index, part) in advice.split('`').enumerate() {
            @match index {
                0 => (text::capitalised(part)),
                _ if index % 2 == 0 => (text::visible(part)),
                _ => { code { (text::visible(part)) } " " (widgets::copy_button(part, "Copy")) },
            }
        }
        (text::full_stop(advice))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_become_links() {
        let what = "brokers 4, 5 and 3 more have one replica of 7 partitions: one, a-1:0, <b>";
        let topics = ["one", "a-1"].map(str::to_owned).into();
        let finding = Finding { topics, ..Finding::error("x", what, "run `thalweg doctor`") };
        let expected = r#"Brokers <a href="/broker?broker=4">4</a>, <a href="/broker?broker=5">5</a> and 3 more have one replica of 7 partitions: <a href="/topic?topic=one">one</a>, <a href="/topic?topic=a-1">a-1:0</a>, &lt;b&gt;."#;
        assert_eq!(linked(&finding).into_string(), expected);
        assert!(names_broker(&finding, 5) && !names_broker(&finding, 3));
        assert!(
            of_doctor(&finding).into_string().contains("Run <code>thalweg doctor</code> <button")
        );
    }
}
