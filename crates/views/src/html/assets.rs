//! Static files. Their names contain a content hash, so browsers can cache them forever.

use std::sync::LazyLock;

use facts::network::bridge::fnv1a;

/// A static file, served at the URL that [`crate::html::links::Links::asset`] builds.
#[derive(Debug)]
pub struct Asset {
    /// The file name with its content hash, such as `page-1f0c9a5e.css`.
    pub name: String,
    pub content_type: &'static str,
    pub bytes: &'static [u8],
}

pub static STYLE: LazyLock<Asset> = LazyLock::new(|| {
    let bytes = include_bytes!("../../assets/page.css");
    Asset::new("page", "css", "text/css; charset=utf-8", bytes)
});
pub static SCRIPT: LazyLock<Asset> = LazyLock::new(|| {
    let bytes = include_bytes!("../../assets/page.js");
    Asset::new("page", "js", "text/javascript; charset=utf-8", bytes)
});
pub static PLOTS: LazyLock<Asset> = LazyLock::new(|| {
    let bytes = include_bytes!("../../assets/plots.js");
    Asset::new("plots", "js", "text/javascript; charset=utf-8", bytes)
});
/// An unmodified `dist/idiomorph.min.js` of idiomorph 0.8.0 (0BSD,
/// <https://github.com/bigskysoftware/idiomorph>).
pub static MORPH: LazyLock<Asset> = LazyLock::new(|| {
    let bytes = include_bytes!("../../assets/idiomorph.js");
    Asset::new("idiomorph", "js", "text/javascript; charset=utf-8", bytes)
});
pub static ICON: LazyLock<Asset> = LazyLock::new(|| {
    let bytes = include_bytes!("../../assets/icon.svg");
    Asset::new("icon", "svg", "image/svg+xml", bytes)
});

/// Replacements for [`ICON`] while the state is bad, doubtful or unknown.
pub static STATE_ICONS: LazyLock<[Asset; 3]> = LazyLock::new(|| {
    let icon = |name, bytes| Asset::new(name, "svg", "image/svg+xml", bytes);
    [
        icon("bad", include_bytes!("../../assets/icon-bad.svg")),
        icon("warn", include_bytes!("../../assets/icon-warn.svg")),
        icon("unknown", include_bytes!("../../assets/icon-unknown.svg")),
    ]
});

pub fn all() -> impl Iterator<Item = &'static Asset> {
    let all: [&LazyLock<Asset>; 5] = [&STYLE, &SCRIPT, &PLOTS, &MORPH, &ICON];
    all.into_iter()
        .map(|asset| &**asset)
        .chain(STATE_ICONS.iter())
}

impl Asset {
    fn new(stem: &str, ending: &str, content_type: &'static str, bytes: &'static [u8]) -> Self {
        Self {
            name: format!("{stem}-{:08x}.{ending}", fnv1a(bytes)),
            content_type,
            bytes,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn asset_is_found_only_by_hashed_name() {
        let named = |name: &str| all().find(|asset| asset.name == name);
        let name = &STYLE.name;
        assert!(named(name).is_some_and(|asset| asset.content_type.starts_with("text/css")));
        assert!(named("page.css").is_none());
        assert!(named("page-00000000.css").is_none());
    }

    #[test]
    fn page_script_is_smaller_than_10_kb() {
        assert!(SCRIPT.bytes.len() < 10_000, "{}", SCRIPT.bytes.len());
    }
}
