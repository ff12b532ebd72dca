//! Tests the TLS transport against a tokio-rustls client.

use std::future::poll_fn;

use ottla_security::tls::{self, ClientAuth};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;
use tokio_rustls::{TlsAcceptor, TlsConnector, client};

use super::*;
use crate::reply::Reply;

const PROTOCOLS: [&str; 2] = ["TLSv1.3", "TLSv1.2"];

async fn pair(protocol: &str) -> (Encrypted, client::TlsStream<TcpStream>) {
    let stores = format!("{}/../internal/security/tests/stores", env!("CARGO_MANIFEST_DIR"));
    let get = |key: &str| match key {
        "ssl.keystore.location" => Some(format!("{stores}/java.p12")),
        "ssl.keystore.password" => Some("store-secret".to_owned()),
        "ssl.truststore.location" => Some(format!("{stores}/trust.jks")),
        "ssl.enabled.protocols" => Some(protocol.to_owned()),
        _ => None,
    };
    let acceptor = TlsAcceptor::from(tls::server(&get, ClientAuth::None).unwrap());
    let connector = TlsConnector::from(tls::client(&get).unwrap());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let theirs = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let ours = listener.accept().await.unwrap().0;
    socket2::SockRef::from(&ours).set_send_buffer_size(16 * 1024).unwrap();
    ours.set_nodelay(true).unwrap();
    let (ours, theirs) =
        tokio::join!(acceptor.accept(ours), connector.connect("localhost".try_into().unwrap(), theirs));
    (ours.unwrap().into(), theirs.unwrap())
}

fn bytes(count: usize) -> Vec<u8> {
    (0..count).map(|at| (at % 251) as u8).collect()
}

#[tokio::test]
async fn reads_return_all_data_for_any_buffer_size() {
    let sent = bytes(700_000);
    for protocol in PROTOCOLS {
        for space in [7, 1_000, 16_384, 50_000, 300_000] {
            let (mut ours, mut theirs) = pair(protocol).await;
            let send = async {
                for (number, part) in sent.chunks(90_001).enumerate() {
                    theirs.write_all(&part[..3]).await.unwrap();
                    theirs.write_all(&part[3..]).await.unwrap();
                    if number == 2 && protocol == "TLSv1.3" {
                        theirs.get_mut().1.refresh_traffic_keys().unwrap();
                    }
                }
                theirs.shutdown().await.unwrap();
            };
            let receive = async {
                let (mut all, mut part) = (Vec::new(), vec![0; space]);
                while let read @ 1.. = ours.read(&mut part).await.unwrap() {
                    all.extend_from_slice(&part[..read]);
                }
                all
            };
            assert!(tokio::join!(send, receive).1 == sent, "{protocol}, {space} bytes at a time");
        }
    }
}

#[tokio::test]
async fn buffered_records_are_returned_in_one_read() {
    let (mut ours, mut theirs) = pair("TLSv1.3").await;
    theirs.write_all(&bytes(20_000)).await.unwrap();
    theirs.flush().await.unwrap();
    let mut space = vec![0; 100_000];
    while ours.socket.peek(&mut space).await.unwrap() < 20_044 {}
    assert_eq!(ours.read(&mut space).await.unwrap(), 20_000);
}

#[tokio::test]
async fn bad_record_and_unclean_eof_fail_after_earlier_data() {
    let bad_record = [&[23, 3, 3, 0, 40][..], &[7; 40]].concat();
    for protocol in PROTOCOLS {
        for (last, kind) in
            [(&bad_record[..], io::ErrorKind::InvalidData), (&[][..], io::ErrorKind::UnexpectedEof)]
        {
            let (mut ours, mut theirs) = pair(protocol).await;
            theirs.write_all(b"first").await.unwrap();
            theirs.flush().await.unwrap();
            theirs.get_mut().0.write_all(last).await.unwrap();
            theirs.get_mut().0.shutdown().await.unwrap();
            let mut all = Vec::new();
            let error = ours.read_to_end(&mut all).await.unwrap_err();
            assert_eq!((&all[..], error.kind()), (&b"first"[..], kind), "{protocol}");
        }
    }
}

#[tokio::test]
async fn at_most_one_chunk_is_buffered_for_a_slow_client() {
    let sent = bytes(1_000_000);
    for protocol in PROTOCOLS {
        let (mut ours, mut theirs) = pair(protocol).await;
        let mut outbox = Outbox::default();
        for part in sent.chunks(300_001) {
            outbox.push(Reply { bytes: part.to_vec(), ..Reply::default() });
        }
        let send = poll_fn(|cx| {
            let sent = ours.poll_send(cx, &mut outbox, &|| ());
            let waiting = ours.session.process_new_packets().unwrap().tls_bytes_to_write();
            assert!(waiting <= CHUNK_BYTES + TLS_OVERHEAD_BYTES, "{waiting}");
            sent
        });
        let mut all = vec![0; sent.len()];
        let (left, came) = tokio::join!(send, theirs.read_exact(&mut all));
        assert!(left.is_ok() && came.is_ok() && all == sent, "{protocol}");
    }
}

#[test]
fn chunk_starts_in_the_middle_of_a_page() {
    with_chunk(|chunk| {
        assert_eq!((chunk.as_ptr().addr() % PAGE_BYTES, chunk.len()), (CHUNK_PAGE_OFFSET, CHUNK_BYTES))
    });
}
