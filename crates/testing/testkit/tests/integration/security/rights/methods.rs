//! Every gRPC method without rights, with one too few, with a deny and with enough.

mod calls;

use bytes::{Buf as _, BufMut as _, Bytes};
use thalweg_rpc::Error;
use thalweg_testkit::secure::{ADMIN, ADMIN_PASSWORD, Trial};
use thalweg_types::access::Operation::{All, Describe, Read};
use tonic::Status;
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};

use super::{PASSWORD, Stage, signed};
use calls::Call;

/// Messages as bytes, so that one function calls every method.
#[derive(Clone, Copy)]
struct Raw;

#[tokio::test]
async fn every_method_needs_its_rights_and_shows_nothing_else() {
    let Some(mut stage) = Stage::bare("security-rights-methods").await else { return };
    let calls = calls::all();

    // S3: the topics, the group and the transactional id are not there yet.
    let before = stage.refusals(&calls).await;
    stage.furnish().await;
    for call in calls::furnishing() {
        let said = stage.call(ADMIN, ADMIN_PASSWORD, &call).await;
        assert!(said.is_ok(), "{}: {said:?}", call.method);
    }
    assert_eq!(stage.refusals(&calls).await, before);

    stage.lists_leave_out_what_is_secret().await;

    for alike in calls.chunk_by(|one, other| one.needs == other.needs) {
        for trial in Trial::all(&alike[0].needs) {
            stage.rules.set(&trial.allowed, &trial.denied).await;
            for call in alike {
                let said = text(&stage.call("alice", PASSWORD, call).await);
                let is_refused = said.contains("AUTHORIZATION_FAILED");
                assert_eq!(is_refused, !trial.is_enough, "{}, {}: {said}", call.method, trial.name);
            }
        }
    }
}

impl Stage {
    /// The first message of the response, if there is one.
    async fn call(&self, user: &str, password: &str, call: &Call) -> Result<Bytes, Error> {
        let mut client = Grpc::new(self.channel.clone());
        client.ready().await.unwrap();
        let request = signed(user, password, tokio_stream::iter([call.message.clone()]));
        let path = format!("/thalweg.{}", call.method).parse().unwrap();
        let mut response = client.streaming(request, path, Raw).await?.into_inner();
        Ok(response.message().await?.unwrap_or_default())
    }

    async fn refusals(&self, calls: &[Call]) -> Vec<Result<Bytes, Error>> {
        let mut refusals = Vec::new();
        for call in calls {
            let refusal = self.call("alice", PASSWORD, call).await;
            let said = text(&refusal);
            assert!(said.contains("thalweg acl allow User:alice"), "{}: {said}", call.method);
            refusals.push(refusal);
        }
        refusals
    }

    async fn lists_leave_out_what_is_secret(&mut self) {
        let id = Describe.on_transactional_id("transaction");
        let rights = [All.on_topic("topic"), Read.on_group("group"), id];
        self.rules.set(&rights, &[]).await;
        for (call, shown) in calls::lists() {
            let of_admin = text(&self.call(ADMIN, ADMIN_PASSWORD, &call).await);
            let of_alice = text(&self.call("alice", PASSWORD, &call).await);
            assert!(of_admin.contains("secret"), "{}: {of_admin}", call.method);
            let is_filtered = of_alice.contains(shown) && !of_alice.contains("secret");
            assert!(is_filtered, "{}: {of_alice}", call.method);
        }
        // Answers keep the order of the request, with the refused ones in their places.
        let said = text(&self.call("alice", PASSWORD, &calls::create(&["a", "topic", "z"])).await);
        let place = |part| said.find(part).unwrap_or_else(|| panic!("no {part}: {said}"));
        assert!([place("--topic a"), place("ALREADY_EXISTS"), place("--topic z")].is_sorted());
    }
}

fn text(said: &Result<Bytes, Error>) -> String {
    match said {
        Ok(message) => String::from_utf8_lossy(message).into_owned(),
        Err(error) => error.to_string(),
    }
}

impl Codec for Raw {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, message: Bytes, target: &mut EncodeBuf<'_>) -> Result<(), Status> {
        target.put(message);
        Ok(())
    }
}

impl Decoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, source: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(source.copy_to_bytes(source.remaining())))
    }
}
