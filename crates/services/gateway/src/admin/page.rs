//! One page of a list that is sorted by id. The page token is the last id of the previous page.

use thalweg_rpc::Error;

use crate::convert;

pub(super) struct Page {
    size: usize,
    after: String,
}

impl Page {
    pub(super) fn new(page_size: u32, page_token: String) -> Result<Self, Error> {
        Ok(Self { size: convert::page_size(page_size)?, after: page_token })
    }

    /// The items of this page, and the token of the next one; empty if there is none.
    pub(super) fn cut<T>(&self, all: Vec<T>, id: fn(&T) -> &str) -> (Vec<T>, String) {
        let mut rest = all.into_iter().skip_while(|item| id(item) <= self.after.as_str());
        let items: Vec<_> = rest.by_ref().take(self.size).collect();
        let next_token = rest.next().and_then(|_| items.last()).map_or("", id).to_owned();
        (items, next_token)
    }
}
