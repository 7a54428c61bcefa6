//! DescribeClientQuotas and AlterClientQuotas (KIP-546).

use std::collections::{BTreeMap, BTreeSet};

use thalweg_kafka::messages::alter_client_quotas::{
    QuotaAlteration, QuotaAlterationResult, ResultEntity,
};
use thalweg_kafka::messages::describe_client_quotas::{
    DescribedEntity, DescribedQuota, DescribedValue, QuotaFilter,
};
use thalweg_kafka::messages::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, DescribeClientQuotasRequest,
    DescribeClientQuotasResponse,
};
use thalweg_metadata_core::Image;
use thalweg_metadata_core::access::{QuotaEntity, QuotaKind, SecurityChange, SecurityRefusal};
use thalweg_rpc::Error;
use thalweg_types::ErrorCode;

use crate::Call;
use crate::security_changes::{alter, refused, told};

// Values of `match_type`.
const EXACT: i8 = 0;
const DEFAULT: i8 = 1;
const ANY: i8 = 2;

/// What a filter asks of one part of an entity.
#[derive(Debug)]
enum Wanted {
    /// `None` is the default.
    Name(Option<String>),
    Any,
}

pub(crate) fn describe_client_quotas(
    image: &Image,
    request: &DescribeClientQuotasRequest,
) -> DescribeClientQuotasResponse {
    let wanted = wanted(&request.components);
    let (error_code, error_message) = told(&wanted);
    let entries = wanted.ok().map(|wanted| {
        let entities = image.quotas().by_entity().into_iter();
        let matching = entities.filter(|(entity, _)| matches(entity, &wanted, request.strict));
        let described = matching.map(|(entity, rates)| {
            let parts = entity.parts().into_iter().map(|(part, name)| DescribedEntity {
                entity_type: part.into(),
                entity_name: name.map(Into::into),
            });
            let values = rates.into_iter();
            let values = values
                .map(|(kind, rate)| DescribedValue { key: kind.name().into(), value: rate.get() });
            DescribedQuota { entity: parts.collect(), values: values.collect() }
        });
        described.collect()
    });
    DescribeClientQuotasResponse { throttle_time_ms: 0, error_code, error_message, entries }
}

pub(crate) async fn alter_client_quotas(
    call: &Call<'_>,
    request: AlterClientQuotasRequest,
) -> AlterClientQuotasResponse {
    let mut seen = BTreeSet::new();
    let changes = request.entries.iter().map(|entry| {
        change(entry, request.validate_only, &mut seen).map_err(|refusal| refused(&refusal))
    });
    let results = alter(call, changes.collect()).await;
    let entries = request.entries.into_iter().zip(results).map(|(entry, result)| {
        let (error_code, error_message) = told(&result);
        let parts = entry.entity.into_iter();
        let entity = parts
            .map(|it| ResultEntity { entity_type: it.entity_type, entity_name: it.entity_name });
        QuotaAlterationResult { error_code, error_message, entity: entity.collect() }
    });
    AlterClientQuotasResponse { throttle_time_ms: 0, entries: entries.collect() }
}

fn change(
    entry: &QuotaAlteration,
    validate_only: bool,
    seen: &mut BTreeSet<QuotaEntity>,
) -> Result<SecurityChange, SecurityRefusal> {
    let parts = entry.entity.iter().map(|part| (&*part.entity_type, part.entity_name.as_deref()));
    let entity = QuotaEntity::from_parts(parts)?;
    if !seen.insert(entity.clone()) {
        return Err(SecurityRefusal::InvalidQuota(
            "the entity is listed more than once".to_owned(),
        ));
    }
    // Removing a kind that does not exist changes nothing.
    let ops = entry.ops.iter().filter(|it| !it.remove || it.key.parse::<QuotaKind>().is_ok());
    let rates = ops.map(|it| Ok((it.key.parse()?, (!it.remove).then_some(it.value))));
    let rates = rates.collect::<Result<_, SecurityRefusal>>()?;
    Ok(SecurityChange::AlterQuotas { entity, rates, validate_only })
}

/// By entity type.
fn wanted(components: &[QuotaFilter]) -> Result<BTreeMap<&str, Wanted>, Error> {
    let mut wanted = BTreeMap::new();
    for component in components {
        let part = &*component.entity_type;
        if ![QuotaEntity::USER, QuotaEntity::CLIENT_ID, QuotaEntity::ADDRESS].contains(&part) {
            let code = if part.is_empty() {
                ErrorCode::InvalidRequest
            } else {
                ErrorCode::UnsupportedVersion
            };
            return Err(Error::new(code, format!("unknown entity type {part:?}")));
        }
        let name = match (component.match_type, component._match.as_deref()) {
            (EXACT, Some(name)) => Wanted::Name(Some(as_stored(part, name))),
            (DEFAULT, None) => Wanted::Name(None),
            (ANY, None) => Wanted::Any,
            (other, name) => {
                let with = if name.is_some() { "with" } else { "without" };
                return Err(Error::invalid_request(format!(
                    "invalid match type {other} {with} a name"
                )));
            }
        };
        if wanted.insert(part, name).is_some() {
            return Err(Error::invalid_request(format!(
                "entity type {part} is listed more than once"
            )));
        }
    }
    if wanted.contains_key(QuotaEntity::ADDRESS) && wanted.len() > 1 {
        return Err(Error::invalid_request("entity type ip cannot be combined with another"));
    }
    Ok(wanted)
}

/// Normalises an IP address, which can be written in several ways.
fn as_stored(part: &str, name: &str) -> String {
    match QuotaEntity::from_parts([(part, Some(name))]) {
        Ok(QuotaEntity::Address(Some(address))) => address.to_string(),
        _ => name.to_owned(),
    }
}

/// With `is_strict`, the entity has no part that the filter leaves out.
fn matches(entity: &QuotaEntity, wanted: &BTreeMap<&str, Wanted>, is_strict: bool) -> bool {
    let parts = entity.parts();
    let matching = parts.iter().filter(|(part, name)| match wanted.get(part) {
        Some(Wanted::Name(wanted)) => wanted == name,
        Some(Wanted::Any) => true,
        None => false,
    });
    matching.count() == wanted.len() && (!is_strict || parts.len() == wanted.len())
}

#[cfg(test)]
mod tests {
    use thalweg_metadata_core::access::{QuotaKind, Rate, SecurityFact};
    use thalweg_metadata_core::{Position, Record};

    use super::*;

    /// The numbers of the entities that match.
    fn described(components: &[(&str, i8, Option<&str>)], strict: bool) -> Result<Vec<u8>, i16> {
        let name = |name: &str| Some(name.to_owned());
        let entities = [
            QuotaEntity::User(None),
            QuotaEntity::User(name("a")),
            QuotaEntity::ClientId(name("c")),
            QuotaEntity::UserAndClientId(name("a"), None),
            QuotaEntity::Address("::1".parse().ok()),
        ];
        let mut image = Image::default();
        for (number, entity) in (1_u8..).zip(entities) {
            let (kind, rate) = (QuotaKind::RequestTime, Rate::new(number.into()));
            image.apply(
                Position::START,
                &Record::Security(SecurityFact::QuotaSet { entity, kind, rate }),
            );
        }
        let components = components.iter().map(|&(part, match_type, name)| QuotaFilter {
            entity_type: part.into(),
            match_type,
            _match: name.map(Into::into),
        });
        let request = DescribeClientQuotasRequest { components: components.collect(), strict };
        let response = describe_client_quotas(&image, &request);
        let entries = response.entries.ok_or(response.error_code)?;
        Ok(entries.iter().map(|entry| entry.values[0].value as u8).collect())
    }

    #[test]
    fn a_filter_selects_by_name_default_or_type() {
        assert_eq!(described(&[], false), Ok(vec![1, 2, 3, 4, 5]));
        assert_eq!(described(&[], true), Ok(vec![]));
        assert_eq!(described(&[("user", ANY, None)], false), Ok(vec![1, 2, 4]));
        assert_eq!(described(&[("user", ANY, None)], true), Ok(vec![1, 2]));
        assert_eq!(described(&[("user", EXACT, Some("a"))], false), Ok(vec![2, 4]));
        assert_eq!(
            described(&[("user", ANY, None), ("client-id", DEFAULT, None)], true),
            Ok(vec![4])
        );
        assert_eq!(described(&[("ip", EXACT, Some("0:0:0:0:0:0:0:1"))], true), Ok(vec![5]));
    }

    #[test]
    fn an_impossible_filter_is_refused() {
        let (any_user, invalid) = (("user", ANY, None), Err(ErrorCode::InvalidRequest.code()));
        assert_eq!(described(&[("user", EXACT, None)], false), invalid);
        assert_eq!(described(&[("user", DEFAULT, Some("a"))], false), invalid);
        assert_eq!(described(&[any_user, any_user], false), invalid);
        assert_eq!(described(&[any_user, ("ip", ANY, None)], false), invalid);
        assert_eq!(
            described(&[("rack", ANY, None)], false),
            Err(ErrorCode::UnsupportedVersion.code())
        );
    }
}
