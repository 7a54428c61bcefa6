//! Logs of several topics that have or had one name.

use std::path::Path;

use super::*;
use crate::{NewLog, inspect};

fn namesake(number: u128) -> NewLog {
    let topic_id = TopicId(Uuid::from_random_bits(number));
    NewLog { name: name(0), topic_id, config: LogConfig::default() }
}

fn create(dir: &LogDir, new: &NewLog) -> Result<Arc<Log>, crate::StorageError> {
    dir.create_all_apart(std::slice::from_ref(new)).remove(0)
}

#[test]
fn each_gets_its_own_folder_and_keeps_its_records_through_a_power_cut() {
    let bench = Bench::new(1);
    let dir = bench.open();
    let mut logs: Vec<_> =
        dir.create_all_apart(&[namesake(1), namesake(2)]).into_iter().map(Result::unwrap).collect();
    logs.push(create(&dir, &namesake(3)).unwrap());
    let apart = |number| format!("/data/{}.{}-apart", name(0), namesake(number).topic_id).into();
    let folders = [Path::new("/data").join(name(0).to_string()), apart(2), apart(3)];
    for (number, log) in (1..).zip(&logs) {
        append(log, batch(&[&[number]], 1, None)).unwrap();
    }
    dir.step_flush().unwrap();
    drop((dir, logs));
    bench.fs.restart_after_power_cut();

    let dir = bench.open();
    for (number, folder) in (1..).zip(&folders) {
        let log = dir.log(&namesake(number.into()).id()).unwrap();
        assert_eq!((log.folder(), log.topic_partition()), (folder.as_path(), &name(0)));
        assert_eq!(read_all(&log, Offset(0)), [(Offset(0), batch(&[&[number]], 1, None).to_vec())]);
    }
    dir.delete(&namesake(2).id()).unwrap();
    let mut left = inspect::partition_folders(&*bench.options.fs, Path::new("/data")).unwrap();
    left.sort();
    assert_eq!(left, [folders[0].clone(), folders[2].clone()]);
}

#[test]
fn no_empty_log_takes_the_place_of_a_folder_that_has_lost_its_topic_id() {
    for damaged in [1, 2] {
        let bench = Bench::new(1);
        let dir = bench.open();
        let folders = [1, 2].map(|it| create(&dir, &namesake(it)).unwrap().folder().to_owned());
        dir.delete(&namesake(3 - damaged).id()).unwrap();
        drop(dir);
        let folder = &folders[usize::from(damaged == 2)];
        bench.options.fs.remove_file(&folder.join("partition.metadata")).unwrap();

        let dir = bench.open();
        assert_eq!((&dir.suspects()[0].folder, dir.suspects()[0].id), (folder, None));
        let refused = create(&dir, &namesake(damaged));
        assert!(matches!(refused, Err(crate::StorageError::FolderTaken(_))), "{damaged}");
    }
}
