//! A provider's or customer's branding on certificates: name, logo, color, contacts and time zone.

use std::fmt;
use std::sync::Arc;

use fairpost_proto::ids::Timestamp;
use jiff::civil::DateTime;
use krilla::image::Image;

/// Why a logo, a font, a time zone or a file of texts is refused.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub struct SettingError(pub(super) String);

/// The issuer of a certificate, or the issuer's customer. This information is not verified.
#[derive(Clone, Debug)]
pub struct Brand {
    pub(super) name: String,
    pub(super) logo: Option<Logo>,
    pub(super) color: Option<[u8; 3]>,
    pub(super) help_contact: Option<String>,
    /// Label and URL.
    pub(super) links: Vec<(String, String)>,
}

impl Brand {
    /// Creates a brand that has only a name.
    pub fn new(name: impl Into<String>) -> Self {
        Self { name: name.into(), logo: None, color: None, help_contact: None, links: Vec::new() }
    }

    /// Adds a logo.
    #[must_use]
    pub fn with_logo(self, logo: Logo) -> Self {
        Self { logo: Some(logo), ..self }
    }

    /// Sets the color of the band at the top of each page: red, green, blue.
    #[must_use]
    pub fn with_color(self, color: [u8; 3]) -> Self {
        Self { color: Some(color), ..self }
    }

    /// Adds where to get help: an address, a URL or a phone number.
    #[must_use]
    pub fn with_help(self, contact: impl Into<String>) -> Self {
        Self { help_contact: Some(contact.into()), ..self }
    }

    /// Adds a legal link, such as the privacy policy.
    #[must_use]
    pub fn with_link(mut self, label: impl Into<String>, url: impl Into<String>) -> Self {
        self.links.push((label.into(), url.into()));
        self
    }
}

/// A PNG or JPEG image that is known to fit into a certificate. Clones share the decoded image.
#[derive(Clone)]
pub struct Logo {
    bytes: Arc<Vec<u8>>,
    media_type: &'static str,
    pub(super) image: Image,
}

impl fmt::Debug for Logo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Logo({}, {} bytes)", self.media_type, self.bytes.len())
    }
}

impl Logo {
    /// The maximum file size, in bytes.
    pub const MAX_BYTES: usize = 256 << 10;
    /// The maximum width and height, in pixels.
    pub const MAX_SIDE: u32 = 2000;

    /// Checks and decodes an image file.
    ///
    /// # Errors
    ///
    /// If it is too large, damaged, or in another format.
    pub fn new(bytes: Vec<u8>) -> Result<Self, SettingError> {
        let setting_error = |cause: String| SettingError(format!("cannot use the logo: {cause}"));
        if bytes.len() > Self::MAX_BYTES {
            return Err(setting_error(format!("the image is larger than {} KiB", Self::MAX_BYTES >> 10)));
        }
        let bytes = Arc::new(bytes);
        let (media_type, image) = if bytes.starts_with(b"\x89PNG") {
            ("image/png", Image::from_png(Arc::clone(&bytes).into(), false))
        } else if bytes.starts_with(b"\xFF\xD8\xFF") {
            ("image/jpeg", Image::from_jpeg(Arc::clone(&bytes).into(), false))
        } else if bytes.windows(4).any(|tag| tag.eq_ignore_ascii_case(b"<svg")) {
            return Err(setting_error(
                "the image is an SVG, which can contain scripts: export it as PNG".to_owned(),
            ));
        } else {
            return Err(setting_error("the image is neither PNG nor JPEG".to_owned()));
        };
        let image = image.map_err(|cause| setting_error(format!("the image is damaged: {cause}")))?;
        let (width, height) = image.size();
        if width.max(height) > Self::MAX_SIDE {
            return Err(setting_error(format!(
                "the image has {width} x {height} pixels; the limit is {} a side",
                Self::MAX_SIDE
            )));
        }
        if !super::write::can_embed(&image) {
            return Err(setting_error(
                "the image is damaged, or not allowed in PDF/A: save it as an 8-bit RGB image".to_owned(),
            ));
        }
        Ok(Self { bytes, media_type, image })
    }

    /// The original file.
    #[doc(hidden)]
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// `image/png` or `image/jpeg`.
    #[doc(hidden)]
    pub const fn media_type(&self) -> &'static str {
        self.media_type
    }
}

/// A zone of the IANA time zone database, which is built in. The default is UTC.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TimeZone(jiff::tz::TimeZone);

impl Default for TimeZone {
    fn default() -> Self {
        Self(jiff::tz::TimeZone::UTC)
    }
}

impl TimeZone {
    /// The zone of this name, such as `Europe/Rome`, in any letter case.
    ///
    /// # Errors
    ///
    /// If the zone is unknown.
    pub fn new(name: &str) -> Result<Self, SettingError> {
        let unknown =
            |_| SettingError(format!("unknown time zone {name:?}: use an IANA name such as Europe/Rome"));
        jiff::tz::TimeZone::get(name.trim()).map(Self).map_err(unknown)
    }

    /// Its IANA name.
    pub fn name(&self) -> &str {
        self.0.iana_name().unwrap_or("UTC")
    }

    /// The local time, and the zone's abbreviation with its offset: abbreviations alone are ambiguous.
    pub(super) fn local_time(&self, time: Timestamp) -> Option<(DateTime, String)> {
        let time = jiff::Timestamp::from_second(i64::try_from(time.seconds()).ok()?).ok()?;
        let local = time.to_zoned_datetime(self.0.clone());
        let (name, offset) = (local.strftime("%Z").to_string(), local.strftime("%:z"));
        let zone = match name.as_str() {
            "UTC" => name,
            _ if name.starts_with(['+', '-']) => format!("UTC{offset}"),
            _ => format!("{name} (UTC{offset})"),
        };
        Some((local.datetime(), zone))
    }
}
