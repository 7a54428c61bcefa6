//! The ids of groups and their members, and the rule that maps a group to its coordinator.

use crate::name::name_identity;

name_identity! {
    /// A group, by the name its users gave it. Kafka sets no rule for it; empty in the commits of some consumers without a group.
    GroupId
}

name_identity! {
    /// A member's id for one period of membership. It is empty in a request from a member that has no id yet.
    MemberId
}

name_identity! {
    /// A static member (KIP-345): the name that its configuration gives it, the same over restarts.
    InstanceId
}

/// The partition of an internal topic that stores the group or transaction with this id. As in Kafka, it is the lower
/// 31 bits of Java's hash of the id, modulo the number of partitions. `None` if there is no partition.
pub fn coordinator_partition(id: &str, partitions: i32) -> Option<crate::PartitionIndex> {
    let hash = id
        .encode_utf16()
        .fold(0_i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)));
    (partitions > 0).then(|| crate::PartitionIndex((hash & i32::MAX) % partitions))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::PartitionIndex;

    #[test]
    fn groups_are_where_java_looks_for_them() {
        // What `(id.hashCode() & Integer.MAX_VALUE) % 50` gives in Java.
        for (id, partition) in [
            ("", 0),
            ("a", 47),
            ("my-group", 36),
            ("gruppe-ä-😀", 48),
            // Its hash is i32::MIN, whose absolute value does not exist.
            ("polygenelubricants", 0),
        ] {
            assert_eq!(coordinator_partition(id, 50), Some(PartitionIndex(partition)), "{id}");
        }
        assert_eq!(coordinator_partition("a", 0), None);
        assert_eq!(coordinator_partition("a", -1), None);
    }
}
