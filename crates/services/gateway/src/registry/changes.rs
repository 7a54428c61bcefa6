//! Registers, deletes, alters settings and reserves ids: decide on this gateway's copy, check, and append unless the log has moved.

use std::sync::Arc;
use std::time::Duration;

use thalweg_metadata_core::REGISTRY_VERSION;
use thalweg_metadata_core::access::Mode;
use thalweg_proto::registry::v1 as proto;
use thalweg_registry_core::{
    Decision, Deletion, Imported, Refusal, Registration, SettingsChange, State, Stored, Version,
    check_subject,
};
use thalweg_registry_feed::NotAppended;
use thalweg_rpc::{CallContext, Error};
use thalweg_schema::framing::Guid;
use thalweg_types::access::Operation::{AlterConfigs, Delete, Describe, Write};
use thalweg_types::{ErrorCode, Outcome};
use tokio::time::{Instant, sleep, timeout_at};

use super::parsing::{self, Candidate, Purpose, Reading};
use super::questions::{self, settings_on_the_wire};
use super::{Answer, Registry, patience, rights};

/// Pause before a retry if the log has grown but has no new committed entries, which means that another append is in progress.
const UNCOMMITTED_PAUSE: Duration = Duration::from_millis(2);

/// One change, with what the audit log calls it.
struct Change<'a, T> {
    action: &'static str,
    describe: &'a (dyn Fn(&T) -> String + Sync),
    decide: &'a (dyn Fn(&State) -> Result<Decision<T>, Refusal> + Sync),
    /// What the decision's checks are about, with its subject.
    candidate: Option<(&'a Candidate, &'a str)>,
}

pub(super) async fn register(
    registry: &Arc<Registry>,
    request: proto::RegisterSchemaRequest,
    context: &CallContext,
) -> Answer<proto::RegisterSchemaResponse> {
    let proto::RegisterSchemaRequest { subject, schema, normalize, imported, version } = request;
    let rights = registry.shared.rights(context)?;
    check_subject(&subject)?;
    if !rights::allows(rights, Describe, &subject) {
        rights::check(rights, Write, &subject)?;
    }
    if imported.is_some() {
        // All subjects share the ids.
        rights::check(rights, AlterConfigs, "")?;
    }
    // A copy that was cut off may end where an unclean election ends the log. The append would then succeed, and give a lost id again.
    registry.catch_up(context).await?;
    // An imported schema keeps the text that its id had.
    let normalize =
        normalize || imported.is_none() && registry.feed.copy().state.normalizes(&subject);
    let purpose = if imported.is_some() { Purpose::Import } else { Purpose::Registration };
    let reading = Reading { subject: subject.clone(), purpose, normalizes: normalize };
    let candidate = parsing::candidate(registry, context, schema, reading).await?;
    let registration = registration(subject, &candidate, normalize, version, imported)?;
    let subject = &registration.subject;
    // Registering a schema that the subject already has counts as a read (E3).
    let known = registry.feed.copy().state.registered(&registration);
    if let Some(found) = known {
        let version = questions::described(registry, context, subject, found, false).await?;
        return Ok(proto::RegisterSchemaResponse { version: Some(version), added: false });
    }
    rights::check(rights, Write, subject)?;
    let change = Change {
        action: "register-schema",
        describe: &|(number, it): &(i32, Version)| {
            format!("{subject}: version {number}, id {}", it.id)
        },
        decide: &|state| {
            state.decide_register(
                &registration,
                registry.feed.loss().as_ref(),
                unix_seconds(registry),
            )
        },
        candidate: Some((&candidate, subject)),
    };
    let (found, added) = commit(registry, context, change).await?;
    // The copy may not have the new schema yet.
    let stored =
        registry.feed.copy().state.schema(found.1.id).filter(|it| !it.text.is_empty()).cloned();
    let version = questions::described_with(
        registry,
        context,
        subject,
        found,
        stored.unwrap_or_else(|| Arc::clone(&registration.schema)),
        false,
    )
    .await?;
    Ok(proto::RegisterSchemaResponse { version: Some(version), added })
}

fn registration(
    subject: String,
    candidate: &Candidate,
    normalizes: bool,
    version: i32,
    foreign: Option<proto::SubjectVersion>,
) -> Result<Registration, Refusal> {
    let mut schema = Arc::clone(&candidate.stored);
    if let Some(guid) = foreign.as_ref().map(|it| &it.guid).filter(|guid| !guid.is_empty()) {
        let guid = Guid::parse(guid)
            .ok_or_else(|| Refusal::InvalidSchema("its guid is not a UUID".into()))?;
        schema = Arc::new(Stored { guid: guid.to_string(), ..Stored::clone(&schema) });
    }
    let number =
        [foreign.as_ref().map_or(0, |it| it.version), version].into_iter().find(|it| *it != 0);
    let imported = foreign.map(|it| Imported {
        id: it.id,
        has_guid: !it.guid.is_empty(),
        is_deleted: it.deleted,
    });
    Ok(Registration { subject, schema, normalizes, number, imported })
}

pub(super) async fn delete(
    registry: &Arc<Registry>,
    request: proto::DeleteVersionsRequest,
    context: &CallContext,
) -> Answer<proto::DeleteVersionsResponse> {
    let proto::DeleteVersionsRequest { subject, version, permanent } = request;
    check_subject(&subject)?;
    rights::check(registry.shared.rights(context)?, Delete, &subject)?;
    let deletion = Deletion { subject, which: questions::which(version)?, is_permanent: permanent };
    let change = Change {
        action: if permanent { "delete-schema-permanently" } else { "delete-schema" },
        describe: &|versions| format!("{}: versions {versions:?}", deletion.subject),
        decide: &|state| state.decide_delete(&deletion),
        candidate: None,
    };
    Ok(proto::DeleteVersionsResponse { versions: commit(registry, context, change).await?.0 })
}

pub(super) async fn alter_settings(
    registry: &Arc<Registry>,
    request: proto::AlterSettingsRequest,
    context: &CallContext,
) -> Answer<proto::AlterSettingsResponse> {
    fn parsed<T: std::str::FromStr>(given: Option<&str>) -> Result<Option<Option<T>>, T::Err> {
        given.map(|text| (!text.is_empty()).then(|| text.parse()).transpose()).transpose()
    }
    let proto::AlterSettingsRequest { subject, level, mode, normalize, force } = request;
    rights::check(registry.shared.rights(context)?, AlterConfigs, &subject)?;
    let wanted = SettingsChange {
        subject,
        level: parsed(level.as_deref())?,
        mode: parsed(mode.as_deref())?,
        normalize: parsed(normalize.as_ref().map(|it| it.to_ascii_lowercase()).as_deref())
            .map_err(|_| {
                Error::new(ErrorCode::InvalidRequest, "normalize must be true or false")
                    .not_applied()
            })?,
        is_forced: force,
    };
    if wanted.normalize == Some(Some(true)) {
        check_level(registry, "the setting normalize")?;
    }
    let describe = |_: &_| {
        let given = [("level", &level), ("mode", &mode), ("normalize", &normalize)].into_iter();
        let given: Vec<_> =
            given.filter_map(|(name, value)| Some(format!("{name}={}", value.as_ref()?))).collect();
        format!(
            "{}: {}",
            if wanted.subject.is_empty() { "all subjects" } else { &wanted.subject },
            given.join(", ")
        )
    };
    let decide = |state: &State| state.decide_settings(&wanted);
    let change = Change {
        action: "alter-schema-settings",
        describe: &describe,
        decide: &decide,
        candidate: None,
    };
    let (previous, _) = commit(registry, context, change).await?;
    Ok(proto::AlterSettingsResponse {
        previous: Some(settings_on_the_wire(&wanted.subject, previous)),
    })
}

pub(super) async fn reserve_ids(
    registry: &Arc<Registry>,
    request: proto::ReserveIdsRequest,
    context: &CallContext,
) -> Answer<proto::ReserveIdsResponse> {
    // All subjects share the ids.
    rights::check(registry.shared.rights(context)?, AlterConfigs, "")?;
    check_level(registry, "reserving ids")?;
    let id_max = (request.max_id != 0).then_some(request.max_id);
    let change = Change {
        action: "reserve-schema-ids",
        describe: &|id_max| format!("up to {id_max}"),
        decide: &|state| state.decide_reserve(id_max, unix_seconds(registry)),
        candidate: None,
    };
    Ok(proto::ReserveIdsResponse { max_id: commit(registry, context, change).await?.0 })
}

/// For changes that a gateway of release 0.3.0 would ignore.
fn check_level(registry: &Arc<Registry>, what: &str) -> Result<(), Refusal> {
    match registry.shared.feed.with_image(|image| image.feature_level(REGISTRY_VERSION)) {
        2.. => Ok(()),
        _ => Err(Refusal::NotPermitted(format!(
            "{what} needs a higher feature version: run `thalweg cluster features {REGISTRY_VERSION}=2`"
        ))),
    }
}

fn unix_seconds(registry: &Arc<Registry>) -> i64 {
    registry.shared.clock.now().0 / 1000
}

/// The decision's result, and whether it has appended anything.
async fn commit<T>(
    registry: &Arc<Registry>,
    context: &CallContext,
    change: Change<'_, T>,
) -> Answer<(T, bool)> {
    let until = Instant::now() + patience(context);
    let left = || until.saturating_duration_since(Instant::now());
    let _turn =
        timeout_at(until, registry.writing.take(&context.caller)).await.map_err(|_| busy())?;
    // The condition of an append proves that the copy was current. Any other outcome needs a read to the log's end first (E2).
    let mut is_current = false;
    loop {
        let (decided, end) = {
            let copy = registry.feed.copy();
            ((change.decide)(&copy.state), copy.end)
        };
        match checked(registry, context, decided, change.candidate).await? {
            Ok(Decision { entries, result, .. }) if !entries.is_empty() => {
                let record = |doubt: &str| {
                    let has_rules =
                        registry.shared.feed.with_image(|image| image.access().mode() != Mode::Off);
                    let detail = format!("{doubt}{}", (change.describe)(&result));
                    registry.shared.audit.record_change_if_secured(
                        &context.caller,
                        has_rules,
                        change.action,
                        &detail,
                    );
                };
                match registry.feed.append(&entries, end, registry.shared.clock.now(), left()).await
                {
                    Ok(()) => {
                        record("");
                        return Ok((result, true));
                    }
                    Err(NotAppended::Outdated) => {}
                    Err(NotAppended::Failed(error)) => {
                        if error.outcome == Outcome::Unknown {
                            record("outcome unknown: ");
                        }
                        return Err(Error { retriable: true, ..error }.into());
                    }
                }
            }
            outcome if is_current => return Ok((outcome?.result, false)),
            _ => {}
        }
        if left().is_zero() {
            return Err(busy().into());
        }
        registry.feed.catch_up(left()).await?;
        if is_current && registry.feed.copy().end == end {
            sleep(UNCOMMITTED_PAUSE).await;
        }
        is_current = true;
    }
}

/// The decision, unless one of its checks fails.
async fn checked<T>(
    registry: &Arc<Registry>,
    context: &CallContext,
    decided: Result<Decision<T>, Refusal>,
    candidate: Option<(&Candidate, &str)>,
) -> Answer<Result<Decision<T>, Refusal>> {
    let checks = decided.as_ref().map(|decision| decision.checks.clone()).unwrap_or_default();
    let (Some(level), Some((candidate, subject))) = (checks.first().map(|it| it.level), candidate)
    else {
        return Ok(decided);
    };
    let faults = registry.incompatibilities(context, candidate, checks).await?;
    let faults: Vec<_> = faults.into_iter().map(|fault| fault.message).collect();
    Ok(if faults.is_empty() {
        decided
    } else {
        Err(Refusal::Incompatible { subject: subject.to_owned(), level, faults })
    })
}

fn busy() -> Error {
    let message = "the schema registry has too many changes at once; try again";
    Error { retriable: true, ..Error::new(ErrorCode::BrokerNotAvailable, message).not_applied() }
}
