//! The commands. Each makes all its checks before its first change, and succeeds only after it has read the result back.

mod applications;
mod demote;
mod finish;
mod force;
mod give_back;
mod next_step;
mod plan;
mod promote;
mod recopy;
mod reopen;
mod rescue;
mod sync;
mod verify;

use std::collections::BTreeSet;

use thalweg_metadata_core::MirrorState;
use thalweg_mirror_core::Obstacle;
use thalweg_mirror_core::round::MAY_BE_HIDDEN;
use thalweg_mirror_core::survey::{Standing, Survey, Topic};
use thalweg_types::TopicName;

pub use demote::Loss;
pub(crate) use demote::paused;
pub use force::{Forced, force, forcible};
pub use next_step::{Next, next_step};
pub use plan::Plan;
pub use promote::Promote;
pub use rescue::Repeats;
pub use sync::Conflict;
pub use verify::Verified;

use crate::patience::in_words;
use crate::source_writer::MARK_SEEN_AFTER;
use crate::{Error, Patience};

/// How a command runs.
pub struct Run<'a> {
    /// It makes its checks, but neither waits nor changes anything.
    pub is_dry: bool,
    pub patience: Patience<'a>,
    /// Hears what the operator should know before the command waits.
    pub tell: &'a dyn Fn(&str),
}

/// What a command has done, or would do.
#[derive(Debug, Default)]
pub struct Done {
    pub topics: Vec<TopicName>,
    /// What the operator must still know.
    pub notes: Vec<String>,
}

/// The topics that a command names.
#[derive(Debug, Clone)]
pub enum Chosen {
    /// All those of the file to which the command can apply.
    All,
    Named(BTreeSet<TopicName>),
}

impl Chosen {
    /// Fails for a name that the survey lacks, if a chosen topic may be hidden, and if nothing is chosen.
    pub(crate) fn of<'a>(
        &self,
        survey: &'a Survey,
        applies: fn(&Topic) -> bool,
    ) -> Result<Vec<&'a Topic>, Error> {
        let topics: Vec<_> = match self {
            Self::All => {
                survey.topics.values().filter(|it| it.may_be_hidden || applies(it)).collect()
            }
            Self::Named(names) => {
                let find = |name| {
                    survey.topics.get(name).ok_or_else(|| {
                        Error::refusal(format!(
                            "topic {name} is not among the source's topics that the file selects"
                        ))
                    })
                };
                names.iter().map(find).collect::<Result<_, _>>()?
            }
        };
        check_visible(topics.iter().copied())?;
        if topics.is_empty() {
            return Err(Error::refusal("the file selects no topic to which this command applies"));
        }
        Ok(topics)
    }
}

impl Run<'_> {
    /// After a way back has ended.
    async fn outlast_copiers(&self) {
        let seconds = MARK_SEEN_AFTER.as_secs();
        (self.tell)(&format!("waiting {seconds} s, until no copier can still be writing"));
        tokio::time::sleep(MARK_SEEN_AFTER).await;
    }

    /// Looks until nothing is in the way. A dry run looks once, and tells what it would wait for.
    async fn wait(
        &self,
        mut look: impl AsyncFnMut() -> Result<Vec<Obstacle>, Error>,
    ) -> Result<(), Error> {
        if !self.is_dry {
            return self.patience.until_clear(look).await;
        }
        let obstacles = look().await?;
        if !obstacles.is_empty() {
            (self.tell)(&format!("it would wait, because {}", in_words(&obstacles)));
        }
        Ok(())
    }
}

fn check_visible<'a>(topics: impl Iterator<Item = &'a Topic>) -> Result<(), Error> {
    let hidden = topics.filter(|it| it.may_be_hidden);
    refuse_all(hidden.map(|it| Error::refusal(format!("topic {} {MAY_BE_HIDDEN}", it.name))))
}

/// Whether `--all` means it. A topic that should have been copied and was not must not be passed over.
fn is_mirrored(topic: &Topic) -> bool {
    match topic.standing {
        Standing::Unlisted | Standing::Replaced => topic.is(|it| it.state != MirrorState::Promoted),
        standing => standing != Standing::Deleted,
    }
}

/// The same topics in a later survey.
fn again<'a>(survey: &'a Survey, topics: &[&Topic]) -> Result<Vec<&'a Topic>, Error> {
    let id = |topic: &Topic| topic.here.as_ref().map(|it| it.id);
    let find = |old: &&Topic| {
        let found = survey.topics.get(&old.name).filter(|it| id(it) == id(old));
        found.ok_or_else(|| Error::refusal(format!("topic {} was deleted meanwhile", old.name)))
    };
    topics.iter().map(find).collect()
}

/// Fails with every refusal at once, so that an operator need not find them one by one.
fn refuse_all(refusals: impl IntoIterator<Item = Error>) -> Result<(), Error> {
    let all = Vec::from_iter(refusals.into_iter().map(|it| Obstacle::Other(it.message)));
    if all.is_empty() { Ok(()) } else { Err(Error::refusal(in_words(&all))) }
}

/// For a command after which some of a file's promoted topics have a way back, and `topic` has none.
fn whole_way_back(topic: &TopicName) -> String {
    format!(
        "while topic {topic} has no way back, no group's offsets in this file go back, and a return would lose its new records"
    )
}

fn unchanged(error: Error) -> Error {
    error.advising("nothing was changed")
}
