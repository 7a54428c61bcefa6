//! One page of a list that is sorted by id. The page token is the last id of the previous page.

use thalweg_rpc::Error;

use crate::convert;

const SIZE_DEFAULT: u32 = 1_000;
const SIZE_MAX: u32 = 10_000;

pub(super) struct Page {
    size: usize,
    after: String,
}

impl Page {
    pub(super) fn new(page_size: u32, page_token: String) -> Result<Self, Error> {
        let size = match convert::at_most("page_size", page_size, SIZE_MAX)? {
            0 => SIZE_DEFAULT,
            size => size,
        };
        Ok(Self { size: size as usize, after: page_token })
    }

    /// The items of this page, and the token of the next one; empty if there is none.
    pub(super) fn cut<T>(
        &self,
        all: impl Iterator<Item = T>,
        id: impl Fn(&T) -> &String,
    ) -> (Vec<T>, String) {
        let mut rest = all.skip_while(|item| *id(item) <= self.after);
        let items: Vec<_> = rest.by_ref().take(self.size).collect();
        let next_token =
            rest.next().and_then(|_| items.last()).map(&id).cloned().unwrap_or_default();
        (items, next_token)
    }
}
