//! `apply --dry-run` by a user who may only read.

use std::fs;

use thalweg_testkit::documents::script;

use super::{GUIDE, saved};
use crate::shell::{Shell, assert_says};

#[test]
fn a_reader_gets_the_plan_and_is_told_what_was_not_validated() {
    let directory = tempfile::tempdir().unwrap();
    let Some((_server, shell, admin)) = Shell::with_admin(directory.path(), &[]) else { return };
    let reader = admin.replace("--user admin", "--user ci");
    let password = directory.path().join("password");
    shell.ok(&format!("user add ci --new-password-file {} {admin}", password.display()));
    shell.ok(&format!(
        "acl allow ci describe,describe-configs --topic * --group * --cluster {admin}"
    ));
    let before = shell.ok(&format!("export {admin}"));
    let file = saved(directory.path(), script(GUIDE, "apply-file"));

    let plan = format!("apply {file} --dry-run");
    assert_eq!(shell.ok(&format!("{plan} {reader}")), shell.ok(&format!("{plan} {admin}")));
    let told = shell.fails(&format!("{plan} {reader}"), 0);
    assert_eq!(told.matches("not validated: \"").count(), told.matches("planned ").count());
    assert_says(&told, "-> 10\" needs AlterConfigs on group");
    assert_says(&told, "not validated: whether the changes of ACLs and roles leave an admin");
    assert!(!told.contains("done already"), "{told}");
    assert_says(
        &shell.fails(&format!("{plan} --prune --exit-code {reader}"), 3),
        "planned  remove rule: ",
    );
    assert_says(&shell.fails(&format!("apply {file} {reader}"), 1), "nothing was changed");
    assert_eq!(shell.ok(&format!("export {admin}")), before);

    shell.ok(&format!("topic create hidden {admin}"));
    shell.ok(&format!("acl deny ci all --topic hidden {admin}"));
    fs::write(&file, "[[topics]]\nname = 'hidden'").unwrap();
    assert_says(&shell.fails(&format!("{plan} {reader}"), 0), "may be done already");
}
