//! The schemas, ACLs, quotas and groups' configs of a mirror, by the code of `schema import` and `apply`.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use thalweg_client::Admin;
use thalweg_metadata_core::{SOURCE_RULES_LEVEL, THALWEG_VERSION};
use thalweg_mirror::file::{Acls, MirrorFile};
use thalweg_mirror::{Error, Kafka, Plan};
use thalweg_mirror_core::Patterns;
use thalweg_mirror_core::survey::Registry;
use thalweg_proto::admin::v1::DescribeFeaturesRequest;
use thalweg_proto::registry::v1::{DescribeSettingsRequest, ReserveIdsRequest};
use thalweg_registry_core::Mode;
use thalweg_types::{ErrorCode, TopicName};
use tokio::sync::Mutex;

use super::logins;
use crate::client::{Failure, Server};
use crate::commands::apply::mirrored::Settings;
use crate::commands::schema::arguments::Import;
use crate::commands::schema::import::{self, Imported};
use crate::output;

/// An import makes some requests for each version. Without a limit, a silent connection would stop all rounds.
const IMPORT_TIME_MAX: Duration = Duration::from_secs(900);

/// After an import that had to leave something out.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);

/// Producers are waiting while a promotion looks at the ACLs.
const REVIEW_TIME_MAX: Duration = Duration::from_secs(10);

const DIFFERENCES_SHOWN_MAX: usize = 20;

pub(super) struct Setup {
    server: Server,
    /// `None` for a forced promotion.
    source: Option<(Arc<Kafka>, Option<Server>)>,
    acls: Acls,
    groups: Patterns,
    registry: Option<Import>,
    imported: Mutex<Option<(Instant, Imported)>>,
    /// What was left out and has been logged.
    logged: parking_lot::Mutex<BTreeSet<String>>,
}

impl Setup {
    pub(super) fn new(
        server: Server,
        source: Option<Arc<Kafka>>,
        file: &MirrorFile,
    ) -> Result<Self, Failure> {
        let source =
            source.map(|source| Ok::<_, Failure>((source, logins::grpc(file)?))).transpose()?;
        let (groups, (imported, logged)) = (file.selection().groups, Default::default());
        Ok(Self {
            server,
            source,
            acls: file.acls,
            groups,
            registry: logins::registry(file),
            imported,
            logged,
        })
    }

    async fn rights(&self) -> Result<Settings, Failure> {
        Settings::of_rights(self.source().await?).await
    }

    async fn group_configs(&self, left_out: &BTreeSet<String>) -> Result<Settings, Failure> {
        Settings::of_groups(self.source().await?, |id| {
            self.groups.matches(id) && !left_out.contains(id)
        })
        .await
    }

    async fn source(&self) -> Result<(Admin, Option<&Server>), Failure> {
        let (source, grpc) = self.source.as_ref().expect("only a forced promotion has no source");
        Ok((source.admin().await?, grpc.as_ref()))
    }

    async fn copy(&self, settings: &Settings, removes: bool) -> Result<(), Failure> {
        for reason in settings.left_out.iter().filter(|it| self.logged.lock().insert((*it).clone()))
        {
            tracing::warn!(reason, "left out");
        }
        settings.copy_to(&self.server, removes).await?;
        whole(settings)
    }

    /// As [`thalweg_mirror::Setup::copy_rights`].
    async fn copy_or_follow(
        &self,
        is_first: bool,
        known: BTreeSet<u64>,
    ) -> Result<Option<BTreeSet<u64>>, Failure> {
        let follows_changes = self.acls == Acls::Changes && self.records_rules().await?;
        if !(is_first || follows_changes || self.acls == Acls::Follow) {
            return Ok(None);
        }
        let rights = self.rights().await?;
        if follows_changes && !is_first {
            rights.copy_changes_to(&self.server, &known).await?;
            whole(&rights)?;
        } else {
            self.copy(&rights, self.acls == Acls::Follow).await?;
        }
        Ok(Some(if follows_changes { rights.hashes(&known) } else { known }))
    }

    async fn records_rules(&self) -> Result<bool, Failure> {
        let described = self.server.admin().describe_features(DescribeFeaturesRequest {}).await;
        let (features, needed) = (self.server.answer(described)?.features, SOURCE_RULES_LEVEL);
        Ok(features
            .iter()
            .any(|it| it.name == THALWEG_VERSION && it.level >= i32::from(needed.level)))
    }

    async fn review(&self, topics: &[TopicName], compares: bool) -> Result<Vec<String>, Failure> {
        let rights = self.rights().await?;
        let who = match rights.writers(topics).map(Vec::from_iter) {
            None => "anybody, as far as its ACLs tell".to_owned(),
            Some(all) if all.is_empty() => "super users, and no others by its ACLs".to_owned(),
            Some(all) => format!(
                "super users, {}; take Write away from all but the copier, which needs it for a way back",
                all.join(", ")
            ),
        };
        let mut found = vec![format!("who may still write to these topics at the source: {who}")];
        match self.acls {
            Acls::Follow if compares => found.push(
                "ACLs, roles and quotas stop following the source with this promotion, for all topics"
                    .to_owned(),
            ),
            Acls::Changes | Acls::Once if compares => match rights.differences(&self.server).await {
                Ok(all) if all.is_empty() => {}
                Ok(all) => {
                    found.push(format!(
                        "the ACLs, roles and quotas of the two sides have {}, and belong to this cluster after this promotion:",
                        output::counted(all.len(), "difference")
                    ));
                    let more = all.len().saturating_sub(DIFFERENCES_SHOWN_MAX);
                    found.extend(all.iter().take(DIFFERENCES_SHOWN_MAX).map(|it| format!("  {it}")));
                    found.extend((more > 0).then(|| format!("  and {more} more")));
                }
                Err(failure) => found.push(format!("cannot tell how the ACLs differ: {failure}")),
            },
            _ => {}
        }
        Ok(found)
    }

    async fn is_open(&self) -> Result<bool, Failure> {
        let described =
            self.server.registry().describe_settings(DescribeSettingsRequest::default()).await;
        Ok(self.server.answer(described)?.effective.unwrap_or_default().mode
            == Mode::ReadWrite.to_string())
    }

    async fn import(
        &self,
        from: &Import,
        registry: Registry,
        is_thorough: bool,
    ) -> Result<Vec<String>, Failure> {
        let mut last = self.imported.lock().await;
        let is_open = self.is_open().await?;
        if registry == Registry::HandedOver || (registry == Registry::FollowsIfReadOnly && is_open)
        {
            return Ok(vec![
                "no schema is copied, because this cluster's registry gives out ids by itself"
                    .to_owned(),
            ]);
        }
        let is_retry_due = last
            .as_ref()
            .is_none_or(|(at, it)| !it.failures.is_empty() && at.elapsed() >= RETRY_INTERVAL);
        if is_thorough
            || is_open
            || is_retry_due
            || import::has_new_ids(from, last.as_ref().map(|(_, it)| it)).await?
        {
            let arguments = Import { force: registry == Registry::FollowsAgain, ..from.clone() };
            let imported = import::import(&self.server, &arguments, true).await.map_err(|failure| match failure {
                failure if is_open && failure.to_string().contains("needs force") => Failure::Incomplete(
                    "this cluster's registry has schemas of its own; run `thalweg schema import --force` once".to_owned(),
                ),
                other => other,
            })?;
            *last = Some((Instant::now(), imported));
        }
        Ok(last
            .iter()
            .flat_map(|(_, it)| &it.failures)
            .map(|why| format!("a schema is not copied: {why}"))
            .collect())
    }
}

#[async_trait]
impl thalweg_mirror::Setup for Setup {
    fn has_registry(&self) -> bool {
        self.registry.is_some()
    }

    async fn check(&self, plan: &mut Plan) {
        let mut read = vec![("the configs of groups", self.group_configs(&BTreeSet::new()).await)];
        if self.acls == Acls::None {
            plan.notes.push("ACLs and quotas stay behind".to_owned());
        } else {
            let rights = self.rights().await;
            let counts = rights.iter().map(|it| output::counted(it.rule_count(), "ACL"));
            plan.notes.extend(counts.map(|rules| format!("the source has {rules}")));
            read.push(("ACLs and quotas", rights));
        }
        for (what, settings) in read {
            match settings {
                Ok(settings) => {
                    plan.notes.extend(
                        settings.left_out.iter().map(|what| format!("stays behind: {what}")),
                    );
                    plan.problems.extend(settings.refusal);
                }
                Err(failure) => plan.problems.push(format!("cannot read {what}: {failure}")),
            }
        }
        match &self.registry {
            Some(from) => plan
                .problems
                .extend(import::has_new_ids(from, None).await.err().map(|it| it.to_string())),
            None => plan
                .notes
                .push("schemas stay behind, because the file has no [registry]".to_owned()),
        }
    }

    async fn review_rights(&self, topics: &[TopicName], compares: bool) -> Vec<String> {
        limited(REVIEW_TIME_MAX, self.review(topics, compares)).await.unwrap_or_else(|error| {
            vec![format!(
                "cannot tell who may still write at the source, or how the ACLs differ: {error}"
            )]
        })
    }

    async fn import_schemas(
        &self,
        registry: Registry,
        is_thorough: bool,
    ) -> Result<Vec<String>, Error> {
        let Some(from) = self.registry.as_ref().filter(|_| registry != Registry::Open) else {
            return Ok(Vec::new());
        };
        let imported = limited(IMPORT_TIME_MAX, self.import(from, registry, is_thorough)).await;
        imported.map_err(|error| error.of("cannot import schemas"))
    }

    async fn open_registry(&self, skips_ids: bool) -> Result<(), Error> {
        let open = async {
            if self.registry.is_none() || self.is_open().await? {
                return Ok(());
            }
            if skips_ids {
                self.server.answer(
                    self.server.registry().reserve_ids(ReserveIdsRequest { max_id: 0 }).await,
                )?;
            }
            import::set_mode(&self.server, "", Some(Mode::ReadWrite), false).await
        };
        open.await.map_err(|failure| error_of(failure).of("cannot open the schema registry"))
    }

    async fn copy_rights(
        &self,
        is_first: bool,
        known: BTreeSet<u64>,
    ) -> Result<Option<BTreeSet<u64>>, Error> {
        if self.acls == Acls::None {
            return Ok(None);
        }
        limited(IMPORT_TIME_MAX, self.copy_or_follow(is_first, known)).await.map_err(|error| {
            let cure = match error.code {
                Some(ErrorCode::ClusterAuthorizationFailed) => {
                    "allow Describe and DescribeConfigs on the source's cluster, or set"
                }
                _ => "to go without them, set",
            };
            error.of("cannot copy ACLs and quotas").advising(format_args!("{cure} acls = \"none\""))
        })
    }

    async fn copy_group_configs(&self, left_out: &BTreeSet<String>) -> Result<(), Error> {
        let copy = async { self.copy(&self.group_configs(left_out).await?, false).await };
        limited(IMPORT_TIME_MAX, copy)
            .await
            .map_err(|error| error.of("cannot copy the configs of groups"))
    }
}

fn whole(settings: &Settings) -> Result<(), Failure> {
    settings.refusal.clone().map_or(Ok(()), |why| Err(Failure::Incomplete(why)))
}

async fn limited<T>(
    time_max: Duration,
    call: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Error> {
    let silent = |_| Error::new(format!("no answer within {} s", time_max.as_secs()));
    tokio::time::timeout(time_max, Box::pin(call)).await.map_err(silent)?.map_err(error_of)
}

pub(super) fn error_of(failure: Failure) -> Error {
    let code = match &failure {
        Failure::Refused { error, .. } => Some(error.code),
        Failure::Client { error, .. } => error.code,
        _ => None,
    };
    match (code, failure) {
        (Some(code), failure) => Error::coded(code, failure.to_string()),
        (None, Failure::Usage(why)) => Error::refusal(why),
        (None, failure) => Error::new(failure.to_string()),
    }
}
