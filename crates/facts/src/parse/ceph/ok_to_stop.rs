//! `ceph osd|mon|mds ok-to-stop …` (src/mgr/DaemonServer.cc, src/mon/Monitor.cc and
//! src/mon/MDSMonitor.cc in Ceph 19.2.9).
//!
//! The result is yes only if Ceph explicitly says so and nothing else in the output contradicts it.
//! `Error EBUSY` means no, and `Error EAGAIN` means undecided. Any other error is a failure.

use serde::Deserialize;
use serde_json::Deserializer;

use super::DaemonId;
use crate::proxmox::ceph::{DaemonKind, OkToStop};
use crate::text::{MAX_BAD_LINE_CHARS, Unreadable};

/// Parses the answer for daemons of this kind.
pub fn parse(what: DaemonKind, text: &str) -> Result<OkToStop, Unreadable> {
    let mut lines = text.lines().map(str::trim);
    let error = lines.find(|line| line.starts_with("Error "));
    let answer = if what == DaemonKind::Osd {
        OkToStopJson::find_in_output(text)?
    } else {
        parse_plain_text_approval(&what, text)
    };
    let ok = match (error.and_then(|error| error.split(':').next()), &answer) {
        (Some("Error EBUSY"), _) => Some(false),
        (Some("Error EAGAIN"), _) => None,
        (None, Some(answer)) => Some(answer.allows_stop()),
        (Some(_) | None, _) => return Err(Unreadable::complaint(error.unwrap_or(text))),
    };
    let answer = answer.unwrap_or_default();
    let words = error.unwrap_or_default().chars();
    Ok(OkToStop {
        what,
        ids: answer.osds.iter().map(DaemonId::to_string).collect(),
        ok,
        text: words.take(MAX_BAD_LINE_CHARS).collect(),
        inactive_pgs: [answer.bad_already_inactive, answer.bad_become_inactive].concat(),
    })
}

/// The JSON answer for OSDs (src/mgr/DaemonServer.h). For other daemons, the parser fills in only
/// the verdict and the ids.
#[derive(Default, Deserialize)]
#[serde(default)]
struct OkToStopJson {
    ok_to_stop: bool,
    osds: Vec<DaemonId>,
    num_not_ok_pgs: u64,
    bad_no_pool_pgs: Vec<String>,
    bad_already_inactive: Vec<String>,
    bad_become_inactive: Vec<String>,
    unknown_pgs: Vec<String>,
}

impl OkToStopJson {
    /// Parses the JSON object in the text. An error line may follow it.
    fn find_in_output(text: &str) -> Result<Option<Self>, Unreadable> {
        let json = text.find('{').and_then(|at| text.get(at..));
        let answer = json.and_then(|json| Deserializer::from_str(json).into_iter().next());
        answer
            .transpose()
            .map_err(|error| Unreadable::from_json(text, &error))
    }

    /// Whether Ceph says that the daemons can stop, and lists no placement group that contradicts
    /// it.
    fn allows_stop(&self) -> bool {
        let against = [
            &self.bad_no_pool_pgs,
            &self.bad_already_inactive,
            &self.bad_become_inactive,
            &self.unknown_pgs,
        ];
        self.ok_to_stop && self.num_not_ok_pgs == 0 && against.iter().all(|pgs| pgs.is_empty())
    }
}

/// Parses a positive answer. For monitors it is
/// `quorum should be preserved (a,b) after stopping [c]`. For MDS it is
/// `should be safe to stop [pve-01]`, where the id may also be `mds.pve-01`.
fn parse_plain_text_approval(what: &DaemonKind, text: &str) -> Option<OkToStopJson> {
    let (begin, before_ids) = match what {
        DaemonKind::Mon => ("quorum should be preserved (", "after stopping "),
        _ => ("should be safe to stop", "should be safe to stop"),
    };
    let mut lines = text.lines().map(str::trim);
    let yes = lines.find(|line| line.starts_with(begin))?;
    let ids = yes.split_once(before_ids)?.1.trim_matches(['[', ']', ' ']);
    let ids = ids.split([',', ' ']).filter(|id| !id.is_empty());
    let ids = ids.map(|id| id.strip_prefix("mds.").unwrap_or(id).to_owned());
    Some(OkToStopJson {
        ok_to_stop: true,
        osds: ids.map(DaemonId::Name).collect(),
        ..OkToStopJson::default()
    })
}
