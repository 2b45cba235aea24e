//! The start page for a wall display: large, unattended, and without names of people.

use crate::now::NowPage;
use crate::region::{Layout, Page, Region};

/// The wall display. Its [`NowPage::shows_people`] is false.
#[derive(Debug)]
pub struct WallPage<'a>(pub NowPage<'a>);

/// The ids of the start page's parts that fit on a wall display without scrolling.
const SHOWN: &[&str] = &["news", "votes", "next", "take-downs"];

impl Page for WallPage<'_> {
    fn title(&self) -> String {
        "Wall".to_owned()
    }

    fn layout(&self) -> Layout {
        Layout::Wall
    }

    fn regions(&self) -> Vec<Region> {
        let mut regions = self.0.regions();
        regions.retain(|region| SHOWN.contains(&region.id));
        regions
    }
}
