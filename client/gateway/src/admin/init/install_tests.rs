//! Runs install.sh on a copy of /etc, with Postfix's own tools.

mod system {
    use std::fs;
    use std::process::Command;

    use tempfile::TempDir;

    fn shell(root: &TempDir, script: &str) -> String {
        let mut shell = Command::new("sh");
        shell.args(["-ec", script]).current_dir(root).env("MAIL_CONFIG", root.path().join("postfix"));
        let output = shell.output().unwrap();
        assert!(output.status.success(), "{script}: {output:?}");
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    }

    fn install(main: &str, opendkim: &str) -> TempDir {
        let root = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| fs::write(root.path().join(name), text).unwrap();
        shell(&root, "mkdir -p postfix dkimkeys gateway/postfix");
        let relocate = |text: &str| text.replace("/etc", &root.path().display().to_string());
        for (name, text) in crate::admin::init::POSTFIX_TEMPLATES {
            // The machine's own users and services must stay as they are.
            let text = relocate(text).replace("usermod", ":").replace("systemctl", ":");
            write(&format!("gateway/postfix/{name}"), &text);
        }
        write(
            "postfix/main.cf",
            &format!(
                "compatibility_level = 3.6\nmyhostname = mx.example.org\nqueue_directory = {}\n{main}",
                root.path().display()
            ),
        );
        write("gateway/submission.secret", crate::testing::LOGIN_SECRET);
        write(
            "postfix/master.cf",
            "smtp unix - - n - - smtp -o smtp_helo_name=out.example.org\n\
            localhost:10026 inet n - n - - smtpd -o content_filter=",
        );
        write("opendkim.conf", opendkim);
        let script = relocate(include_str!("install.sh"));
        // This machine has neither the gateway's user nor a running Postfix.
        write("gateway/install.sh", &format!("chown() {{ :; }}\npostfix() {{ false; }}\n{script}"));
        shell(&root, "sh gateway/install.sh");
        root
    }

    #[test]
    #[ignore = "system, ci: needs Postfix and OpenDKIM"]
    fn limits_and_relay_domains_stay() {
        let main =
            "relay_domains = backup.example\nmessage_size_limit = 52428800\nenable_long_queue_ids = no";
        let root = install(main, "");
        assert_eq!(
            shell(&root, "postconf -h message_size_limit enable_long_queue_ids 2>&1"),
            "52428800\nyes"
        );
        let accepts = |address: &str| {
            shell(
                &root,
                &format!(
                    "postmap -q {address} \"unionmap:{{$(postconf -hx relay_recipient_maps)}}\" || true"
                ),
            )
        };
        assert_eq!(
            ["a@backup.example", "bounce@certified.example.org", "a@certified.example.org"].map(accepts),
            ["OK", "OK", ""]
        );
        let login = "postmap -q gateway $(postconf -Phx fairpost/unix/lmtp_sasl_password_maps)";
        assert_eq!(shell(&root, login), format!("postfix:{}", crate::testing::LOGIN_SECRET));
        assert_eq!(shell(&root, "stat -c %a postfix/fairpost-login.regexp"), "640");
        assert!(shell(&root, "cat opendkim.conf dkimkeys/fairpost.txt").contains("KeyTable"));
        for tagged in ["anna", "anna+law", "prvs=0412ab34cd=anna", "btv1==412ab==anna"] {
            let owner = shell(
                &root,
                &format!("postmap -q {tagged}@example.org regexp:postfix/fairpost-senders.regexp"),
            );
            assert_eq!(owner, "anna@example.org");
        }
    }

    #[test]
    #[ignore = "system, ci: needs Postfix and OpenDKIM"]
    fn an_existing_signer_and_route_stay() {
        let main = "smtpd_milters = unix:a, unix:b\ndefault_transport = smtp:[smart.example]:587\n";
        let root = install(main, "KeyFile /keys/own");
        assert_eq!(shell(&root, "cat opendkim.conf"), "KeyFile /keys/own");
        assert_eq!(shell(&root, "postconf -Phx 127.0.0.1:10026/inet/smtpd_milters"), "unix:a, unix:b");
        assert_eq!(
            shell(&root, "postconf -P 127.0.0.1:10026/inet/mynetworks"),
            "127.0.0.1:10026/inet/mynetworks ="
        );
        assert_eq!(
            shell(&root, "postconf -P localhost:10026/inet"),
            "localhost:10026/inet/content_filter =",
            "a content filter's port is unchanged"
        );
        assert_eq!(
            shell(&root, "postconf -Ph 127.0.0.1:10026/inet/milter_mail_macros"),
            "i,{mail_addr},{mail_host},{mail_mailer}",
            "the provider's signer is told of no login"
        );
        assert_eq!(shell(&root, "postconf -Ph fairpost-out/unix/smtp_helo_name"), "out.example.org");
        assert!(
            shell(&root, "postconf sender_dependent_default_transport_maps")
                .contains("fairpost-out:[smart.example]:587")
        );
    }
}
