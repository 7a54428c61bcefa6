//! What a fact costs, and look-ups that must not visit every topic.

use proptest::prelude::*;
use thalweg_types::Uuid;

use super::*;

fn topic_id(number: u128) -> TopicId {
    TopicId(Uuid::from_bytes(number.to_be_bytes()))
}

fn create(image: &mut Image, number: u128, name: &str) {
    let (topic_id, name) = (topic_id(number), TopicName::new(name).unwrap());
    image.apply(Position::START, &Record::TopicCreated { topic_id, name });
    let (name, value) = ("retention.ms".to_owned(), "1".to_owned());
    let resource = ConfigResource::Topic(topic_id);
    image.apply(Position::START, &Record::ConfigSet { resource, name, value });
}

#[test]
fn a_topic_that_comes_or_goes_copies_only_its_neighbours() {
    let mut image = Image::default();
    (1..1_000).for_each(|number| create(&mut image, number, &format!("topic-{number}")));
    let held = image.clone();

    create(&mut image, 1_000, "new");
    image.apply(Position::START, &Record::TopicDeleted { topic_id: topic_id(500) });

    let copied = image.topics.count_unshared(&held.topics)
        + image.topic_ids.count_unshared(&held.topic_ids)
        + image.configs.count_unshared(&held.configs);
    assert!(copied < 30, "{copied} entries were copied");
}

proptest! {
    #[test]
    fn a_collision_is_found_exactly_if_a_name_folds_alike(
        names in prop::collection::btree_set("a[a._-]{0,4}", 0..40),
        asked in "a[a._-]{0,4}",
    ) {
        let mut image = Image::default();
        names.iter().zip(1..).for_each(|(name, number)| create(&mut image, number, name));
        let asked = TopicName::new(&asked).unwrap();

        let alike = image.topics().map(|it| &it.name).find(|it| it.folded() == asked.folded());
        prop_assert_eq!(image.colliding_topic(&asked), alike);
    }
}
