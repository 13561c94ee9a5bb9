//! Drives a headless Chromium over WebDriver with chromedriver. Both are Debian packages, which `tools/setup test`
//! installs.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "it fails as a test does: by a panic that names the line"
)]

use std::io::{Read as _, Write as _};
use std::net::SocketAddr;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use reqwest::Method;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};

use crate::{eventually, http, with_timeout};

/// A browser with one tab and a temporary profile. Dropping it closes the browser and deletes the profile.
pub struct Browser {
    driver: Child,
    address: SocketAddr,
    session: String,
    profile: TempDir,
}

/// Whether a browser runs scripts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Scripts {
    On,
    Off,
}

impl Browser {
    pub async fn start(scripts: Scripts) -> Self {
        let profile = tempfile::tempdir().unwrap();
        let mut driver = Command::new("chromedriver")
            .arg("--port=0")
            .env("HOME", profile.path())
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .kill_on_drop(true)
            .spawn()
            .expect("chromedriver is missing: run `tools/setup test` first");
        let mut lines = BufReader::new(driver.stdout.take().unwrap()).lines();
        let read_port = async {
            while let Some(line) = lines.next_line().await.unwrap() {
                if let Some((_, port)) = line.split_once("started successfully on port ") {
                    return port.trim_end_matches('.').parse::<u16>().unwrap();
                }
            }
            panic!("chromedriver exited before it reported its port")
        };
        let port = with_timeout("chromedriver's start", read_port).await.unwrap();
        // Drain chromedriver's output, so that it never blocks on the pipe.
        tokio::spawn(async move { while let Ok(Some(_)) = lines.next_line().await {} });
        let address = SocketAddr::from(([127, 0, 0, 1], port));
        let data = format!("--user-data-dir={}", profile.path().join("profile").display());
        let mut arguments = vec![data];
        arguments.extend(
            [
                "--headless",
                "--no-sandbox",
                "--disable-gpu",
                "--disable-quic",
                "--disable-dev-shm-usage",
                "--no-first-run",
                "--disable-background-networking",
                "--disable-component-update",
                "--disable-sync",
                "--window-size=1280,900",
            ]
            .map(str::to_owned),
        );
        let javascript = if scripts == Scripts::On { 1 } else { 2 };
        let capabilities = json!({"capabilities": {"alwaysMatch": {
            "goog:chromeOptions": {
                "args": arguments,
                "prefs": {"profile.managed_default_content_settings.javascript": javascript},
            },
            "goog:loggingPrefs": {"browser": "ALL"},
        }}});
        let mut browser = Self { driver, address, session: String::new(), profile };
        let session = browser.call("/session", &capabilities).await;
        browser.session = session["sessionId"].as_str().unwrap().to_owned();
        browser
    }

    /// Sends chromedriver a request, and returns the response's `value`. Panics on an error response.
    async fn call(&self, path: &str, body: &Value) -> Value {
        self.try_call(path, body).await.unwrap_or_else(|value| panic!("{path}: {value}"))
    }

    /// Like [`Self::call`], but returns an error response.
    async fn try_call(&self, path: &str, body: &Value) -> Result<Value, Value> {
        let request = http::request(Method::POST, self.address, path).unwrap();
        let response = request.header("content-type", "application/json").body(body.to_string()).send();
        let response =
            with_timeout(&format!("chromedriver's response to {path}"), response).await.unwrap().unwrap();
        let is_success = response.status().is_success();
        let value: Value = serde_json::from_str(&response.text().await.unwrap()).unwrap();
        if is_success { Ok(value["value"].clone()) } else { Err(value) }
    }

    async fn session_command(&self, path: &str, body: Value) -> Value {
        self.call(&format!("/session/{}{path}", self.session), &body).await
    }

    /// Sends a Chrome DevTools Protocol command.
    pub async fn devtools(&self, command: &str, parameters: Value) -> Value {
        self.session_command("/goog/cdp/execute", json!({"cmd": command, "params": parameters})).await
    }

    /// Loads a page.
    pub async fn navigate(&self, address: &str) {
        self.session_command("/url", json!({"url": address})).await;
    }

    /// Runs `script` in the page as the body of a function, and returns its result.
    pub async fn run_script(&self, script: &str) -> Value {
        self.session_command("/execute/sync", json!({"script": script, "args": []})).await
    }

    /// Returns the page's visible text.
    pub async fn text(&self) -> String {
        self.run_script("return document.body.innerText").await.as_str().unwrap().to_owned()
    }

    /// Waits until the visible text contains all of `words`.
    pub async fn wait_for_text(&self, words: &[&str]) {
        let has_words = async || {
            let text = self.text().await;
            words.iter().all(|word| text.contains(word)).then_some(())
        };
        if let Err(error) = eventually("the expected text on the page", has_words).await {
            panic!("{error:#}: expected {words:?}, found:\n{}", self.text().await);
        }
    }

    /// Returns the page's HTML without running a script, or `None` while the page is being reloaded.
    pub async fn html(&self) -> Option<String> {
        let document = self.devtools("DOM.getDocument", json!({"depth": 0})).await;
        let command = json!({"cmd": "DOM.getOuterHTML", "params": {"nodeId": document["root"]["nodeId"]}});
        let path = format!("/session/{}/goog/cdp/execute", self.session);
        let html = self.try_call(&path, &command).await.ok()?;
        Some(html["outerHTML"].as_str()?.to_owned())
    }

    /// Sets the viewport size and the colour scheme (`light` or `dark`).
    pub async fn set_screen(&self, width: u32, height: u32, scheme: &str) {
        let metrics =
            json!({"width": width, "height": height, "deviceScaleFactor": 1, "mobile": width < 600});
        self.devtools("Emulation.setDeviceMetricsOverride", metrics).await;
        let media = json!({"features": [{"name": "prefers-color-scheme", "value": scheme}]});
        self.devtools("Emulation.setEmulatedMedia", media).await;
    }

    /// Saves a screenshot of the whole page, if `FAIRPOST_SCREENSHOTS` is set.
    pub async fn save_screenshot(&self, name: &str) {
        let Some(folder) = std::env::var_os("FAIRPOST_SCREENSHOTS") else { return };
        let screenshot =
            self.devtools("Page.captureScreenshot", json!({"captureBeyondViewport": true})).await;
        std::fs::create_dir_all(&folder).unwrap();
        let png = STANDARD.decode(screenshot["data"].as_str().unwrap()).unwrap();
        std::fs::write(Path::new(&folder).join(format!("{name}.png")), png).unwrap();
    }

    /// Returns the console messages since the last call.
    pub async fn take_console_messages(&self) -> Vec<String> {
        let entries = self.session_command("/se/log", json!({"type": "browser"})).await;
        entries.as_array().unwrap().iter().map(Value::to_string).collect()
    }
}

impl Drop for Browser {
    /// Closes the browser, also after a failed test. The request is written by hand, because `drop` can't await.
    fn drop(&mut self) {
        let request = format!(
            "DELETE /session/{} HTTP/1.1\r\nHost: {}\r\nConnection: close\r\n\r\n",
            self.session, self.address
        );
        if let Ok(mut stream) = std::net::TcpStream::connect(self.address) {
            let _ = stream.set_read_timeout(Some(Duration::from_secs(5)));
            let _ = stream.write_all(request.as_bytes());
            let _ = stream.read(&mut [0; 1024]);
        }
        let _ = self.driver.start_kill();
        kill_processes_using(self.profile.path());
    }
}

/// Kills the processes with `folder` in their arguments, in case the browser has outlived chromedriver.
fn kill_processes_using(folder: &Path) {
    let folder = folder.display().to_string();
    for process in std::fs::read_dir("/proc").into_iter().flatten().flatten() {
        let Ok(arguments) = std::fs::read(process.path().join("cmdline")) else { continue };
        if String::from_utf8_lossy(&arguments).contains(&folder) {
            let id = process.file_name();
            let _ = std::process::Command::new("kill").arg("-KILL").arg(id).stderr(Stdio::null()).status();
        }
    }
}
