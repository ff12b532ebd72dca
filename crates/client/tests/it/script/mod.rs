//! A scripted Kafka listener.

use std::sync::Arc;

use ottla_protocol::ApiKey;
use ottla_protocol::frame::{RequestHead, ResponseFrame};
use ottla_protocol::messages::api_versions_response::ApiVersion;
use ottla_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use ottla_protocol::messages::{ApiVersionsResponse, MetadataResponse};
use ottla_protocol::wire::Message;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

/// Maps a request to the frames to send, or to a disconnect.
pub(crate) type Script = Arc<dyn Fn(&RequestHead<'_>, &[u8]) -> Option<Vec<Vec<u8>>> + Send + Sync>;

/// Encodes the response frame for `head`.
pub(crate) fn frame<M: Message>(head: &RequestHead<'_>, body: &M) -> Vec<u8> {
    let frame = ResponseFrame::new(Vec::new(), head.api, head.version, head.correlation_id, body).unwrap();
    let mut bytes = Vec::new();
    let mut from = 0;
    for part in &frame.gathered {
        bytes.extend_from_slice(&frame.bytes[from..part.at]);
        bytes.extend_from_slice(part.records.as_bytes().unwrap());
        from = part.at;
    }
    bytes.extend_from_slice(&frame.bytes[from..]);
    bytes
}

/// Returns the ApiVersions response of a broker that supports every stable version of `apis`.
pub(crate) fn supporting(apis: &[ApiKey]) -> ApiVersionsResponse {
    let api = |&api: &ApiKey| {
        let (min_version, max_version) = (api.info().min_version, api.info().highest(false));
        ApiVersion { api_key: api as i16, min_version, max_version }
    };
    ApiVersionsResponse { api_keys: apis.iter().map(api).collect(), ..Default::default() }
}

/// Returns the metadata of a cluster whose broker 1 is at `port` and leads the only partition of the topic `t`.
pub(crate) fn leading(topic_id: uuid::Uuid, port: i32) -> MetadataResponse {
    let partitions = vec![MetadataResponsePartition { leader_id: 1, leader_epoch: 3, ..Default::default() }];
    let topic = MetadataResponseTopic { name: Some("t".into()), topic_id, partitions, ..Default::default() };
    let broker = MetadataResponseBroker { node_id: 1, host: "127.0.0.1".into(), port, rack: None };
    MetadataResponse { brokers: vec![broker], topics: vec![topic], ..Default::default() }
}

pub(crate) async fn serve(mut stream: TcpStream, script: Script) {
    loop {
        let Ok(size) = stream.read_i32().await else { return };
        let mut bytes = vec![0; size as usize];
        stream.read_exact(&mut bytes).await.unwrap();
        let (head, body) = RequestHead::read(&bytes).unwrap();
        let Some(frames) = script(&head, body) else { return };
        for frame in frames {
            stream.write_all(&frame).await.unwrap();
        }
    }
}

/// Listens on a free port and serves every connection with the script.
pub(crate) async fn listen(
    script: impl Fn(&RequestHead<'_>, &[u8]) -> Option<Vec<Vec<u8>>> + Send + Sync + 'static,
) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let script: Script = Arc::new(script);
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(serve(stream, script.clone()));
        }
    });
    port
}
