//! Listing and changing quotas.

use thalweg_metadata_core::access::{QuotaEntity, QuotaKind, SecurityChange, SecurityRefusal};
use thalweg_proto::security::v1 as proto;
use thalweg_rpc::Error;

use crate::call::Call;
use crate::convert;

pub(super) async fn describe(
    call: &Call,
    _: proto::DescribeQuotasRequest,
) -> Result<proto::DescribeQuotasResponse, Error> {
    let image = call.image();
    let quotas = image.quotas().by_entity().into_iter().map(|(entity, rates)| {
        let parts = entity.parts();
        let part = |wanted| {
            let (_, name) = parts.iter().find(|(part, _)| *part == wanted)?;
            Some(proto::QuotaName { name: name.clone() })
        };
        let entity = proto::QuotaEntity {
            user: part(QuotaEntity::USER),
            client_id: part(QuotaEntity::CLIENT_ID),
            ip: part(QuotaEntity::ADDRESS),
        };
        let values = rates.into_iter().map(|(kind, rate)| (kind.name().to_owned(), rate.get()));
        proto::Quota { entity: Some(entity), values: values.collect() }
    });
    Ok(proto::DescribeQuotasResponse { quotas: quotas.collect() })
}

pub(super) async fn alter(
    call: &Call,
    request: proto::AlterQuotasRequest,
) -> Result<proto::AlterQuotasResponse, Error> {
    let proto::AlterQuotasRequest { entity, set, remove, validate_only } = request;
    convert::some_but_at_most("set and remove", set.len() + remove.len(), QuotaKind::ALL.len())?;
    let invalid = |refusal: SecurityRefusal| Error::invalid_request(refusal.to_string());
    let proto::QuotaEntity { user, client_id, ip } = entity.unwrap_or_default();
    let parts = [
        (QuotaEntity::USER, &user),
        (QuotaEntity::CLIENT_ID, &client_id),
        (QuotaEntity::ADDRESS, &ip),
    ];
    let parts =
        parts.into_iter().filter_map(|(part, it)| Some((part, it.as_ref()?.name.as_deref())));
    let entity = QuotaEntity::from_parts(parts).map_err(invalid)?;
    let set = set.into_iter().map(|(name, rate)| (name, Some(rate)));
    let rates = set.chain(remove.into_iter().map(|name| (name, None)));
    let rates = rates.map(|(name, rate)| Ok((name.parse().map_err(invalid)?, rate)));
    let rates = rates.collect::<Result<_, Error>>()?;
    super::alter_one(call, SecurityChange::AlterQuotas { entity, rates, validate_only }).await?;
    Ok(proto::AlterQuotasResponse {})
}
