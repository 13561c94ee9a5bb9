//! A server that was written against the load shedder of version 0.2.0.
#![allow(deprecated)]

use fairpost_api::tls::{EncodedGrpcError, LoadShedder};

use super::*;

struct Overloaded(EncodedGrpcError);

impl LoadShedder for Overloaded {
    fn is_overloaded(&self) -> bool {
        true
    }

    fn reject(&self, _: &ConnectInfo, _: &[u8]) -> Option<EncodedGrpcError> {
        Some(self.0.clone())
    }
}

#[tokio::test]
async fn calls_pass_a_released_load_shedder() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let target = listener.local_addr().unwrap().to_string().parse().unwrap();
    let config = Arc::new(ArcSwap::new(server_config(&credentials(MEMBER)).unwrap()));
    let incoming = Incoming::knowing(listener, config, IncomingOptions::default(), Arc::new(|_| false))
        .with_load_shedder(Arc::new(Overloaded(EncodedGrpcError::new(Status::resource_exhausted("later")))));
    let mut callers = serve(incoming);

    let config = client_config(pin(MEMBER), None).unwrap();
    let mut client = ClusterClient::new(tls::channel(&target, config, ChannelOptions::default()));
    for _ in 0..10 {
        assert_eq!(client.get_node(GetNodeRequest {}).await.unwrap().into_inner().name, "node-1");
        callers.recv().await.unwrap().connection.batch_io(Duration::from_secs(1));
    }
}
