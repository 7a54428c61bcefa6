//! Lives that chance hardly ever brings about.

use super::World;

impl World {
    /// Two replicas have deleted all they had when an operator makes the third lead, whose log ends before theirs begin. What it commits
    /// there they must not go without.
    pub(crate) fn lose_what_was_deleted() {
        let mut world = Self::new(0);
        world.controller.set_config("thalweg.durability", "fsync");
        world.controller.set_config("min.insync.replicas", "1");
        world.produce_and_heal(3);
        world.give_up(2);
        world.produce_and_heal(4);
        world.delete_below(0, 7);
        world.heal_some();
        assert_eq!((world.brokers[1].log.start, world.brokers[1].log.end()), (7, 7));
        world.give_up(1);
        world.give_up(0);

        world.restart(2);
        world.heal_some();
        world.elect_unclean();
        world.produce_and_heal(9);
        assert_eq!(world.oracle.committed.len(), 12);
        world.restart(1);
        world.heal_some();
        assert_eq!(world.controller.partition().isr.len(), 2);
    }

    fn give_up(&mut self, at: usize) {
        self.crash(at);
        self.controller.fence(self.brokers[at].node);
    }

    fn produce_and_heal(&mut self, records: usize) {
        self.heal_some();
        (0..records).for_each(|_| self.produce());
        self.heal_some();
    }

    fn heal_some(&mut self) {
        for round in 1..10 {
            self.heal_once(round);
            self.oracle.check(&self.controller, &self.brokers);
        }
    }
}
