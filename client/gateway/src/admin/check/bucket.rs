//! Whether the S3 credentials are private to the gateway, and suffice to read the bucket.

use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;

use tokio::time::timeout;

use super::{Check, Finding, Severity};
use crate::config::Config;
use crate::storage::files::Files;

/// The environment file that the systemd units of both the gateway and the cluster's servers read.
const SHARED_ENVIRONMENT_FILE: &str = "/etc/default/fairpost";
const PRIVATE_FILE_ADVICE: &str = "put aws_access_key_id and aws_secret_access_key under [default] in \
                                /etc/fairpost-gateway/s3.credentials, owned by fairpost-gateway with mode 0600";

pub(super) async fn check_bucket(config: &Config, time_limit: Duration) -> Vec<Finding> {
    let bucket_url = config.files();
    if !bucket_url.starts_with("s3:") {
        return Vec::new();
    }
    let mut findings = Vec::from_iter(check_shared_environment(Path::new(SHARED_ENVIRONMENT_FILE)));
    let check = Check { name: "S3 credentials", subject: "" };
    match Files::credentials_file() {
        Ok(Some(path)) => findings.push(check_credentials_file(&path)),
        Ok(None) => {
            let message =
                "the credentials come from the environment; who else can read their source was not checked";
            findings.push(check.finding(Severity::Note, message, PRIVATE_FILE_ADVICE));
        }
        Err(error) => {
            // The service may get variables that this shell lacks.
            let message = format!("the S3 bucket was not checked: {error:#}");
            findings.push(check.finding(Severity::Warning, message, PRIVATE_FILE_ADVICE));
            return findings;
        }
    }
    findings.push(check_permissions(&bucket_url, time_limit).await);
    findings
}

fn check_shared_environment(path: &Path) -> Option<Finding> {
    let name = path.display().to_string();
    let check = Check { name: "S3 credentials", subject: &name };
    let text = match std::fs::read(path) {
        Ok(text) => text,
        Err(error) if error.kind() == ErrorKind::NotFound => return None,
        Err(error) => {
            let advice = "make sure that this file does not set AWS_SECRET_ACCESS_KEY: the cluster's \
                          servers read the file too";
            return Some(check.finding(Severity::Note, format!("the file cannot be read: {error}"), advice));
        }
    };
    let sets_secret = String::from_utf8_lossy(&text).lines().filter_map(|line| line.split_once('=')).any(
        |(name, value)| {
            name.trim().trim_start_matches("export ") == "AWS_SECRET_ACCESS_KEY" && !value.trim().is_empty()
        },
    );
    if !sets_secret {
        return Some(check.ok("the file does not set AWS_SECRET_ACCESS_KEY"));
    }
    let advice =
        format!("{PRIVATE_FILE_ADVICE}; remove the AWS_ variables here, restart, and revoke the old key");
    Some(check.finding(
        Severity::Warning,
        "the file sets AWS_SECRET_ACCESS_KEY, and the cluster's servers read it too",
        &advice,
    ))
}

fn check_credentials_file(path: &Path) -> Finding {
    let name = path.display().to_string();
    let check = Check { name: "S3 credentials", subject: &name };
    let advice = format!("chown fairpost-gateway: {name}; chmod 600 {name}");
    match Files::are_credentials_exposed(path) {
        Ok(false) => check.ok("the file's mode denies access to other users"),
        Ok(true) => check.finding(Severity::Warning, "other users can access the file", &advice),
        Err(error) => check.failure(error, &advice),
    }
}

async fn check_permissions(bucket_url: &str, time_limit: Duration) -> Finding {
    let check = Check { name: "bucket", subject: bucket_url };
    let advice = "check `files` and the credentials; they require s3:GetObject, s3:PutObject and s3:DeleteObject on \
                  the objects, and s3:ListBucket on the bucket";
    match timeout(time_limit, Files::probe_bucket(bucket_url)).await {
        Ok(Ok(())) => {
            check.ok("the bucket is readable and reports a missing object as missing; writing was not tested")
        }
        Ok(Err(error)) => check.failure(format!("{error:#}"), advice),
        Err(_) => check.failure("the S3 server does not answer", "check the endpoint in `files`"),
    }
}

#[cfg(test)]
mod tests {
    use std::fs::{self, Permissions};
    use std::os::unix::fs::PermissionsExt as _;

    use axum::Router;
    use axum::http::{Method, StatusCode, Uri};

    use super::*;
    use crate::testing::Provider;

    #[test]
    fn secret_in_the_shared_file_is_found() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("fairpost");
        assert_eq!(check_shared_environment(&path), None);
        for (text, level) in [
            ("#AWS_SECRET_ACCESS_KEY=hunter2\nAWS_PROFILE=gateway\n", Severity::Ok),
            ("FAIRPOSTD_LOG=info\n AWS_SECRET_ACCESS_KEY=\"hunter2\"\n", Severity::Warning),
        ] {
            fs::write(&path, text).unwrap();
            let finding = check_shared_environment(&path).unwrap();
            assert_eq!(finding.level, level, "{text}");
            assert!(!format!("{finding:?}").contains("hunter2"));
        }
    }

    #[test]
    fn world_readable_credentials_are_found() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for (mode, level) in [(0o600, Severity::Ok), (0o640, Severity::Ok), (0o644, Severity::Warning)] {
            fs::set_permissions(file.path(), Permissions::from_mode(mode)).unwrap();
            assert_eq!(check_credentials_file(file.path()).level, level, "{mode:o}");
        }
    }

    #[tokio::test]
    async fn bucket_without_list_permission_is_found() {
        // The credentials come from the environment, so the test runs again in a process that has its own.
        if std::env::var_os("AWS_PROFILE").is_none_or(|profile| profile != "check-test") {
            let file = tempfile::NamedTempFile::new().unwrap();
            fs::write(file.path(), "[check-test]\naws_access_key_id = a\naws_secret_access_key = b\n")
                .unwrap();
            let output = std::process::Command::new(std::env::current_exe().unwrap())
                .arg("bucket_without_list_permission_is_found")
                .env_remove("AWS_ACCESS_KEY_ID")
                .env("AWS_PROFILE", "check-test")
                .env("AWS_SHARED_CREDENTIALS_FILE", file.path())
                .output()
                .unwrap();
            assert!(String::from_utf8_lossy(&output.stdout).contains("ok. 1 passed"), "{output:?}");
            return;
        }
        let routes = Router::new().fallback(async |method: Method, uri: Uri| {
            assert_eq!(method, Method::GET, "a check must not write");
            if uri.path().starts_with("/listable/") {
                (StatusCode::NOT_FOUND, "<Error><Code>NoSuchKey</Code></Error>")
            } else {
                (StatusCode::FORBIDDEN, "<Error><Code>AccessDenied</Code></Error>")
            }
        });
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = listener.local_addr().unwrap();
        tokio::spawn(async move { axum::serve(listener, routes).await });
        for (bucket, level, words) in
            [("listable", Severity::Ok, "missing"), ("other", Severity::Failure, "s3:ListBucket")]
        {
            let config =
                Provider::new().config(&format!("files = 's3://{bucket}?endpoint=http://{endpoint}'\n"));
            let finding = check_bucket(&config, Duration::from_secs(60)).await.pop().unwrap();
            assert!(finding.level == level && finding.found.contains(words), "{finding:?}");
        }
    }
}
