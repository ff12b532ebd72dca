//! The rules that apply to every route that changes the cluster.

use super::*;

struct ReadOnlyNode;

impl LocalNode for ReadOnlyNode {
    fn status(&self) -> NodeStatus {
        starting()
    }

    fn measure(&self, _: &mut dyn FnMut(MetricSample<'_>)) {}

    fn local_endpoint(&self) -> Option<LocalEndpoint> {
        None
    }

    fn console(&self) -> ConsoleSettings {
        ConsoleSettings { read_only: true, ..ConsoleSettings::default() }
    }
}

async fn post(shared: &Arc<Shared>, path: &str, body: Vec<u8>, from: Peer) -> u16 {
    send_post(shared, from_console(Request::post(path)), body, from).await
}

async fn send_post(shared: &Arc<Shared>, request: Builder, body: Vec<u8>, from: Peer) -> u16 {
    let (head, body) = request.body(Body::new(Full::new(Bytes::from(body)))).unwrap().into_parts();
    crate::route::handle(shared, &head, body, from).await.status().as_u16()
}

#[tokio::test]
async fn every_post_but_the_record_reader_and_the_planner_is_guarded_as_a_change() {
    let (_, description) = fetch_json(starting(), "/api/openapi.json").await;
    let posts = description["paths"].as_object().unwrap().iter().filter(|(_, it)| it["post"].is_object());
    let queries = ["/api/topics/{topic}/records/read", "/api/reassignments/plan"];
    let paths: Vec<String> = posts
        .filter(|(path, _)| !queries.contains(&path.as_str()))
        .map(|(path, _)| path.replace(['{', '}'], ""))
        .collect();
    assert!(paths.len() > 20, "{paths:?}");
    let read_only = shared_of(ReadOnlyNode);
    let writable = shared_of(UnsecuredNode(starting()));
    let remote = Peer { address: [10, 0, 0, 1].into(), is_encrypted: false };
    for path in &paths {
        assert_eq!(post(&read_only, path, Vec::new(), HERE).await, 403, "{path}");
        for (query, from, is_denied) in
            [("", HERE, true), ("?dry_run", HERE, false), ("?dry_run", remote, true)]
        {
            let visitor = Request::post(format!("{path}{query}"))
                .header("host", "localhost")
                .header(CONSOLE_HEADER, "1");
            assert_eq!(
                send_post(&writable, visitor, Vec::new(), from).await == 403,
                is_denied,
                "{path}{query}"
            );
        }
        assert_ne!(post(&writable, path, Vec::new(), HERE).await, 403, "{path}");
    }
}

#[tokio::test]
async fn an_oversized_body_or_a_misspelled_preview_is_rejected() {
    let shared = shared_of(UnsecuredNode(starting()));
    let delete = "/api/topics/t/delete";
    assert_eq!(post(&shared, delete, Vec::new(), HERE).await, 503, "the handler finds the node starting");
    assert_eq!(post(&shared, delete, vec![b' '; 2 << 20], HERE).await, 413);
    assert_eq!(post(&shared, &format!("{delete}?dry-run"), Vec::new(), HERE).await, 400);
}
