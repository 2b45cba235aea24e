//! The worst effects of one more failure.

use proto::v1::Failure;
use proto::v1::failure::Part;

use super::NowPage;
use crate::parts::Html;
use crate::risks;

const MAX_ROWS: usize = 4;

impl NowPage<'_> {
    /// Returns the table, or `None` if it would be empty.
    pub(super) fn next_failures(&self) -> Option<Html> {
        let (all, links) = (&self.risks?.risks, self.context.links);
        let mut rows = risks::rows(all, self.cabling, links, |it| self.is_shown(it));
        rows.truncate(MAX_ROWS);
        (!rows.is_empty()).then(|| risks::table(&rows, false))
    }

    /// Single cables are listed only on the what-if page.
    fn is_shown(&self, failure: &Failure) -> bool {
        match &failure.part {
            Some(Part::Interface(_)) => false,
            Some(Part::Switch(id)) => !self.is_switch_down(id),
            _ => true,
        }
    }
}
