//! The report of `quorate doctor --html`: one file that loads nothing else and runs no script.

use askama::Template;
use askama::filters::Safe;
use health::words::clock;
use jiff::Timestamp;
use proto::v1::{Diagnosis, DiagnosisStatus};

use crate::block::HasBlock;
use crate::convert;
use crate::html::assets::STYLE;
use crate::html::links::Links;
use crate::html::parts::{self, Html, Symbol};
use crate::html::region::{Page as _, PageContext};
use crate::layout::node_table::{Clicks, NodeTable, TableHtml};
use crate::page::network::NetworkPage;

#[derive(Template)]
#[template(path = "diagnosis.html")]
struct Report<'a> {
    diagnosis: &'a Diagnosis,
}

pub fn render(diagnosis: &Diagnosis) -> String {
    let html = Report { diagnosis }.render();
    html.unwrap_or_else(|error| format!("This report cannot be shown: {error}"))
}

impl Report<'_> {
    fn stylesheet(&self) -> Html {
        Safe(String::from_utf8_lossy(STYLE.bytes).into_owned())
    }

    fn status_symbol(&self) -> Symbol {
        match self.diagnosis.status() {
            DiagnosisStatus::Ok => Symbol::Good,
            DiagnosisStatus::Warning => Symbol::Doubtful,
            DiagnosisStatus::Critical => Symbol::Bad,
            DiagnosisStatus::Unknown | DiagnosisStatus::Unspecified => Symbol::Unknown,
        }
    }

    fn node_table_html(&self) -> Option<TableHtml<'_>> {
        Some(TableHtml {
            table: NodeTable::new(self.diagnosis.overview.as_ref()?),
            clicks: Clicks::Nothing,
        })
    }

    /// Renders the tables of the Network page. Their links stay inside the file.
    fn networks_html(&self) -> Html {
        let links = Links {
            base: "#".to_owned(),
            ..Links::default()
        };
        let context = PageContext {
            links: &links,
            now: Timestamp::from_millisecond(self.diagnosis.read_unix_ms).unwrap_or_default(),
            can_act: false,
        };

        let mut html = String::new();
        if let Some(network) = &self.diagnosis.network {
            let page = NetworkPage { context, network };
            // The first region is that page's own headline.
            for region in page.content().regions.iter().skip(1) {
                html += &region.html;
            }
        }
        Safe(html)
    }
}

#[cfg(test)]
mod tests {
    use proto::v1::DiagnosisEntry;

    use super::*;

    #[test]
    fn report_escapes_text_and_loads_nothing() {
        let entry = DiagnosisEntry {
            headline: "<script>".to_owned(),
            step: "Run `<img src=x>`.".to_owned(),
            ..DiagnosisEntry::default()
        };
        let html = render(&Diagnosis {
            cluster: "<link>".to_owned(),
            entries: vec![entry],
            network: Some(Default::default()),
            ..Diagnosis::default()
        });
        assert!(html.contains("&lt;script&gt;"), "{html}");
        for foreign in ["<script", "<link", "<img", "url(", "@import"] {
            assert!(!html.contains(foreign), "{foreign}");
        }
    }
}
