//! What the text of a mail refers to: resolves pictures to `data:` URLs, and records pictures, links and omissions.

use std::collections::{BTreeSet, HashMap};
use std::io::Read as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use percent_encoding::percent_decode_str;
use url::Url;

use super::html::RULES;
use super::{Attachment, OmittedContent};

/// How much is shown of the address in a `mailto:` or `tel:` link.
const MAX_ADDRESS_CHARS: usize = 100;

pub(super) struct ImageAndLinkResolver<'a> {
    files_by_url: HashMap<(usize, String), &'a Attachment>,
    /// Each use of a picture counts.
    remaining_picture_bytes: u64,
    /// The message whose HTML is being filtered.
    pub(super) message_index: usize,
    /// The keys of the files that are drawn.
    pub(super) drawn_file_keys: BTreeSet<usize>,
    pub(super) omissions: BTreeSet<OmittedContent>,
    /// The hosts and addresses that links lead to, and an ellipsis if there are more.
    pub(super) links: Vec<String>,
}

impl<'a> ImageAndLinkResolver<'a> {
    pub(super) fn new(files: &'a [Attachment]) -> Self {
        let urls =
            files.iter().rev().filter(|file| file.picture_type.is_some()).flat_map(|file| {
                file.urls.iter().map(move |url| ((file.message_index, normalize(url)), file))
            });
        let (drawn_file_keys, omissions) = (BTreeSet::new(), BTreeSet::new());
        Self {
            files_by_url: urls.collect(),
            remaining_picture_bytes: RULES.limits.picture_bytes,
            message_index: 0,
            drawn_file_keys,
            omissions,
            links: Vec::new(),
        }
    }

    /// The `data:` URL for a picture's URL in the mail's HTML.
    pub(super) fn resolve_picture(&mut self, url: &str) -> Option<String> {
        let url = normalize(url);
        let is_remote = ["http:", "https:", "ftp:", "//"].iter().any(|start| url.starts_with(start));
        let file = self.files_by_url.get(&(self.message_index, url)).copied();
        let picture = file.and_then(|file| self.embed_picture(file));
        if picture.is_none() {
            self.record_omission(if is_remote && file.is_none() {
                OmittedContent::RemotePictures
            } else {
                OmittedContent::Pictures
            });
        }
        picture
    }

    /// Returns a file's `data:` URL and marks it as drawn, if it is a picture and within the size limit.
    pub(super) fn embed_picture(&mut self, file: &Attachment) -> Option<String> {
        let media_type = file.picture_type?;
        self.remaining_picture_bytes = self.remaining_picture_bytes.checked_sub(file.index().ok()?.size)?;
        let mut url = format!("data:{media_type};base64,");
        let mut bytes = Vec::new();
        file.content.decoded(file.encoding).read_to_end(&mut bytes).ok()?;
        STANDARD.encode_string(bytes, &mut url);
        self.drawn_file_keys.insert(file.key);
        Some(url)
    }

    pub(super) fn record_link(&mut self, url: &Url) {
        let address = || url.path().chars().take(MAX_ADDRESS_CHARS).collect();
        let target = url.host_str().map_or_else(address, str::to_owned);
        if self.links.len() <= RULES.limits.links && !self.links.contains(&target) {
            self.links.push(if self.links.len() < RULES.limits.links { target } else { "…".to_owned() });
        }
    }

    pub(super) fn record_omission(&mut self, omission: OmittedContent) {
        self.omissions.insert(omission);
    }
}

/// `cid:` URLs are percent-encoded (RFC 2392). Only the scheme is case-insensitive.
fn normalize(url: &str) -> String {
    let url = percent_decode_str(url.trim_ascii()).decode_utf8_lossy();
    match url.split_once(':') {
        Some((scheme, rest)) => format!("{}:{}", scheme.to_ascii_lowercase(), rest.trim_matches(['<', '>'])),
        None => url.into_owned(),
    }
}
