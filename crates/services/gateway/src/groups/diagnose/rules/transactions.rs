//! The rule for a group that waits for an open transaction.

use std::time::Duration;

use thalweg_proto::admin::v1 as proto;

use super::{Kind, Watched, at, before, place, seconds, told};
use proto::{BlockingTransaction, TransactionOwner as Owner, TransactionState as State};

/// The transaction that holds back the most, of those that were open during the whole watch.
pub(super) fn open_transaction(watched: &Watched) -> Option<proto::Diagnosis> {
    let stable = |row: &proto::PartitionLag| {
        row.log_end_offset.filter(|_| row.held_records > 0).map(|end| end - row.held_records)
    };
    let is_held = |row: &&proto::PartitionLag| {
        stable(row).is_some() && before(row, watched).and_then(stable) == stable(row)
    };
    let held: Vec<_> = watched.last.partitions.iter().filter(is_held).collect();
    let row = held.iter().max_by_key(|row| row.held_records)?;
    let holder = row.held_by.clone().unwrap_or_default();
    let open = holder.open_ms.map_or(watched.time, |ms| Duration::from_millis(ms.unsigned_abs()));
    let others = match held.len() {
        1 => String::new(),
        count => format!(" Open transactions hold back {count} partitions in all."),
    };
    let finding = format!(
        "{} has been open for {}, and read_committed members cannot read {} from offset {} \
         on.{others}",
        name(&holder),
        seconds(open),
        place(row),
        stable(row)?,
    );
    let advice = format!("The consumers are not the cause. {}", remedy(&holder));
    Some(at(row, told(Kind::OpenTransaction, finding, &advice)))
}

fn name(holder: &BlockingTransaction) -> String {
    match holder.owner() {
        Owner::Coordinator => format!("Transaction {:?}", holder.transactional_id),
        Owner::None => {
            format!("A transaction of producer {} that no coordinator knows", holder.producer_id)
        }
        Owner::Source => "A transaction of the mirror's source".to_owned(),
        Owner::Unspecified => "A transaction".to_owned(),
    }
}

fn remedy(holder: &BlockingTransaction) -> String {
    match (holder.owner(), holder.state()) {
        (Owner::Coordinator, State::Ongoing) => format!(
            "Check the transaction's producer. Its coordinator aborts it at the timeout of {}, \
             and `thalweg txn abort` does so now.",
            seconds(Duration::from_millis(holder.timeout_ms.unsigned_abs()))
        ),
        (Owner::Coordinator, _) => "The transaction is decided, but its marker is not written. \
                                    Check the partition with `thalweg doctor`."
            .to_owned(),
        (Owner::None, _) => format!(
            "End it with `thalweg txn abort --topic {} --partition {} --producer {}`.",
            holder.topic, holder.partition, holder.producer_id
        ),
        (Owner::Source, _) => {
            "It ends when its marker is copied; see `thalweg mirror status`.".to_owned()
        }
        (Owner::Unspecified, _) => "Find it with `thalweg txn list --blocking`.".to_owned(),
    }
}
