//! The console's pages, which add up lags and give a verdict.

use thalweg_testkit::wait_until;

use super::stage::{BLIND, SEEING, Stage};
use super::{CLUSTER, GROUPS, IDS, READ, TOPICS};
use crate::shell::assert_says;

const HIDES: &str = "Your permissions hide some";

pub(super) fn pages(stage: &Stage) {
    let [seeing, blind] = [SEEING, BLIND].map(|user| stage.log_in(user));
    let both = |path: &str| {
        let (whole, part) = (stage.page(&seeing, path), stage.page(&blind, path));
        assert!(!whole.contains("permissions hide"), "{path}: {whole}");
        assert!(!part.contains("secret"), "{path}: {part}");
        (whole, part)
    };
    stage.with(&[CLUSTER, READ, GROUPS, IDS], || {
        for path in ["/topics", "/deleted-topics", "/queues", "/schemas", "/transactions"] {
            assert_says(&both(path).1, HIDES);
        }
        wait_until("the first page has the lags", || {
            stage.page(&seeing, "/").contains("secret-readers")
        });
        // Its findings name topics, as the sizes of the replicas do for anybody who may describe the cluster.
        let first = stage.page(&blind, "/");
        assert!(!first.contains("secret-readers") && !first.contains("All is well"), "{first}");
    });
    stage.with(&[TOPICS, GROUPS], || {
        let (whole, part) = both("/");
        assert_says(&whole, "secret-readers");
        assert_says(&part, "This is what");
        for path in
            ["/", "/groups", "/group?group=billing", "/group/diagnosis?group=billing&seconds=1"]
        {
            assert_says(&both(path).1, HIDES);
        }
    });
    stage.with(&[READ, "read --group billing"], || {
        let (path, before) = ("/group/reset", stage.admin("group offsets billing"));
        let (whole, part) = both(&format!("{path}?group=billing&to=latest"));
        assert_says(&whole, "Reset 2 partitions");
        assert_says(&part, "cannot be reset as a whole");
        let (_, one) = both(&format!("{path}?group=billing&to=latest&topic=open"));
        assert_says(&one, "Reset 1 partition");

        // The permissions may have changed since a preview.
        let fields = [("group", "billing"), ("to", "latest")];
        assert_says(&stage.submit(&blind, &one, path, &fields), "permissions");
        assert_eq!(stage.admin("group offsets billing"), before);
        stage.submit(&seeing, &whole, path, &fields);
        assert_eq!(stage.admin("group offsets billing"), "open,0,2\nsecret,0,2\n");
    });
}
