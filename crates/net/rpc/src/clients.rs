//! The clients of a gateway's public services, and lists that come in pages.

use thalweg_proto::admin::v1 as admin;
use thalweg_proto::admin::v1::admin_client::AdminClient;
use thalweg_proto::consumer::v1::consumer_client::ConsumerClient;
use thalweg_proto::mirror::v1::mirror_client::MirrorClient;
use thalweg_proto::producer::v1::producer_client::ProducerClient;
use thalweg_proto::queue::v1::queue_client::QueueClient;
use thalweg_proto::registry::v1::registry_client::RegistryClient;
use thalweg_proto::security::v1::security_client::SecurityClient;
use thalweg_proto::stubs::Transport;
use tonic::{Response, Status};

use crate::MESSAGE_BYTES_MAX;

/// The transport says where calls go, as which user, and with which deadline.
#[derive(Debug, Clone)]
pub struct Clients<T>(pub T);

macro_rules! clients {
    ($($name:ident: $client:ident),+) => {$(
        pub fn $name(&self) -> $client<T> {
            $client::new(self.0.clone())
                .max_decoding_message_size(MESSAGE_BYTES_MAX)
                .max_encoding_message_size(MESSAGE_BYTES_MAX)
        }
    )+};
}

macro_rules! whole_list {
    ($name:ident = $call:ident($request:ident) -> $response:ident.$items:ident $(, $gaps:ident)?) => {
        /// All pages as one. It is `filtered` if any page is.
        pub async fn $name(
            &self,
            mut request: admin::$request,
        ) -> Result<Response<admin::$response>, Status> {
            let mut all = admin::$response::default();
            loop {
                let page = self.admin().$call(request.clone()).await?.into_inner();
                all.$items.extend(page.$items);
                all.filtered = all.filtered.max(page.filtered);
                $(if !page.$gaps.is_empty() {
                    all.$gaps = page.$gaps;
                })?
                if !turn_page(&mut request.page_token, page.next_page_token)? {
                    return Ok(Response::new(all));
                }
            }
        }
    };
}

impl<T: Transport + Clone> Clients<T> {
    clients!(admin: AdminClient, consumer: ConsumerClient, mirror: MirrorClient);
    clients!(producer: ProducerClient, queue: QueueClient);
    clients!(registry: RegistryClient, security: SecurityClient);

    whole_list!(all_topics = list_topics(ListTopicsRequest) -> ListTopicsResponse.topics);
    whole_list!(all_deleted_topics = list_deleted_topics(ListDeletedTopicsRequest) -> ListDeletedTopicsResponse.topics);
    whole_list!(all_groups = list_groups(ListGroupsRequest) -> ListGroupsResponse.groups, unreached);
    whole_list!(all_transactions = list_transactions(ListTransactionsRequest) -> ListTransactionsResponse.transactions, unreached);
}

/// Moves a request's `token` to the `next` page, and tells whether there is one.
pub fn turn_page(token: &mut String, next: String) -> Result<bool, Status> {
    if !next.is_empty() && next == *token {
        return Err(Status::internal("the server returned the same page twice"));
    }
    *token = next;
    Ok(!token.is_empty())
}
