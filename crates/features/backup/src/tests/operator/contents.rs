//! Compares the records that a cluster reads with those that it should have.
//!
//! The guide names one limit: a manifest that is rebuilt may take a clone's objects. So a record may differ only if a list with its offset
//! was rebuilt for this very log, and a clone in that list's folder wrote the other record at that offset.

use super::*;

/// Every record that the operator has written, with the id of its cluster and its offset.
#[derive(Default)]
pub(super) struct Written(BTreeSet<(ClusterId, i64, String)>);

impl Written {
    pub(super) fn note(&mut self, cluster: ClusterId, values: &Values) {
        self.0.extend(values.iter().map(|(offset, value)| (cluster, *offset, value.clone())));
    }

    pub(super) fn compare(
        &self,
        read: &Values,
        expected: &Values,
        rebuilt: &[Rebuilt],
    ) -> Result<(), String> {
        if !read.keys().eq(expected.keys()) {
            return Err(format!("records at {:?}, not at {:?}", read.keys(), expected.keys()));
        }
        for (offset, value) in read.iter().filter(|(offset, value)| expected[offset] != **value) {
            let is_from_clone = |list: &Rebuilt| {
                list.offsets.contains(offset)
                    && self.0.contains(&(list.folder, *offset, value.clone()))
            };
            if !rebuilt.iter().any(is_from_clone) {
                return Err(format!("{value} at offset {offset}, not {}", expected[offset]));
            }
        }
        Ok(())
    }
}

#[test]
fn only_a_clones_record_in_a_rebuilt_list_may_differ() {
    let values =
        |texts: &[&str]| Values::from_iter((0..).zip(texts.iter().map(|it| (*it).to_owned())));
    let (folder, mut written) = (ClusterId(uuid(1)), Written::default());
    written.note(folder, &values(&["clone 0", "clone 1"]));
    written.note(ClusterId(uuid(2)), &values(&["stranger"]));
    let passes = |read: &[&str], rebuilt: &[Rebuilt]| {
        written.compare(&values(read), &values(&["a", "b"]), rebuilt).is_ok()
    };
    let rebuilt = [Rebuilt { folder, offsets: 0..1 }];
    assert!(passes(&["a", "b"], &[]));
    assert!(passes(&["clone 0", "b"], &rebuilt));
    assert!(!passes(&["clone 0", "b"], &[]), "nothing was rebuilt");
    assert!(!passes(&["a", "clone 1"], &rebuilt), "the list did not have that offset");
    assert!(!passes(&["clone 1", "b"], &rebuilt), "it was written at another offset");
    assert!(!passes(&["stranger", "b"], &rebuilt), "it was written in another folder");
    assert!(!passes(&["a"], &rebuilt), "a record is missing");
}
