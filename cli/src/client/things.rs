//! Asks the collector what the names on the command line mean.

use proto::v1::{self, ThingKind};

use super::{Client, ClientError, QueryClient};

impl Client {
    /// Returns exactly one target for each name, of one of these kinds. No kinds means any.
    pub(crate) fn resolve_all(
        &self,
        names: &[String],
        kinds: &[ThingKind],
    ) -> Result<Vec<v1::Thing>, ClientError> {
        let targets = self.find_things(names, kinds, false)?;

        // A name that was dropped would be left out of a verdict.
        let is_wanted = |target: &v1::Thing| kinds.is_empty() || kinds.contains(&target.kind());
        if targets.len() != names.len() || !targets.iter().all(is_wanted) {
            let message = format!(
                "the collector cannot say what {} means: check that it has the same version",
                names.join(", ")
            );
            return Err(ClientError::NotFound { message });
        }
        Ok(targets)
    }

    /// Like [`Self::resolve_all`], for one name that is only looked at. As in the page's search, a
    /// part of it is enough if nothing else has that part.
    pub(crate) fn resolve(
        &self,
        name: &str,
        kinds: &[ThingKind],
    ) -> Result<v1::Thing, ClientError> {
        let names = [name.to_owned()];
        let mut targets = self.resolve_all(&names, kinds);
        if matches!(targets, Err(ClientError::NotFound { .. }))
            && let Ok([only]) = self.find_things(&names, kinds, true).as_deref()
        {
            // A search does not say which problems its results have.
            targets = self.resolve_all(std::slice::from_ref(&only.spelling), kinds);
        }
        Ok(targets?.pop().unwrap_or_default())
    }

    pub(crate) fn list_targets(&self, kinds: &[ThingKind]) -> Result<Vec<v1::Thing>, ClientError> {
        self.find_things(&[], kinds, true)
    }

    fn find_things(
        &self,
        names: &[String],
        kinds: &[ThingKind],
        is_search: bool,
    ) -> Result<Vec<v1::Thing>, ClientError> {
        let request = v1::FindThingsRequest {
            cluster: self.cluster.clone(),
            names: names.to_vec(),
            kinds: kinds.iter().map(|kind| i32::from(*kind)).collect(),
            is_search,
        };
        Ok(self.call(QueryClient::find_things, &request)?.things)
    }
}
