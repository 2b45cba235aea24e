//! The rules about Quorate itself. None of them changes a verdict.

pub mod agent_problem;
pub mod collector_config;
pub mod collector_member;
pub mod collector_receiver;
pub mod collector_store;
pub mod collector_upkeep;

#[cfg(test)]
mod testing {
    use health::cluster::CollectorRecord;

    use crate::testing::ClusterFixture;

    /// Returns the cluster without nodes in which the collector is judged.
    pub(super) fn collector(change: impl FnOnce(&mut CollectorRecord)) -> ClusterFixture {
        let mut fixture = ClusterFixture::new(Vec::new());
        change(
            fixture
                .cluster
                .monitoring
                .collector
                .insert(CollectorRecord::default()),
        );
        fixture
    }
}
