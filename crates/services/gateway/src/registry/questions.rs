//! Answers queries from this gateway's copy of the registry. The copy first catches up with the log (E2), except for a known id (E5).

use std::sync::Arc;

use thalweg_access::Rights;
use thalweg_proto::registry::v1 as proto;
use thalweg_registry_core::{
    Check, Deleted, Id, Refusal, STATE_BYTES_MAX, Settings, State, Stored, Version, Which,
    check_subject,
};
use thalweg_rpc::Error;
use thalweg_schema::framing::{Guid, SchemaId};
use thalweg_types::ErrorCode;
use thalweg_types::access::Operation::Describe;

use super::parsing::{self, Purpose};
use super::{Answer, Call, rights};
use crate::rights::keep_visible;

const RESPONSE_BYTES_MAX: usize = 32_000_000;

pub(super) async fn look_up(
    call: Call<'_>,
    request: proto::LookUpSchemaRequest,
) -> Answer<proto::LookUpSchemaResponse> {
    let proto::LookUpSchemaRequest { subject, schema, normalize, include_deleted, serialized } =
        request;
    let deleted = Deleted::shown_if(include_deleted);
    begin(call, &subject).await?;
    call.registry.state().version(&subject, Which::Latest, deleted)?;
    let purpose = Purpose::LookUp(deleted);
    let sent = parsing::candidate(call, &subject, schema, purpose, normalize).await?;
    let found = call.registry.state().find(&subject, &sent.stored, sent.normalizes, deleted);
    let found =
        found.ok_or_else(|| Refusal::NoSchema(format!("of this text in subject '{subject}'")))?;
    let stored = call.registry.stored(found.1.id);
    let version = Some(described(call, &subject, found, stored, serialized).await?);
    Ok(proto::LookUpSchemaResponse { version })
}

pub(super) async fn check(
    call: Call<'_>,
    request: proto::CheckSchemaRequest,
) -> Answer<proto::CheckSchemaResponse> {
    let proto::CheckSchemaRequest { subject, schema, version, normalize } = request;
    let which = which(version)?;
    begin(call, &subject).await?;
    let sent = parsing::candidate(call, &subject, schema, Purpose::Registration, normalize).await?;
    let (level, checks) = {
        let state = &call.registry.state();
        // A registration would succeed without a check.
        let is_known = which.is_none()
            && state.find(&subject, &sent.stored, sent.normalizes, Deleted::Hidden).is_some();
        (state.level(&subject), if is_known { Vec::new() } else { state.checks(&subject, which)? })
    };
    let rights = call.rights()?;
    for Check { id, .. } in &checks {
        rights::check_references(rights, &call.registry.state(), *id)?;
    }
    let incompatibilities = parsing::incompatibilities(call, &sent, checks).await?;
    Ok(proto::CheckSchemaResponse { level: level.to_string(), incompatibilities })
}

pub(super) async fn get(
    call: Call<'_>,
    request: proto::GetSchemaRequest,
) -> Answer<proto::GetSchemaResponse> {
    let rights = call.rights()?;
    if !request.subject.is_empty() {
        check_subject(&request.subject)?;
    }
    let asked = match request.guid.as_str() {
        "" => SchemaId::Number(request.id),
        guid => SchemaId::Guid(
            Guid::parse(guid).ok_or_else(|| Refusal::NoSchema(format!("{guid:.40}")))?,
        ),
    };
    let find = || readable(&call.registry.state(), rights, asked);
    let (id, stored) = match find() {
        Ok(found) if !request.with_uses => found,
        _ => {
            call.catch_up().await?;
            find()?
        }
    };
    let mut response =
        proto::GetSchemaResponse { id, guid: stored.guid.clone(), ..Default::default() };
    response.schema = parsing::shown(call, vec![stored], request.serialized).await?.pop();
    let state = &call.registry.state();
    let uses = || {
        let uses = state.uses(id).filter(|(subject, _)| rights::allows(rights, Describe, subject));
        uses.filter_map(|(subject, number)| {
            Some((subject, state.version(subject, Which::Number(number), Deleted::Shown).ok()?))
        })
    };
    let guid = response.guid.clone();
    let described = |(subject, found)| on_the_wire(subject, found, &guid);
    response.used_in = uses()
        .min_by_key(|(subject, (number, it))| (*subject != request.subject, it.is_deleted, -number))
        .map(described);
    if request.with_uses {
        response.uses = uses().map(described).collect();
        response.max_id = state.id_max();
        let ids = state.ids_of_guid(&guid);
        response.guid_ids = ids.filter(|id| rights::may_read_id(rights, state, *id)).collect();
    }
    Ok(response)
}

/// A caller without permission does not learn whether the id exists (S3).
pub(super) fn readable(
    state: &State,
    rights: Rights<'_>,
    asked: SchemaId,
) -> Result<(Id, Arc<Stored>), Refusal> {
    let may_read = |id: &Id| rights::may_read_id(rights, state, *id);
    let id = match asked {
        SchemaId::Number(id) => Some(id).filter(may_read),
        SchemaId::Guid(guid) => state.ids_of_guid(&guid.to_string()).find(may_read),
    };
    id.and_then(|id| Some((id, Arc::clone(state.schema(id)?))))
        .ok_or_else(|| Refusal::NoSchema(asked.to_string()))
}

pub(super) async fn subjects(
    call: Call<'_>,
    request: proto::ListSubjectsRequest,
) -> Answer<proto::ListSubjectsResponse> {
    let (rights, deleted) = (call.rights()?, Deleted::shown_if(request.include_deleted));
    call.catch_up().await?;
    let state = &call.registry.state();
    let names = state.subjects(&request.prefix, deleted);
    let subjects = names.filter(|name| rights::allows(rights, Describe, name)).filter_map(|name| {
        let latest = |deleted| state.versions(name, deleted).next_back();
        let (version, Version { id, is_deleted }) =
            latest(Deleted::Hidden).or_else(|| latest(Deleted::Shown))?;
        Some(proto::Subject {
            name: name.to_owned(),
            version_count: state.versions(name, deleted).count() as u32,
            version,
            id,
            format: state.schema(id)?.format.clone(),
            level: state.level(name).to_string(),
            deleted: is_deleted,
        })
    });
    Ok(proto::ListSubjectsResponse {
        filtered: Some(rights::hides_subject(rights, state, deleted)),
        subjects: subjects.collect(),
        size_bytes: state.size_bytes() as u64,
        max_bytes: STATE_BYTES_MAX as u64,
    })
}

pub(super) async fn versions(
    call: Call<'_>,
    request: proto::ListVersionsRequest,
) -> Answer<proto::ListVersionsResponse> {
    let (rights, which) = (call.rights()?, which(request.version)?);
    match request.subject.as_str() {
        "" => call.catch_up().await?,
        subject => begin(call, subject).await?,
    }
    let (mut versions, stored) = listed(&call.registry.state(), rights, &request, which)?;
    let deleted = Deleted::shown_if(request.include_deleted);
    let filtered = request.subject.is_empty()
        && rights::hides_subject(rights, &call.registry.state(), deleted);
    if request.with_schemas {
        let schemas = parsing::shown(call, stored, request.serialized).await?;
        versions.iter_mut().zip(schemas).for_each(|(it, schema)| it.schema = Some(schema));
    }
    Ok(proto::ListVersionsResponse { versions, filtered: Some(filtered) })
}

fn listed(
    state: &State,
    rights: Rights<'_>,
    request: &proto::ListVersionsRequest,
    which: Option<Which>,
) -> Answer<(Vec<proto::SubjectVersion>, Vec<Arc<Stored>>)> {
    let deleted = Deleted::shown_if(request.include_deleted);
    let subjects: Vec<&str> = if request.subject.is_empty() {
        let names = state.subjects(&request.prefix, deleted);
        names.filter(|it| rights::allows(rights, Describe, it)).collect()
    } else {
        state.version(&request.subject, which.unwrap_or(Which::Latest), deleted)?;
        vec![&request.subject]
    };
    let all = subjects.into_iter().flat_map(|subject| {
        let one = which.and_then(|which| state.version(subject, which, deleted).ok());
        let every = state.versions(subject, deleted).take_while(move |_| which.is_none());
        one.into_iter().chain(every).map(move |found| (subject, found))
    });
    let limit = if request.limit == 0 { usize::MAX } else { request.limit as usize };
    let (mut listed, mut bytes) = ((Vec::new(), Vec::new()), 0);
    for (subject, (number, version)) in all.skip(request.skip as usize).take(limit) {
        let stored = state.schema(version.id).cloned().unwrap_or_default();
        bytes += 60 + subject.len() + if request.with_schemas { stored.text.len() } else { 0 };
        if bytes > RESPONSE_BYTES_MAX {
            let message =
                format!("the list has more than {RESPONSE_BYTES_MAX} bytes; ask for it in parts");
            return Err(Error::new(ErrorCode::MessageTooLarge, message).not_applied().into());
        }
        let referrers = which.iter().flat_map(|_| state.referrers(subject, number, version.id));
        let referenced_by =
            referrers.filter(|id| rights::may_read_id(rights, state, *id)).collect();
        listed.0.push(proto::SubjectVersion {
            referenced_by,
            ..on_the_wire(subject, (number, version), &stored.guid)
        });
        listed.1.push(stored);
    }
    Ok(listed)
}

pub(super) async fn settings(
    call: Call<'_>,
    request: proto::DescribeSettingsRequest,
) -> Answer<proto::DescribeSettingsResponse> {
    let (rights, subject) = (call.rights()?, request.subject.as_str());
    rights::check(rights, Describe, subject)?;
    call.catch_up().await?;
    let state = &call.registry.state();
    let own = state.own_settings(subject);
    let normalize = own.normalize.or_else(|| state.own_settings("").normalize);
    let effective =
        Settings { level: Some(state.level(subject)), mode: Some(state.mode(subject)), normalize };
    let mut all = Vec::from_iter(state.all_settings().take_while(|_| request.with_all));
    let filtered = keep_visible(&mut all, |(subject, _)| rights::allows(rights, Describe, subject));
    Ok(proto::DescribeSettingsResponse {
        own: Some(settings_on_the_wire(subject, own)),
        effective: Some(settings_on_the_wire(subject, effective)),
        filtered: Some(filtered),
        all: all.into_iter().map(|(subject, it)| settings_on_the_wire(subject, it)).collect(),
    })
}

/// The steps that precede every query about one subject.
pub(super) async fn begin(call: Call<'_>, subject: &str) -> Answer<()> {
    check_subject(subject)?;
    rights::check(call.rights()?, Describe, subject)?;
    Ok(call.catch_up().await?)
}

/// Version 0 means that the request names no version.
pub(super) fn which(version: i32) -> Result<Option<Which>, Refusal> {
    (version != 0).then(|| Which::of(version)).transpose()
}

/// The version with its schema.
pub(super) async fn described(
    call: Call<'_>,
    subject: &str,
    found: (i32, Version),
    stored: Arc<Stored>,
    is_serialized: bool,
) -> Answer<proto::SubjectVersion> {
    let version = on_the_wire(subject, found, &stored.guid);
    let schema = parsing::shown(call, vec![stored], is_serialized).await?.pop();
    Ok(proto::SubjectVersion { schema, ..version })
}

fn on_the_wire(
    subject: &str,
    (version, Version { id, is_deleted }): (i32, Version),
    guid: &str,
) -> proto::SubjectVersion {
    let (subject, guid) = (subject.to_owned(), guid.to_owned());
    proto::SubjectVersion { subject, version, id, guid, deleted: is_deleted, ..Default::default() }
}

pub(super) fn settings_on_the_wire(
    subject: &str,
    Settings { level, mode, normalize }: Settings,
) -> proto::Settings {
    proto::Settings {
        subject: subject.to_owned(),
        level: level.map(|it| it.to_string()).unwrap_or_default(),
        mode: mode.map(|it| it.to_string()).unwrap_or_default(),
        normalize: normalize.map(|it| it.to_string()).unwrap_or_default(),
    }
}
