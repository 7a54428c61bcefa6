//! Registers, deletes, alters settings and reserves ids: decide on this gateway's copy, check, and append unless the log has moved.

use std::sync::Arc;
use std::time::Duration;

use thalweg_metadata_core::access::Mode;
use thalweg_proto::registry::v1 as proto;
use thalweg_registry_core::{
    Decision, Deletion, Imported, Refusal, Registration, SettingsChange, State, Stored, Version,
    check_subject,
};
use thalweg_registry_feed::NotAppended;
use thalweg_rpc::Error;
use thalweg_schema::framing::Guid;
use thalweg_types::access::Operation::{AlterConfigs, Delete, Describe, Write};
use thalweg_types::{ErrorCode, Outcome};
use tokio::time::{Instant, sleep, timeout_at};

use super::parsing::{self, Candidate, Purpose};
use super::questions::{self, settings_on_the_wire};
use super::{Answer, Call, Registry, rights};

/// Pause before a retry if the log has grown but has no new committed entries, which means that another append is in progress.
const UNCOMMITTED_PAUSE: Duration = Duration::from_millis(2);

/// One change, with what the audit log calls it.
struct Change<'a, T> {
    action: &'static str,
    describe: &'a (dyn Fn(&T) -> String + Sync),
    decide: &'a (dyn Fn(&State) -> Result<Decision<T>, Refusal> + Sync),
    /// What the decision's checks are about.
    candidate: Option<&'a Candidate>,
}

pub(super) async fn register(
    call: Call<'_>,
    request: proto::RegisterSchemaRequest,
) -> Answer<proto::RegisterSchemaResponse> {
    let proto::RegisterSchemaRequest { subject, schema, normalize, imported, version } = request;
    let rights = call.rights()?;
    check_subject(&subject)?;
    if !rights::allows(rights, Describe, &subject) {
        rights::check(rights, Write, &subject)?;
    }
    if imported.is_some() {
        // All subjects share the ids.
        rights::check(rights, AlterConfigs, "")?;
    }
    // A copy that was cut off may end where an unclean election ends the log. The append would then succeed, and give a lost id again.
    call.catch_up().await?;
    let purpose = if imported.is_some() { Purpose::Import } else { Purpose::Registration };
    let candidate = parsing::candidate(call, &subject, schema, purpose, normalize).await?;
    let registration = registration(&candidate, version, imported)?;
    // Registering a schema that the subject already has counts as a read (E3).
    let known = call.registry.state().registered(&registration);
    let (found, added) = if let Some(found) = known {
        (found, false)
    } else {
        rights::check(rights, Write, &subject)?;
        let change = Change {
            action: "register-schema",
            describe: &|(number, it): &(i32, Version)| {
                format!("{subject}: version {number}, id {}", it.id)
            },
            decide: &|state| {
                let loss = call.registry.feed.loss();
                state.decide_register(&registration, loss.as_ref(), unix_seconds(call))
            },
            candidate: Some(&candidate),
        };
        commit(call, change).await?
    };
    // The copy may not have the new schema yet.
    let stored = call.registry.stored(found.1.id);
    let stored = if stored.text.is_empty() { registration.schema } else { stored };
    let version = questions::described(call, &subject, found, stored, false).await?;
    Ok(proto::RegisterSchemaResponse { version: Some(version), added })
}

fn registration(
    candidate: &Candidate,
    version: i32,
    foreign: Option<proto::SubjectVersion>,
) -> Result<Registration, Refusal> {
    let (subject, normalizes) = (candidate.subject.clone(), candidate.normalizes);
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
    call: Call<'_>,
    request: proto::DeleteVersionsRequest,
) -> Answer<proto::DeleteVersionsResponse> {
    let proto::DeleteVersionsRequest { subject, version, permanent } = request;
    check_subject(&subject)?;
    rights::check(call.rights()?, Delete, &subject)?;
    let deletion = Deletion { subject, which: questions::which(version)?, is_permanent: permanent };
    let change = Change {
        action: if permanent { "delete-schema-permanently" } else { "delete-schema" },
        describe: &|versions| format!("{}: versions {versions:?}", deletion.subject),
        decide: &|state| state.decide_delete(&deletion),
        candidate: None,
    };
    Ok(proto::DeleteVersionsResponse { versions: commit(call, change).await?.0 })
}

pub(super) async fn alter_settings(
    call: Call<'_>,
    request: proto::AlterSettingsRequest,
) -> Answer<proto::AlterSettingsResponse> {
    fn parsed<T: std::str::FromStr>(given: Option<&str>) -> Result<Option<Option<T>>, T::Err> {
        given.map(|text| (!text.is_empty()).then(|| text.parse()).transpose()).transpose()
    }
    let proto::AlterSettingsRequest { subject, level, mode, normalize, force } = request;
    rights::check(call.rights()?, AlterConfigs, &subject)?;
    let lower_case = normalize.as_ref().map(|it| it.to_ascii_lowercase());
    let wanted = SettingsChange {
        subject,
        level: parsed(level.as_deref())?,
        mode: parsed(mode.as_deref())?,
        normalize: parsed(lower_case.as_deref())
            .map_err(|_| Error::invalid_request("normalize must be true or false"))?,
        is_forced: force,
    };
    let given = [("level", &level), ("mode", &mode), ("normalize", &normalize)].into_iter();
    let given = given.filter_map(|(name, value)| Some(format!("{name}={}", value.as_ref()?)));
    let given = Vec::from_iter(given).join(", ");
    let whose = if wanted.subject.is_empty() { "all subjects" } else { &wanted.subject };
    let change = Change {
        action: "alter-schema-settings",
        describe: &|_| format!("{whose}: {given}"),
        decide: &|state| state.decide_settings(&wanted),
        candidate: None,
    };
    let previous = settings_on_the_wire(&wanted.subject, commit(call, change).await?.0);
    Ok(proto::AlterSettingsResponse { previous: Some(previous) })
}

pub(super) async fn reserve_ids(
    call: Call<'_>,
    request: proto::ReserveIdsRequest,
) -> Answer<proto::ReserveIdsResponse> {
    // All subjects share the ids.
    rights::check(call.rights()?, AlterConfigs, "")?;
    let id_max = (request.max_id != 0).then_some(request.max_id);
    let change = Change {
        action: "reserve-schema-ids",
        describe: &|id_max| format!("up to {id_max}"),
        decide: &|state| state.decide_reserve(id_max, unix_seconds(call)),
        candidate: None,
    };
    Ok(proto::ReserveIdsResponse { max_id: commit(call, change).await?.0 })
}

fn unix_seconds(call: Call<'_>) -> i64 {
    call.registry.shared.clock.now().0 / 1000
}

/// The decision's result, and whether it has appended anything.
async fn commit<T>(call: Call<'_>, change: Change<'_, T>) -> Answer<(T, bool)> {
    let (Registry { shared, feed, writing, .. }, caller) = (&**call.registry, &call.context.caller);
    let until = Instant::now() + call.patience();
    let left = || until.saturating_duration_since(Instant::now());
    let _turn = timeout_at(until, writing.take(caller)).await.map_err(|_| busy())?;
    // The condition of an append proves that the copy was current. Any other outcome needs a read to the log's end first (E2).
    let mut is_current = false;
    loop {
        let (decided, end) = {
            let copy = feed.copy();
            ((change.decide)(&copy.state), copy.end)
        };
        match checked(call, decided, change.candidate).await? {
            Ok(Decision { entries, result, .. }) if !entries.is_empty() => {
                let record = |doubt: &str| {
                    let has_rules = shared.feed.with_image(|it| it.access().mode() != Mode::Off);
                    let detail = format!("{doubt}{}", (change.describe)(&result));
                    shared.audit.record_change_if_secured(
                        caller,
                        has_rules,
                        change.action,
                        &detail,
                    );
                };
                match feed.append(&entries, end, shared.clock.now(), left()).await {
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
        feed.catch_up(left()).await?;
        if is_current && feed.copy().end == end {
            sleep(UNCOMMITTED_PAUSE).await;
        }
        is_current = true;
    }
}

/// The decision, unless one of its checks fails.
async fn checked<T>(
    call: Call<'_>,
    decided: Result<Decision<T>, Refusal>,
    candidate: Option<&Candidate>,
) -> Answer<Result<Decision<T>, Refusal>> {
    let checks = decided.as_ref().map(|decision| decision.checks.clone()).unwrap_or_default();
    let Some((level, candidate)) = checks.first().map(|it| it.level).zip(candidate) else {
        return Ok(decided);
    };
    let faults = parsing::incompatibilities(call, candidate, checks).await?;
    let faults: Vec<_> = faults.into_iter().map(|fault| fault.message).collect();
    let subject = candidate.subject.clone();
    Ok(if faults.is_empty() {
        decided
    } else {
        Err(Refusal::Incompatible { subject, level, faults })
    })
}

fn busy() -> Error {
    let message = "the schema registry has too many changes at once; try again";
    Error::new(ErrorCode::BrokerNotAvailable, message).not_applied()
}
