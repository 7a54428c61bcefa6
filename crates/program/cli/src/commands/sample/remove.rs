//! `thalweg sample --remove`. A run that was interrupted can be repeated.

use std::io::Write as _;

use thalweg_proto::admin::v1 as proto;
use thalweg_proto::admin::v1::config_change::{Change, Unset};
use thalweg_proto::registry::v1::DeleteVersionsRequest;

use super::ownership::{self, Owner, THINGS, Thing};
use super::{GROUP, LETTERS, QUEUE, SUBJECT};
use crate::client::{Failure, Server};
use crate::commands::config::arguments::Resource;
use crate::commands::{config, queue};
use crate::pipes::Stdout;

pub(super) async fn run(server: &Server) -> Result<(), Failure> {
    for (thing, name) in [(Thing::Group, GROUP), (Thing::Queue, QUEUE)] {
        let has_members =
            ownership::group(server, name).await?.is_some_and(|group| !group.members.is_empty());
        if has_members && thing.owner(server).await? == Owner::Sample {
            return Err(Failure::Incomplete(format!(
                "nothing was removed, because {thing} has members; stop `thalweg sample` first, and wait a minute if it was killed"
            )));
        }
    }
    let mut is_nothing_there = true;
    for thing in THINGS {
        match thing.owner(server).await? {
            Owner::Nobody => continue,
            Owner::User => writeln!(Stdout, "kept {thing}, which `thalweg sample` did not make")?,
            Owner::Sample => {
                delete(server, thing).await?;
                writeln!(Stdout, "deleted {thing}")?;
            }
        }
        is_nothing_there = false;
    }
    if is_nothing_there {
        writeln!(Stdout, "there is no sample data")?;
    }
    Ok(())
}

async fn delete(server: &Server, thing: Thing) -> Result<(), Failure> {
    let error = match thing {
        Thing::Group | Thing::Queue => {
            let name = if thing == Thing::Group { GROUP } else { QUEUE };
            let request = proto::DeleteGroupsRequest { group_ids: vec![name.to_owned()] };
            let deleted = server.answer(server.admin().delete_groups(request).await)?.groups;
            deleted.into_iter().find_map(|group| group.error)
        }
        Thing::Subject => {
            let request = DeleteVersionsRequest { subject: SUBJECT.into(), ..Default::default() };
            server.answer(server.registry().delete_versions(request).await)?;
            None
        }
        Thing::Topic(name) => {
            if name == LETTERS {
                unset_queue_configs(server).await?;
            }
            let request =
                proto::DeleteTopicsRequest { names: vec![name.to_owned()], ..Default::default() };
            let deleted = server.answer(server.admin().delete_topics(request).await)?.topics;
            deleted.into_iter().find_map(|topic| topic.error)
        }
    };
    error.map_or(Ok(()), |error| Err(Failure::refused(thing.to_string(), error)))
}

/// A group's configs outlive it. They are the sample's if they name its dead-letter topic.
async fn unset_queue_configs(server: &Server) -> Result<(), Failure> {
    let group = Resource::Group(QUEUE.to_owned());
    let mut configs = queue::configs(server, group.clone()).await?;
    configs.retain(|config| config.source() == proto::ConfigSource::Group);
    if !configs.iter().any(|config| config.value() == LETTERS)
        || Thing::Queue.owner(server).await? == Owner::User
    {
        return Ok(());
    }
    let changes = configs.into_iter().map(|config| (config.name, Change::Unset(Unset {})));
    config::alter(server, &group, changes.collect(), false).await
}
