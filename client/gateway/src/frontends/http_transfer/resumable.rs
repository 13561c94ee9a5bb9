//! Downloads that state their length and can be resumed (RFC 9110 §14).

use std::io::{self, Read, Seek as _, SeekFrom};
use std::ops::Range;

use axum::body::{Body, Bytes};
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::Response;
use digest_io::IoWrapper;
use futures::stream;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use sha2::{Digest as _, Sha256};
use tokio::task::spawn_blocking;

use crate::storage::files::SpooledBuffer;

const CHUNK_BYTES: u64 = 256 << 10;
/// RFC 8187 §3.2.1
const PERCENT_ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'.').remove(b'-').remove(b'_');

pub(crate) struct Download<'d> {
    pub(crate) name: &'d str,
    pub(crate) media_type: &'d str,
    pub(crate) size: u64,
    /// Changes whenever the content at this URL does.
    pub(crate) version: &'d str,
}

/// Serves a file of evidence. Its ETag is a hash of its size and its first and last chunk: each kind of file has a
/// digest, a salt or a signature there.
pub(crate) async fn download(
    request_headers: &HeaderMap,
    name: &str,
    media_type: &str,
    mut file: SpooledBuffer,
) -> anyhow::Result<Response> {
    let size = file.size()?;
    let compute_version = move || {
        let mut hash = IoWrapper(Sha256::new().chain_update(size.to_be_bytes()));
        for start in [0, size.saturating_sub(CHUNK_BYTES)] {
            file.seek(SeekFrom::Start(start))?;
            io::copy(&mut file.by_ref().take(CHUNK_BYTES), &mut hash)?;
        }
        io::Result::Ok((hex::encode(hash.0.finalize()), file))
    };
    let (version, mut file) = spawn_blocking(compute_version).await??;
    let read_from = move |start| file.seek(SeekFrom::Start(start)).map(|_| file);
    Download { name, media_type, size, version: &version }.respond(request_headers, read_from).await
}

/// Makes a download open inline. Use it only for a PDF that the same user has uploaded: browsers' PDF viewers don't
/// work under the CSP `sandbox`, so it is lifted.
pub(crate) fn show_in_browser(response: &mut Response) {
    let headers = response.headers_mut();
    let attachment = headers.get(header::CONTENT_DISPOSITION).and_then(|value| value.to_str().ok());
    if let Some(Ok(inline)) = attachment.map(|value| value.replacen("attachment", "inline", 1).parse()) {
        headers.insert(header::CONTENT_DISPOSITION, inline);
        let policy =
            HeaderValue::from_static("default-src 'none'; object-src 'self'; style-src 'unsafe-inline'");
        headers.insert(header::CONTENT_SECURITY_POLICY, policy);
    }
}

impl Download<'_> {
    /// `read_from` opens the content at an offset, and may block.
    pub(crate) async fn respond<R: Read + Send + 'static>(
        self,
        request_headers: &HeaderMap,
        read_from: impl FnOnce(u64) -> io::Result<R> + Send + 'static,
    ) -> anyhow::Result<Response> {
        let (size, etag) = (self.size, format!("\"{}\"", self.version));
        let has_matching_etag =
            request_headers.get(header::IF_RANGE).is_none_or(|client_etag| *client_etag == *etag);
        let requested_range = request_headers
            .get(header::RANGE)
            .filter(|_| has_matching_etag)
            .and_then(|value| parse_range(value.to_str().ok()?, size));
        let mut response =
            Response::builder().header(header::ACCEPT_RANGES, "bytes").header(header::ETAG, etag);
        if let Some(Range { start, end }) = requested_range {
            if start >= end {
                let response = response.status(StatusCode::RANGE_NOT_SATISFIABLE);
                return Ok(response
                    .header(header::CONTENT_RANGE, format!("bytes */{size}"))
                    .body(Body::empty())?);
            }
            response = response
                .status(StatusCode::PARTIAL_CONTENT)
                .header(header::CONTENT_RANGE, format!("bytes {start}-{}/{size}", end - 1));
        }
        let Range { start, end } = requested_range.unwrap_or(0..size);
        let content = spawn_blocking(move || read_from(start)).await??;
        Ok(response
            .header(header::CONTENT_TYPE, self.media_type)
            .header(header::CONTENT_LENGTH, end - start)
            .header(header::CONTENT_DISPOSITION, disposition(self.name))
            // A browser that displays the file must run nothing in this site's origin.
            .header(header::CONTENT_SECURITY_POLICY, "default-src 'none'; sandbox")
            .body(stream_body(content.take(end - start)))?)
    }
}

/// The requested bytes: empty if they lie past the end, and `None` for anything but one valid range.
fn parse_range(header: &str, size: u64) -> Option<Range<u64>> {
    let number = |text: &str| text.parse::<u64>().ok();
    Some(match header.strip_prefix("bytes=")?.trim().split_once('-')? {
        ("", length) => size.saturating_sub(number(length)?)..size,
        (first, "") => number(first)?..size,
        (first, last) if number(first)? <= number(last)? => {
            number(first)?..size.min(number(last)?.saturating_add(1))
        }
        _ => return None,
    })
}

/// A read error breaks the connection, so that the client sees fewer bytes than announced.
fn stream_body(content: impl Read + Send + 'static) -> Body {
    Body::from_stream(stream::try_unfold(content, |mut content| async move {
        // One blocking task for each chunk, so that no thread waits for a slow client.
        let read = spawn_blocking(move || {
            let mut chunk = Vec::with_capacity(CHUNK_BYTES as usize);
            content.by_ref().take(CHUNK_BYTES).read_to_end(&mut chunk)?;
            io::Result::Ok((!chunk.is_empty()).then(|| (Bytes::from(chunk), content)))
        });
        read.await?.inspect_err(|error| tracing::error!(%error, "a download was cut short"))
    }))
}

/// RFC 6266, with an ASCII fallback.
fn disposition(name: &str) -> String {
    let ascii_name = name.replace(|letter| !matches!(letter, ' '..='~') || "\"\\%".contains(letter), "_");
    if ascii_name == name {
        return format!("attachment; filename=\"{name}\"");
    }
    format!(
        "attachment; filename=\"{ascii_name}\"; filename*=UTF-8''{}",
        utf8_percent_encode(name, PERCENT_ENCODED)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_stay_text_in_the_header() {
        let expected =
            "attachment; filename=\"Gr__e 1___.pdf\"; filename*=UTF-8''Gr%C3%BC%C3%9Fe%201%25%22%0A.pdf";
        assert_eq!(disposition("Grüße 1%\"\n.pdf"), expected);
    }

    #[test]
    fn ranges_are_clamped_or_ignored() {
        let read = |text| parse_range(&format!("bytes={text}"), 10);
        assert_eq!(
            ["2-4", "2-18446744073709551615", "-3", "-30", "10-"].map(read),
            [2..5, 2..10, 7..10, 0..10, 10..10].map(Some)
        );
        assert_eq!(["4-2", "0-1,3-4", "-"].map(read), [None, None, None]);
    }
}
