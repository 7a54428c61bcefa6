//! Describes changes of users, ACLs, roles, quotas and the mode, requests about brokers, and unclean leader elections. No part of a credential is recorded (S8).

use thalweg_controller_client::ChangeObserver;
use thalweg_metadata_core::access::{Altered, Membership, PassKind, SecurityChange};
use thalweg_proto::admin::v1::Recovery;
use thalweg_proto::internal::controller::v1::UncleanElection;
use thalweg_rpc::Error;
use thalweg_types::{Caller, Outcome};

use crate::recorder::Recorder;

impl Recorder {
    /// A change of schemas or backups. In a cluster without authentication or ACLs, it is not recorded, because every client is anonymous.
    pub fn record_change_if_secured(
        &self,
        caller: &Caller,
        has_rules: bool,
        action: &str,
        detail: &str,
    ) {
        if has_rules || self.is_in_use() {
            self.record_change(caller, action, detail);
        }
    }
}

impl ChangeObserver for Recorder {
    fn altered(&self, caller: &Caller, change: &SecurityChange, result: Result<&Altered, &Error>) {
        // A form's own change is recorded. A logout that has failed is tried again.
        if let SecurityChange::VoidPass(holder, _) = change
            && (holder.kind == PassKind::Form || result.is_err())
        {
            return;
        }
        let (action, detail) = describe(change);
        match result {
            Ok(Altered { is_changed: false, .. }) => {}
            Ok(Altered { removed_rules, .. }) if !removed_rules.is_empty() => {
                for rule in removed_rules {
                    self.record_change(caller, action, &rule.to_string());
                }
            }
            Ok(_) => self.record_change(caller, action, &detail),
            Err(error) if error.outcome == Outcome::Unknown => {
                self.record_change(caller, action, &format!("outcome unknown: {detail}"));
            }
            Err(error) => self.record_refusal(caller, action, &error.message),
        }
    }

    fn administered(&self, caller: &Caller, action: &str, detail: &str) {
        self.record_change_if_secured(caller, false, action, detail);
    }

    fn elected_unclean(&self, caller: &Caller, election: &UncleanElection) {
        let UncleanElection { partition, leader, leader_epoch, log_end, .. } = election;
        let Some(name) = partition else { return };
        let detail = format!(
            "{}-{}: broker {leader} leads in epoch {leader_epoch}; records from offset {log_end} \
             on are lost",
            name.topic, name.partition
        );
        self.record_repair(caller, "unclean-election", &detail);
    }

    fn recovered(&self, caller: &Caller, recovery: &Recovery) {
        let Recovery { source, settings_changed, doubtful, .. } = recovery;
        let detail = format!(
            "metadata taken from broker {source}; {settings_changed} settings changed; {} \
             partitions may lack records",
            doubtful.len()
        );
        self.record_repair(caller, "recover", &detail);
    }
}

/// The action names are stored, so they must not change.
fn describe(change: &SecurityChange) -> (&'static str, String) {
    let membership = |Membership { member, role }: &Membership| format!("{member} in role {role}");
    match change {
        SecurityChange::AddRule(rule) => ("add-rule", rule.to_string()),
        SecurityChange::RemoveRules(filter) => ("remove-rule", format!("{filter:?}")),
        SecurityChange::SetCredentials { user, .. } => ("set-password", format!("User:{user}")),
        SecurityChange::DeleteCredential { user, mechanism } => {
            ("delete-password", format!("User:{user} for {mechanism}"))
        }
        SecurityChange::DeleteUser { user } => ("delete-user", format!("User:{user}")),
        SecurityChange::AddMember(added) => ("add-member", membership(added)),
        SecurityChange::RemoveMember(removed) => ("remove-member", membership(removed)),
        SecurityChange::SetMode(mode) => ("set-mode", mode.to_string()),
        SecurityChange::SetUnnamedOpen(is_open) => ("set-allow-everyone", is_open.to_string()),
        SecurityChange::VoidPass(holder, _) => ("log-out", holder.principal.clone()),
        SecurityChange::AlterQuotas { entity, rates, .. } => {
            let rates = rates.iter().map(|(kind, rate)| match rate {
                Some(rate) => format!("{kind}={rate}"),
                None => format!("{kind} removed"),
            });
            ("alter-quotas", format!("{entity}: {}", rates.collect::<Vec<_>>().join(", ")))
        }
    }
}

#[cfg(test)]
mod tests {
    use std::iter::from_fn;
    use std::sync::Arc;
    use std::time::Duration;

    use thalweg_env::SimClock;
    use thalweg_metadata_core::access::Mode;
    use thalweg_proto::internal::controller::v1::PartitionName;

    use super::*;

    fn recorded(recorder: &Recorder) -> Vec<String> {
        let events = from_fn(|| recorder.pop()).map(|counted| counted.event);
        events.map(|it| format!("{} {}: {}", it.kind, it.action, it.detail)).collect()
    }

    #[test]
    fn a_change_is_recorded_unless_it_surely_changed_nothing() {
        let recorder = Recorder::new(Arc::new(SimClock::default()));
        let changed = Altered { is_changed: true, ..Altered::default() };
        let (lost, refused) = (Error::timed_out(Duration::ZERO), Error::invalid_request("no"));
        for result in
            [Ok(&changed), Ok(&Altered::default()), Ok(&changed), Err(&lost), Err(&refused)]
        {
            recorder.altered(&Caller::local(), &SecurityChange::SetMode(Mode::On), result);
        }
        let expected = [
            "change set-mode: on",
            "change set-mode: on",
            "change set-mode: outcome unknown: on",
            "refused set-mode: no",
        ];
        assert_eq!(recorded(&recorder), expected);
    }

    #[test]
    fn an_unclean_election_is_recorded_only_where_security_is_in_use() {
        let recorder = Recorder::new(Arc::new(SimClock::default()));
        let partition = Some(PartitionName { topic: "orders".to_owned(), partition: 3 });
        let election = UncleanElection { partition, leader: 2, log_end: 70, ..Default::default() };
        recorder.elected_unclean(&Caller::local(), &election);
        assert_eq!(recorder.pop(), None);

        recorder.record_refusal(&Caller::local(), "any", "");
        recorder.elected_unclean(&Caller::local(), &election);
        let expected = "change unclean-election: orders-3: broker 2 leads in epoch 0; records \
                        from offset 70 on are lost";
        assert_eq!(recorded(&recorder)[1], expected);
    }
}
