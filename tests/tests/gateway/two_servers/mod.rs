//! Tests with a second Postfix and OpenDKIM: as the recipient's server, as a hosted mail service, and as the relay.

mod hosted;
mod story;

use std::net::SocketAddr;

use fairpost_tests::eventually;
use fairpost_tests::postfix::MailServer;
use tokio::net::UdpSocket;

const ANNA: &str = "anna@example.org";
const BEN: &str = "ben@example.net";

/// Waits for a mail to `address` that contains `text`.
async fn wait_for_mail(server: &MailServer, address: &str, text: &str) -> String {
    let find_mail =
        async || server.mailbox(address).into_iter().find(|mail| mail.replace("=\n", "").contains(text));
    eventually(&format!("a mail to {address} with {text:?}"), find_mail).await.unwrap()
}

/// Starts a DNS server, for which example.net's MX is mx.example.net, and the domains under .org have DKIM keys.
pub(crate) async fn start_resolver() -> SocketAddr {
    let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let (address, mut query) = (socket.local_addr().unwrap(), [0; 512]);
    tokio::spawn(async move {
        while let Ok((_, client)) = socket.recv_from(&mut query).await {
            let question = &query[12..17 + query[12..].iter().position(|byte| *byte == 0).unwrap()];
            let answer: &[u8] = match question {
                b"\x07example\x03net\0\0\x0f\0\x01" => {
                    b"\xc0\x0c\0\x0f\0\x01\0\0\0\0\0\x07\0\x0a\x02mx\xc0\x0c"
                }
                _ if question.ends_with(b"\x03org\0\0\x10\0\x01") => {
                    b"\xc0\x0c\0\x10\0\x01\0\0\0\0\0\x04\x03p=A"
                }
                _ => b"",
            };
            let head = [query[0], query[1], 0x81, 0x80, 0, 1, 0, u8::from(!answer.is_empty()), 0, 0, 0, 0];
            socket.send_to(&[&head, question, answer].concat(), client).await.unwrap();
        }
    });
    address
}

/// Removes the gateway from a server's ports.
fn without_gateway(master: String) -> String {
    master.replace("content_filter=fairpost:", "mail_name=")
}
