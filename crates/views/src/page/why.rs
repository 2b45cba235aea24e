//! The report of `quorate why` for others: without names, or as one HTML file that loads nothing else
//! and runs no script.

use std::collections::BTreeSet;

use askama::Template;
use askama::filters::Safe;
use facts::name::list::listed;
use facts::text::escape_unprintable;
use judge::report::why::{Line, PostMortem};

use crate::anonymize::{Aliases, Words};
use crate::html::assets::STYLE;
use crate::html::parts::{self, Html};
use crate::text;

#[derive(Template)]
#[template(path = "why.html")]
struct Report<'a> {
    report: &'a PostMortem,
}

pub fn render(report: &PostMortem) -> String {
    let html = Report { report }.render();
    html.unwrap_or_else(|error| format!("This report cannot be shown: {error}"))
}

impl Report<'_> {
    fn stylesheet(&self) -> Html {
        Safe(String::from_utf8_lossy(STYLE.bytes).into_owned())
    }

    fn line_html(line: &Line) -> Html {
        let printable = escape_unprintable(&line.text);
        if line.is_quote {
            return Safe(format!("<code>{}</code>", text::escape(&printable)));
        }
        parts::sentence_html(&printable)
    }
}

/// Replaces addresses, `nodes` and other private `names` by the rules of an export.
pub fn anonymize(report: &mut PostMortem, nodes: &BTreeSet<String>, names: &[String]) {
    let mut aliases = Aliases::new(nodes);
    for name in names {
        aliases.replace(name, Words::All);
    }

    let nodes = Vec::from_iter(nodes.iter().map(String::as_str));
    report.rewrite(&mut |text, is_foreign| {
        let text = spell_out_ranges(text, &nodes);
        if is_foreign {
            aliases.replace_in_log_line(&text)
        } else {
            aliases.replace(&text, Words::None)
        }
    });
}

/// Turns `pve1..3` into `pve1, pve2, pve3`, because a range matches no alias.
fn spell_out_ranges(text: &str, nodes: &[&str]) -> String {
    let mut text = text.to_owned();
    for length in 3..=nodes.len() {
        for run in nodes.windows(length) {
            if text.contains("..") {
                text = text.replace(&listed(run), &run.join(", "));
            }
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use judge::report::why::Section;

    use super::*;

    fn anonymized(line: Line) -> String {
        let mut report = PostMortem::default();
        report.sections.push(Section {
            title: "Lines",
            lines: vec![line],
        });
        let nodes = ["alpha1", "alpha2", "alpha3"].map(str::to_owned);
        let names = ["payroll-db", "synology", "bread"].map(str::to_owned);
        anonymize(&mut report, &nodes.into(), &names);
        report.sections[0].lines[0].text.clone()
    }

    #[test]
    fn nothing_private_survives() {
        for (text, private) in [
            ("ALPHA2's disk", "alpha"),
            ("UPID:alpha3:0001:vzdump::annabel@pve:", "annabel"),
            ("10.1.2.3:8007, 10.1.2.30/24.", "10.1.2."),
            ("[2001:db8::1]:22 2001:DB8:0::1.", "2001:db8"),
            ("::ffff:10.1.2.3 fe80::1%vmbr0", "10.1.2."),
            ("(addr:AA:bb:cc:00:11:22, vlan:0)", "cc:00:11"),
            ("enxaabbcc001122 aa-bb-cc-00-11-23", "aabbcc"),
            ("alpha2.initech.example to initech.example.", "initech"),
            ("annabel@mail.initech.org", "initech"),
            ("payroll-db: /mnt/pve/synology/backup", "payroll"),
            ("mnt-pve-synology.mount, synology.lan", "synology"),
            ("POST https://ntfy/swordfish failed", "swordfish"),
            ("POST hooks.initech.com/swordfish?to=7 failed", "swordfish"),
            ("GET 10.1.2.3:81/swordfish", "swordfish"),
        ] {
            let public = anonymized(Line::new(text).foreign());
            assert!(!public.to_lowercase().contains(private), "{public}");
        }
    }

    #[test]
    fn technical_words_stay() {
        let text = "e1000e 0000:00:1f.6 eno1: 6.8.12-4-pve at 02:10:33 (1.ba) ceph-osd@3.service \
                    root@pam PVE::Cluster /etc/pve/corosync.conf sch_generic.c:525 größe";
        assert_eq!(anonymized(Line::new(text).foreign()), text);
    }

    #[test]
    fn only_nodes_are_replaced_in_our_own_words() {
        let text = anonymized(Line::new("alpha1..3 ate bread."));
        assert_eq!(text, "node-1, node-2, node-3 ate bread.");
    }

    #[test]
    fn report_escapes_text_and_loads_nothing() {
        let quote = Line {
            is_quote: true,
            ..Line::new("</code><script>\x1b[2J\u{202e}")
        };
        let html = render(&PostMortem {
            details: Vec::new(),
            summary: "<link>".to_owned(),
            outages: Vec::new(),
            sections: vec![Section {
                title: "Lines",
                lines: vec![quote, Line::new("Run `<img src=x>`.")],
            }],
        });

        assert!(html.contains("&lt;script&gt;"), "{html}");
        for foreign in ["<script", "<link", "<img", "url(", "\x1b", "\u{202e}"] {
            assert!(!html.contains(foreign), "{foreign}");
        }
    }
}
