//! Which backup a restore takes, and what the operator should know about the others.

use thalweg_invariants::{Mutant, mutant};
use thalweg_metadata_core::Image;
use thalweg_proto::admin::v1::restore_cluster_request::Choice;
use thalweg_types::{ClusterId, Timestamp};

use crate::catalogue::{self, BackupObject};
use crate::{Backups, Error};

impl Backups {
    /// Returns the backup, and warnings.
    pub(super) async fn choose(
        &self,
        source: ClusterId,
        choice: Option<Choice>,
        here: &Image,
    ) -> Result<(BackupObject, Vec<String>), Error> {
        let begun = here.restoration().filter(|it| it.source == source);
        let choice = choice.or_else(|| begun.map(|it| Choice::Id(catalogue::id(it.backup))));
        let listed = self.backup_objects(source).await?;
        let copies = if self.may_have_copies(source, &listed).await? && !mutant!(Mutant::M84) {
            self.newest_of_each_copy(&listed).await?
        } else {
            Vec::new()
        };
        let several = || Error::SeveralCopies { cluster: source, choices: copies.join(" or ") };
        let lacks = |wanted: &str| Error::NoBackup { cluster: source, wanted: wanted.to_owned() };
        let only =
            |is_meant: &(dyn Fn(&&BackupObject) -> bool + Sync), name: &str| match Vec::from_iter(
                listed.iter().filter(is_meant),
            )[..]
            {
                [] => Err(lacks(&format!("backup {name}"))),
                [one] => Ok(*one),
                _ => Err(several()),
            };
        let chosen = match &choice {
            Some(Choice::Id(id)) => {
                only(&|it| catalogue::id(it.name).eq_ignore_ascii_case(id), id)?
            }
            Some(Choice::Number(number)) => {
                only(&|it| it.name.number == *number, &number.to_string())?
            }
            _ if copies.len() > 1 => return Err(several()),
            Some(Choice::AtMs(ms)) => {
                let found = self.complete_by(&listed, Timestamp(*ms)).await?;
                found.ok_or_else(|| lacks("complete backup that old"))?
            }
            None => {
                let found = self.complete_by(&listed, Timestamp(i64::MAX)).await?;
                found.ok_or_else(|| lacks("complete backup"))?
            }
        };
        let mut warnings = Vec::new();
        if copies.len() > 1 {
            let newest = copies.join(" and ");
            warnings.push(format!(
                "Several copies of that cluster have written backups. Their newest are {newest}."
            ));
        } else if let Some(newest) = listed.last().filter(|it| choice.is_none() && **it != chosen) {
            let (head, body) = self.read(source, newest.name).await?;
            warnings.push(format!(
                "Newer backups are incomplete. The newest began {}, and lacks: {}. `--backup {}` \
                 takes it, with more records, but its groups may be ahead of what they wrote.",
                self.ago(head.began_at),
                body.gaps.join("; "),
                newest.name.number
            ));
        }
        Ok((chosen, warnings))
    }

    /// A backup that cannot be read is an error, because skipping it would silently lose records.
    async fn complete_by(
        &self,
        listed: &[BackupObject],
        time: Timestamp,
    ) -> Result<Option<BackupObject>, Error> {
        for backup_objects in listed.iter().rev() {
            let head = self.read_head(*backup_objects).await?;
            if head.is_complete && head.finished_at <= time {
                return Ok(Some(*backup_objects));
            }
        }
        Ok(None)
    }
}
