//! Asks the collector what the names on the command line mean.

use proto::v1::{self, ThingKind};

use super::{Client, ClientError, query};

impl Client {
    /// Returns exactly one thing for each name, of one of these kinds. No kinds means any.
    pub(crate) fn things(
        &self,
        cluster: &str,
        names: &[String],
        kinds: &[ThingKind],
    ) -> Result<Vec<v1::Thing>, ClientError> {
        let things = self.find_things(cluster, names, kinds, false)?;

        // A name that was dropped would be left out of a verdict.
        let is_wanted = |thing: &v1::Thing| kinds.is_empty() || kinds.contains(&thing.kind());
        if things.len() != names.len() || !things.iter().all(is_wanted) {
            let message = format!(
                "the collector cannot say what {} means: check that it has the same version",
                names.join(", ")
            );
            return Err(ClientError::NotFound { message });
        }
        Ok(things)
    }

    pub(crate) fn thing(
        &self,
        cluster: &str,
        name: &str,
        kinds: &[ThingKind],
    ) -> Result<v1::Thing, ClientError> {
        let mut things = self.things(cluster, &[name.to_owned()], kinds)?;
        Ok(things.pop().unwrap_or_default())
    }

    pub(crate) fn all_things(
        &self,
        cluster: &str,
        kinds: &[ThingKind],
    ) -> Result<Vec<v1::Thing>, ClientError> {
        self.find_things(cluster, &[], kinds, true)
    }

    fn find_things(
        &self,
        cluster: &str,
        names: &[String],
        kinds: &[ThingKind],
        is_search: bool,
    ) -> Result<Vec<v1::Thing>, ClientError> {
        let request = v1::FindThingsRequest {
            cluster: cluster.to_owned(),
            names: names.to_vec(),
            kinds: kinds.iter().map(|kind| i32::from(*kind)).collect(),
            is_search,
        };
        let found = self.answered(&async |line| query(line).find_things(request.clone()).await)?;
        Ok(found.things)
    }
}
