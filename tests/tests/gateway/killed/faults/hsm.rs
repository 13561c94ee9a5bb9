//! The provider's CA in SoftHSM, whose token can be taken away.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use fairpost_tests::fault_injection::command;

use super::FaultyProvider;
use crate::confirmed::hsm::SOFTHSM;

pub(super) const SETTINGS: &str = "softhsm2.conf";

/// Moves the key of the CA in `ca` to a new token.
pub(super) fn import(directory: &Path) {
    let path = |name| directory.join(name).display().to_string();
    fs::create_dir(path("tokens")).unwrap();
    fs::write(path(SETTINGS), format!("directories.tokendir = {}\n", path("tokens"))).unwrap();
    for arguments in [
        "--init-token --free --label post --pin 1234 --so-pin 5678".to_owned(),
        format!("--import {} --token post --label ca --id 01 --pin 1234", path("ca/ca.key")),
    ] {
        command("env", format!("SOFTHSM2_CONF={} softhsm2-util {arguments}", path(SETTINGS)).split(' '))
            .unwrap();
    }
    fs::remove_file(path("ca/ca.key")).unwrap();
    fs::write(path("ca/pin"), "1234").unwrap();
    fs::set_permissions(path("ca/pin"), fs::Permissions::from_mode(0o600)).unwrap();
    let settings = format!("module = '{SOFTHSM}'\ntoken = 'post'\nkey = 'ca'\npin_file = 'pin'\n");
    fs::write(path("ca/pkcs11.toml"), settings).unwrap();
}

impl FaultyProvider {
    pub(crate) fn connect_hsm(&self, is_connected: bool) {
        let [tokens, away] = ["tokens", "away"].map(|name| self.directory.path().join(name));
        if is_connected { fs::rename(away, tokens) } else { fs::rename(tokens, away) }.unwrap();
    }

    /// Waits until the probes of both CAs report this state.
    pub(crate) async fn wait_for_hsm_state(&self, is_connected: bool) {
        self.wait_for_health(if is_connected { 200 } else { 503 }).await;
        self.inner
            .gateway
            .wait_for_metric(&format!("fairpost_gateway_customer_ca_failing {}", u8::from(!is_connected)))
            .await;
    }
}
