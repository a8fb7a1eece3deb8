//! The zip file of a workbook, which its standard calls a *package*. The files in it are *parts*,
//! mostly XML. A part `dir/name` lists its links to other parts in `dir/_rels/name.rels`.

use std::collections::BTreeMap;
use std::error::Error;
use std::io::{BufReader, Read, Seek};

use quick_xml::XmlVersion;
use quick_xml::events::{BytesStart, Event};
use zip::ZipArchive;

pub(super) type PackageFault = Box<dyn Error + Send + Sync>;

pub(super) fn too_large(limit: usize) -> PackageFault {
    format!("it unpacks to more than {} MiB", limit >> 20).into()
}

pub(super) struct Package<R> {
    archive: ZipArchive<R>,
    /// The index of each part, by its path in lower case.
    parts: BTreeMap<String, usize>,
}

/// A piece of XML. Elements have their local names.
#[derive(Clone, Copy)]
pub(super) enum XmlNode<'a> {
    Start(&'a str, &'a BytesStart<'a>),
    Text(&'a str),
    End(&'a str),
}

impl XmlNode<'_> {
    pub(super) fn attribute(self, name: &str) -> Option<String> {
        let Self::Start(_, element) = self else { return None };
        let mut all = element.attributes();
        let found = all
            .with_checks(false)
            .map_while(Result::ok)
            .find(|it| it.key.local_name().as_ref() == name)?;
        Some(found.normalized_value(XmlVersion::Implicit1_0).ok()?.into_owned())
    }

    pub(super) fn number(self, name: &str) -> Option<u32> {
        self.attribute(name)?.parse().ok()
    }

    pub(super) fn is_set(self, name: &str) -> bool {
        matches!(self.attribute(name).as_deref(), Some("1" | "true"))
    }
}

impl<R: Read + Seek> Package<R> {
    pub(super) fn open(file: R) -> Result<Self, PackageFault> {
        let (archive, mut parts) = (ZipArchive::new(file)?, BTreeMap::new());
        for (at, name) in archive.file_names().enumerate() {
            parts.insert(resolve("", &name?), at);
        }
        // Every package has this part, with the links from its root.
        if parts.contains_key("_rels/.rels") {
            Ok(Self { archive, parts })
        } else if parts.contains_key("content.xml") {
            Err("it is an OpenDocument file (.ods): save it as .xlsx".into())
        } else {
            Err("it is another kind of zip file: unpack it".into())
        }
    }

    /// Fails if the parts have more than `limit` bytes together. It unpacks them all, because the
    /// sizes that a zip file states need not be true.
    pub(super) fn check_unpacked_size(&mut self, limit: usize) -> Result<(), PackageFault> {
        let (mut left, mut part) = (limit, Vec::new());
        for at in 0..self.archive.len() {
            part.clear();
            self.archive.by_index(at)?.take(left as u64 + 1).read_to_end(&mut part)?;
            left = left.checked_sub(part.len()).ok_or_else(|| too_large(limit))?;

            // The crate `calamine`, which reads the cells later, reserves memory for as many
            // strings as the attribute `uniqueCount` announces. No part has more strings than
            // bytes.
            let text = String::from_utf8_lossy(&part);
            for after in text.split("uniqueCount").skip(1) {
                let after =
                    after.trim_start_matches(|c: char| c.is_whitespace() || "=\"'+".contains(c));
                let digits = after.split(|c: char| !c.is_ascii_digit()).next().unwrap_or_default();
                if digits.parse::<usize>().is_ok_and(|count| count > part.len()) {
                    return Err("it announces more texts than it has".into());
                }
            }
        }
        Ok(())
    }

    /// The links from `part` to parts of one `kind`, such as `worksheet`: the id of each link, and
    /// the path that it leads to. An empty `part` means the root of the package.
    pub(super) fn links(
        &mut self,
        part: &str,
        kind: &str,
    ) -> Result<BTreeMap<String, String>, PackageFault> {
        let (directory, name) = part.rsplit_once('/').unwrap_or(("", part));
        let mut links = BTreeMap::new();
        self.scan(&resolve(directory, &format!("_rels/{name}.rels")), &mut |node| {
            if node.attribute("Type").is_some_and(|it| it.rsplit('/').next() == Some(kind)) {
                let path = node.attribute("Target").map(|it| resolve(directory, &it));
                links.extend(node.attribute("Id").zip(path));
            }
        })?;
        Ok(links)
    }

    /// Visits the XML of a part, if it exists.
    pub(super) fn scan(
        &mut self,
        part: &str,
        visit: &mut dyn FnMut(XmlNode<'_>),
    ) -> Result<(), PackageFault> {
        let Some(at) = self.parts.get(part) else { return Ok(()) };
        let mut xml = quick_xml::Reader::from_reader(BufReader::new(self.archive.by_index(*at)?));
        xml.config_mut().expand_empty_elements = true;
        xml.config_mut().check_end_names = false;
        let mut buffer = Vec::new();
        loop {
            match xml.read_event_into(&mut buffer)? {
                Event::Start(it) => visit(XmlNode::Start(it.local_name().as_ref(), &it)),
                Event::Text(it) => visit(XmlNode::Text(it.as_ref())),
                Event::End(it) => visit(XmlNode::End(it.local_name().as_ref())),
                Event::Eof => return Ok(()),
                _ => {}
            }
            buffer.clear();
        }
    }
}

/// The path of `target` from the root of the package, in lower case. A relative `target` starts at
/// `directory`.
fn resolve(directory: &str, target: &str) -> String {
    let directory = if target.starts_with('/') { "" } else { directory };
    let mut path = Vec::new();
    for step in directory.split('/').chain(target.split(['/', '\\'])) {
        match step {
            "" | "." => {}
            ".." => drop(path.pop()),
            name => path.push(name),
        }
    }
    path.join("/").to_lowercase()
}
