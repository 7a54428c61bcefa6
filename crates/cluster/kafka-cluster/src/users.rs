//! DescribeUserScramCredentials and AlterUserScramCredentials (KIP-554).

use std::collections::BTreeMap;

use thalweg_auth::scram::credential_from_salted_password;
use thalweg_kafka::KafkaString;
use thalweg_kafka::messages::alter_user_scram_credentials::{
    AlterUserScramCredentialsResult, ScramCredentialDeletion, ScramCredentialUpsertion,
};
use thalweg_kafka::messages::describe_user_scram_credentials::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use thalweg_kafka::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
};
use thalweg_metadata_core::Image;
use thalweg_metadata_core::access::{SecurityChange, SecurityRefusal};
use thalweg_rpc::Error;
use thalweg_types::{ErrorCode, ScramMechanism};

use crate::Call;
use crate::security_changes::{alter, refused, told};

/// No user named means all.
pub(crate) fn describe_credentials(
    image: &Image,
    request: DescribeUserScramCredentialsRequest,
) -> DescribeUserScramCredentialsResponse {
    let mut names: Vec<_> = request.users.into_iter().flatten().map(|user| user.name).collect();
    if names.is_empty() {
        names = image.users().map(KafkaString::from).collect();
    }
    let described = names.into_iter().map(|name| (name.clone(), credential_infos(image, &name)));
    let results = once_each(described).into_iter().map(|(user, infos)| {
        let (error_code, error_message) = told(&infos);
        let credential_infos = infos.unwrap_or_default();
        DescribeUserScramCredentialsResult { user, error_code, error_message, credential_infos }
    });
    DescribeUserScramCredentialsResponse { results: results.collect(), ..Default::default() }
}

pub(crate) async fn alter_credentials(
    call: &Call<'_>,
    request: AlterUserScramCredentialsRequest,
) -> AlterUserScramCredentialsResponse {
    let deletions = request.deletions.iter().map(|it| (it.name.clone(), deletion(it)));
    let upsertions = request.upsertions.iter().map(|it| (it.name.clone(), upsertion(it)));
    let (users, changes): (Vec<_>, _) = once_each(deletions.chain(upsertions)).into_iter().unzip();
    let results = users.into_iter().zip(alter(call, changes).await).map(|(user, result)| {
        let (error_code, error_message) = told(&result);
        AlterUserScramCredentialsResult { user, error_code, error_message }
    });
    AlterUserScramCredentialsResponse { throttle_time_ms: 0, results: results.collect() }
}

/// A response has one result for each user. As in Kafka, a user that is named twice is refused, even with different mechanisms.
/// If its first item is malformed, that is the reason given.
fn once_each<T>(
    items: impl Iterator<Item = (KafkaString, Result<T, Error>)>,
) -> BTreeMap<KafkaString, Result<T, Error>> {
    let mut by_user = BTreeMap::<_, Result<T, Error>>::new();
    for (user, item) in items {
        let message = "the request names the user more than once";
        let item = match by_user.get(&user) {
            None => item,
            Some(Err(first)) if first.code != ErrorCode::ResourceNotFound => continue,
            Some(_) => Err(Error::new(ErrorCode::DuplicateResource, message)),
        };
        by_user.insert(user, item);
    }
    by_user
}

fn credential_infos(image: &Image, user: &str) -> Result<Vec<CredentialInfo>, Error> {
    if !image.has_user(user) {
        return Err(refused(&SecurityRefusal::UnknownUser(user.to_owned())));
    }
    let infos = image.credentials(user).map(|(mechanism, credential)| CredentialInfo {
        mechanism: mechanism.code(),
        iterations: i32::try_from(credential.iterations).unwrap_or(i32::MAX),
    });
    Ok(infos.collect())
}

fn deletion(deletion: &ScramCredentialDeletion) -> Result<SecurityChange, Error> {
    let (user, mechanism) = (user(&deletion.name)?, mechanism(deletion.mechanism)?);
    Ok(SecurityChange::DeleteCredential { user, mechanism })
}

/// The salted password goes no further than this node.
fn upsertion(upsertion: &ScramCredentialUpsertion) -> Result<SecurityChange, Error> {
    let ScramCredentialUpsertion { name, iterations, salt, salted_password, .. } = upsertion;
    let mechanism = mechanism(upsertion.mechanism)?;
    let invalid = |reason| refused(&SecurityRefusal::InvalidCredential(reason));
    let iterations = u32::try_from(*iterations)
        .map_err(|_| invalid(format!("iterations must be positive, not {iterations}")))?;
    let credential = credential_from_salted_password(mechanism, salted_password, salt, iterations);
    let (user, credentials) = (user(name)?, vec![(mechanism, credential)]);
    Ok(SecurityChange::SetCredentials { user, credentials })
}

fn user(name: &str) -> Result<String, Error> {
    if name.is_empty() {
        return Err(Error::new(
            ErrorCode::UnacceptableCredential,
            "the user's name must not be empty",
        ));
    }
    Ok(name.to_owned())
}

fn mechanism(code: i8) -> Result<ScramMechanism, Error> {
    ScramMechanism::from_code(code).ok_or_else(|| {
        Error::new(ErrorCode::UnsupportedSaslMechanism, format!("unknown SCRAM mechanism {code}"))
    })
}
