//! A cluster whose clients authenticate, and may then do everything.

use thalweg_proto::security::v1::Mode;

use crate::facts::Facts;
use crate::finding::Finding;

const CHECK: &str = "security";

pub(super) fn judge(facts: &Facts, findings: &mut Vec<Finding>) {
    findings.extend(facts.acls.as_ref().map(|acls| match acls {
        Ok(Mode::On) => Finding::ok(CHECK, "ACLs are enforced"),
        Ok(Mode::Rehearse) => Finding::warning(
            CHECK,
            "ACLs are not enforced but in dry-run mode, so every client may do everything",
            "apply what `thalweg acl suggest` shows, and run `thalweg acl mode on` as an admin",
        ),
        Ok(Mode::Off | Mode::Unspecified) => Finding::warning(
            CHECK,
            "ACLs are not enforced, so every client may do everything, whoever it has logged in as",
            "give the users their ACLs, and run `thalweg acl mode on` as an admin",
        ),
        Err(why) => {
            Finding::note(CHECK, format!("ACLs were not checked: {why}"), "run `thalweg acl mode`")
        }
    }));
}
