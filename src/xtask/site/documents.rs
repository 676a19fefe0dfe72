//! The documents as mdBook needs them: a navigation, and links that stay on the site.
//!
//! Documents keep their places, so `docs/concepts/terms.md` becomes `docs/concepts/terms.html`.

use std::collections::BTreeMap;
use std::fs;

use anyhow::Context as _;
use faultline_teach::playground;

use super::{File, Site};
use crate::root;

const SUMMARY: &str = "docs/SUMMARY.md";
const FINDINGS: &str = "docs/findings/README.md";

impl Site<'_> {
    /// Returns the navigation, the start page, the documents, and the files that they link to.
    pub(super) fn documents(&self) -> anyhow::Result<Vec<File>> {
        // Each page has its title in the navigation.
        let mut pages = BTreeMap::new();
        let contents = map_links(&read(SUMMARY)?, |text, target| {
            let path = resolved(SUMMARY, target);
            pages.insert(path.clone(), text.to_owned());
            Ok(format!("[{text}]({path})"))
        })?;
        let (_, contents) = contents.split_once('\n').context("the navigation is empty")?;

        let mut findings = format!("]({FINDINGS})");
        for page in finding_pages()? {
            let title =
                read(&page)?.lines().find_map(|line| line.strip_prefix("# ").map(str::to_owned));
            let title = title.with_context(|| format!("{page} has no title"))?;
            findings += &format!("\n  - [{title}]({page})");
            pages.insert(page, title);
        }

        let summary = format!(
            "# Faultline\n\n[Home](index.md){}",
            contents.replace(&format!("]({FINDINGS})"), &findings)
        );
        let sections = &contents[contents.find("\n# ").unwrap_or_default()..];
        let start = self.start(&sections.replace("\n# ", "\n### "))?;
        let mut files = BTreeMap::from([("SUMMARY.md".to_owned(), summary.into_bytes()), start]);

        for page in pages.keys() {
            let text = map_links(&read(page)?, |text, target| {
                self.link(page, text, target, &pages, &mut files)
            })?;
            files.insert(page.clone(), text.into_bytes());
        }
        Ok(files.into_iter().collect())
    }

    /// Returns a link of the page `from` as the site has it. A target that is no page is copied
    /// into `files`.
    fn link(
        &self,
        from: &str,
        text: &str,
        target: &str,
        pages: &BTreeMap<String, String>,
        files: &mut BTreeMap<String, Vec<u8>>,
    ) -> anyhow::Result<String> {
        let file = target.split('#').next().unwrap_or_default();
        let path = resolved(from, file);
        let top = "../".repeat(from.matches('/').count());

        let address = if path == SUMMARY {
            format!("{top}index.md#documents")
        } else if path == "reports/lessons/index.html" {
            // The site has its own lessons, and lists them on its start page.
            format!("{top}index.md")
        } else if text.ends_with(".md")
            && let Some(title) = pages.get(&path)
        {
            // A file name means little on the site, so the link shows the page's title.
            return Ok(format!("[{title}]({target})"));
        } else if pages.contains_key(&path) || !root().join(&path).is_file() {
            target.to_owned()
        } else if self.module.is_some() && path.starts_with("scenarios/") && path.ends_with(".toml")
        {
            format!("{top}playground.html{}", playground::address(&read(&path)?))
        } else {
            // A browser shows a text file, but downloads one whose ending it does not know. mdBook
            // would also turn every `.md` in a link into `.html`.
            let is_shown = [".svg", ".png", ".html"].iter().any(|ending| path.ends_with(ending));
            let copy =
                if is_shown { path.clone() } else { format!("{}.txt", path.replace(".md", "")) };
            files.insert(copy.clone(), fs::read(root().join(&path))?);

            // A report loads the picture beside it, to learn whether it was sent on alone.
            if let Some(directory) = path.strip_suffix("/report.html") {
                let picture = faultline_run_report::files::UNLISTED.picture;
                for name in [picture, "sequence.svg", "sequence.zh.svg", "sequence.mmd"] {
                    let path = format!("{directory}/{name}");
                    if name == picture || root().join(&path).is_file() {
                        files.insert(path.clone(), fs::read(root().join(path))?);
                    }
                }
            }
            format!("{top}{copy}")
        };
        Ok(format!("[{text}]({address})"))
    }
}

/// Lists the pages of the findings, which are too many to name in the navigation's file.
fn finding_pages() -> anyhow::Result<Vec<String>> {
    let mut pages = Vec::new();
    for entry in fs::read_dir(root().join(FINDINGS).with_file_name(""))? {
        pages.push(resolved(FINDINGS, &entry?.file_name().to_string_lossy()));
    }
    pages.retain(|page| page.ends_with(".md") && page != FINDINGS);
    pages.sort();
    Ok(pages)
}

fn read(path: &str) -> anyhow::Result<String> {
    fs::read_to_string(root().join(path)).with_context(|| format!("cannot read {path}"))
}

/// Replaces each `[text](target)`. Of a picture inside a link, the picture comes first.
fn map_links(
    markdown: &str,
    mut link: impl FnMut(&str, &str) -> anyhow::Result<String>,
) -> anyhow::Result<String> {
    let mut parts = markdown.split("](");
    let mut done = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        match (done.rfind('['), part.split_once(')')) {
            (Some(start), Some((target, rest))) => {
                let text = done.split_off(start);
                done += &(link(&text[1..], target)? + rest);
            }
            _ => done += &format!("]({part}"),
        }
    }
    Ok(done)
}

/// Turns a path that is relative to the file `from` into a path from the root.
fn resolved(from: &str, path: &str) -> String {
    let mut parts: Vec<&str> = from.split('/').collect();
    parts.pop();
    for part in path.split('/') {
        match part {
            ".." => drop(parts.pop()),
            "." => {}
            part => parts.push(part),
        }
    }
    parts.join("/")
}

#[cfg(test)]
mod tests {
    use faultline_scenario::Shipped;

    use super::*;

    #[test]
    fn links_lead_to_a_page_the_playground_or_a_copy() {
        let pages =
            BTreeMap::from([("docs/reference/failures.md".to_owned(), "Failures".to_owned())]);
        let rewritten = |module, markdown: &str| {
            let site = Site { shipped: Shipped { scenarios: &[] }, module };
            let mut files = BTreeMap::new();
            let text = map_links(markdown, |text, target| {
                site.link("docs/reference/a.md", text, target, &pages, &mut files)
            });
            (text.unwrap(), files.into_keys().collect::<Vec<_>>())
        };
        let same = "[a](failures.md#data-loss), [b](#here), [c](https://kafka.apache.org), \
             calls[0](1), a](b";
        assert_eq!(rewritten(None, same), (same.to_owned(), vec![]));
        assert_eq!(rewritten(None, "[failures.md](failures.md)").0, "[Failures](failures.md)");

        let picture = "[![a](../../reports/clients/clients.svg)](failures.md)";
        assert_eq!(
            rewritten(None, picture),
            (picture.to_owned(), vec!["reports/clients/clients.svg".to_owned()])
        );

        let scenario = "[a](../../scenarios/acks/leader-crash.toml)";
        assert!(rewritten(Some(&[]), scenario).0.starts_with("[a](../../playground.html#"));
        let copy = "scenarios/acks/leader-crash.toml.txt";
        assert_eq!(
            rewritten(None, scenario),
            (format!("[a](../../{copy})"), vec![copy.to_owned()])
        );
    }
}
