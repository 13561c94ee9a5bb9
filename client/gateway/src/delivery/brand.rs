//! The provider's and the customers' branding on mails, pages and delivery certificates.

use std::collections::BTreeMap;
use std::io::Read as _;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use fairpost::Address;
use fairpost::delivery_certificate::{self, Logo};
use fairpost_common::text::sanitized_line;
use jiff::tz::TimeZone;
use url::Url;

use crate::common::i18n::LocalizedTexts;
use crate::config::{BrandingAndMailDefaults, Config};
use crate::model::domain;

/// Every invitation carries the logo, and must still fit Postfix's limit with the largest mail.
const MAX_LOGO_BYTES: u64 = 100_000;
const MAX_TEXT_CHARS: usize = 100;
const DEFAULT_COLOR: [u8; 3] = [0x0b, 0x57, 0xc2];

/// The brands of the provider and of its customer domains.
pub struct Brands {
    provider: Arc<Brand>,
    domains: BTreeMap<String, Arc<Brand>>,
    /// The fallback fonts of all delivery certificates.
    pub(crate) fonts: Vec<delivery_certificate::FallbackFont>,
}

/// How one customer domain's mails look.
pub(crate) struct Brand {
    pub(crate) provider: Organization,
    /// None if the domain has no name of its own.
    pub(crate) customer: Option<Organization>,
    pub(crate) color: [u8; 3],
    /// The support contact: a URL, a mail address or plain text.
    pub(crate) support_contact: String,
    privacy_url: Option<String>,
    legal_url: Option<String>,
    pub(crate) zone: TimeZone,
    pub(crate) certificate_zone: delivery_certificate::TimeZone,
}

#[derive(Clone)]
pub(crate) struct Organization {
    pub(crate) name: String,
    pub(crate) logo: Option<Logo>,
}

impl Brands {
    /// Reads the logos, and checks all values.
    ///
    /// # Errors
    ///
    /// Names the key that is wrong.
    pub(crate) fn open(config: &Config) -> anyhow::Result<Self> {
        let default = Brand {
            provider: Organization { name: config.domain.clone(), logo: None },
            customer: None,
            color: DEFAULT_COLOR,
            support_contact: format!("postmaster@{}", config.domain),
            privacy_url: None,
            legal_url: None,
            zone: TimeZone::UTC,
            certificate_zone: delivery_certificate::TimeZone::default(),
        };
        let read_provider_brand = || {
            let organization = Organization::read(&config.provider, &config.domain)?;
            anyhow::Ok(Brand {
                provider: organization.unwrap_or_else(|| default.provider.clone()),
                ..default.with_profile(&config.provider)?
            })
        };
        let provider =
            Arc::new(read_provider_brand().map_err(|error| config.setting_error(&["provider"], error))?);
        let domains = config.domains.iter().map(|(domain, profile)| {
            let brand = || {
                anyhow::Ok(Brand {
                    customer: Organization::read(profile, domain)?,
                    ..provider.with_profile(profile)?
                })
            };
            Ok((
                domain.to_ascii_lowercase(),
                Arc::new(brand().map_err(|error| config.setting_error(&["domains", domain], error))?),
            ))
        });
        let domains = domains.collect::<anyhow::Result<_>>()?;
        let fonts = config.evidence.fonts.iter().map(|path| {
            let read = || anyhow::Ok(delivery_certificate::FallbackFont::read(std::fs::File::open(path)?)?);
            read().with_context(|| format!("evidence.fonts: {}", path.display()))
        });
        Ok(Self { provider, domains, fonts: fonts.collect::<anyhow::Result<_>>()? })
    }

    /// The brand of a customer's mails. Without a sender, as for mails from other providers, the provider's own.
    pub(crate) fn of(&self, sender: Option<&Address>) -> &Arc<Brand> {
        sender
            .and_then(|sender| self.domains.get(&domain(sender).to_ascii_lowercase()))
            .unwrap_or(&self.provider)
    }
}

impl Brand {
    /// A copy of this brand with the profile's settings, except name and logo.
    fn with_profile(&self, profile: &BrandingAndMailDefaults) -> anyhow::Result<Self> {
        let link = |key: &str, configured: &Option<String>, inherited: &Option<String>| {
            let configured = configured
                .as_deref()
                .map(|text| web_url(text).with_context(|| format!("{key}: {text:?} is not an https:// URL")));
            anyhow::Ok(configured.transpose()?.or_else(|| inherited.clone()))
        };
        let (zone, certificate_zone) = match &profile.time_zone {
            Some(name) => {
                let certificate_zone = delivery_certificate::TimeZone::new(name).context("time_zone")?;
                (TimeZone::get(name).context("time_zone")?, certificate_zone)
            }
            None => (self.zone.clone(), self.certificate_zone.clone()),
        };
        let help = profile.help.as_deref().map(|help| validate_line("help", help)).transpose()?;
        Ok(Self {
            provider: self.provider.clone(),
            customer: None,
            color: profile.color.as_deref().map_or(Ok(self.color), parse_color)?,
            support_contact: help.unwrap_or_else(|| self.support_contact.clone()),
            privacy_url: link("privacy_url", &profile.privacy_url, &self.privacy_url)?,
            legal_url: link("legal_url", &profile.legal_url, &self.legal_url)?,
            zone,
            certificate_zone,
        })
    }

    /// The organization whose name and logo appear at the top.
    pub(crate) fn displayed_organization(&self) -> &Organization {
        self.customer.as_ref().unwrap_or(&self.provider)
    }

    pub(crate) fn css_color(&self) -> String {
        format!("#{}", hex::encode(self.color))
    }

    /// Black or white, whichever is more legible on the colour. Its contrast is at least 4.5 (WCAG 2).
    pub(crate) fn css_text_color(&self) -> &'static str {
        let [red, green, blue] = self.color.map(|channel| match f64::from(channel) / 255.0 {
            low if low <= 0.04045 => low / 12.92,
            high => ((high + 0.055) / 1.055).powf(2.4),
        });
        if 0.2126 * red + 0.7152 * green + 0.0722 * blue > 0.179 { "#000000" } else { "#ffffff" }
    }

    /// Where the help contact leads, if it is a URL or a mail address.
    pub(crate) fn help_url(&self) -> Option<String> {
        web_url(&self.support_contact)
            .or_else(|| Some(format!("mailto:{}", Address::parse(&self.support_contact).ok()?)))
    }

    /// The legal links, with their labels.
    pub(crate) fn legal_links(&self, texts: &LocalizedTexts) -> Vec<(String, &str)> {
        let links = [("label-privacy", &self.privacy_url), ("label-legal", &self.legal_url)];
        links.into_iter().filter_map(|(id, url)| Some((texts.get(id), url.as_deref()?))).collect()
    }

    /// The provider's and the customer's branding for the delivery certificate.
    pub(crate) fn for_certificate(
        &self,
        texts: &LocalizedTexts,
    ) -> (delivery_certificate::Brand, Option<delivery_certificate::Brand>) {
        let brand = |Organization { name, logo }: &Organization| {
            let brand = delivery_certificate::Brand::new(name).with_color(self.color);
            logo.iter().cloned().fold(brand, delivery_certificate::Brand::with_logo)
        };
        let provider = brand(&self.provider).with_help(&self.support_contact);
        let provider =
            self.legal_links(texts).iter().fold(provider, |brand, (label, url)| brand.with_link(label, *url));
        (provider, self.customer.as_ref().map(brand))
    }
}

impl Organization {
    /// None if the profile has neither a name nor a logo.
    fn read(profile: &BrandingAndMailDefaults, default_name: &str) -> anyhow::Result<Option<Self>> {
        if profile.name.is_none() && profile.logo.is_none() {
            return Ok(None);
        }
        let logo = profile
            .logo
            .as_deref()
            .map(|path| read_logo(path).with_context(|| format!("logo: {}", path.display())));
        Ok(Some(Self {
            name: validate_line("name", profile.name.as_deref().unwrap_or(default_name))?,
            logo: logo.transpose()?,
        }))
    }
}

fn read_logo(path: &Path) -> anyhow::Result<Logo> {
    let mut bytes = Vec::new();
    std::fs::File::open(path)?.take(MAX_LOGO_BYTES + 1).read_to_end(&mut bytes)?;
    ensure!(
        bytes.len() as u64 <= MAX_LOGO_BYTES,
        "the image has more than {} kB, and is sent with every mail: save it as PNG or JPEG, about 400 pixels wide",
        MAX_LOGO_BYTES / 1000
    );
    Ok(Logo::new(bytes)?)
}

pub(crate) fn validate_line(key: &str, text: &str) -> anyhow::Result<String> {
    ensure!(
        !text.trim().is_empty()
            && sanitized_line(text, MAX_TEXT_CHARS).split(' ').eq(text.split_whitespace()),
        "{key}: {text:?} must have 1 to {MAX_TEXT_CHARS} characters, none of them a control or direction mark"
    );
    Ok(sanitized_line(text, MAX_TEXT_CHARS))
}

fn parse_color(text: &str) -> anyhow::Result<[u8; 3]> {
    let channels = text.strip_prefix('#').and_then(|digits| hex::decode(digits).ok()?.try_into().ok());
    channels.with_context(|| format!("color: {text:?} is not a colour such as \"#0b57c2\""))
}

fn web_url(text: &str) -> Option<String> {
    Url::parse(text).ok().filter(|url| matches!(url.scheme(), "https" | "http")).map(String::from)
}
