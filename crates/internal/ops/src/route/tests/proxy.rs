//! Tests of the requests that arrive through a reverse proxy. `console/tests/proxy.spec.ts` uses a real one.

use super::*;

#[tokio::test]
async fn the_page_names_its_files_by_relative_addresses() {
    let (_, page) = fetch(running(), "/").await;
    let addresses = ["src=\"", "href=\""].into_iter().flat_map(|attribute| page.split(attribute).skip(1));
    let addresses: Vec<&str> = addresses.filter_map(|rest| rest.split('"').next()).collect();
    assert_eq!(addresses.len(), PAGE.len() - 1);
    for address in addresses {
        assert!(!address.starts_with('/'), "{address}");
        for prefix in ["/", "//"] {
            let (status, text) = fetch(running(), &format!("{prefix}{address}")).await;
            assert!(status == 200 && text != page, "{prefix}{address}");
        }
    }
}

#[tokio::test]
async fn a_rejected_origin_gets_the_script_and_the_setting_to_change() {
    let get =
        |path| Request::get(path).header("host", "127.0.0.1:8781").header("origin", "http://kafka.example");
    assert_eq!(send_with(running(), get("/console.js")).await.0.status(), 200);
    for path in ["/api/node", "//api/node"] {
        let (response, text) = send_with(running(), get(path).header(CONSOLE_HEADER, "1")).await;
        assert_eq!(response.status(), 403);
        assert!(text.contains("add kafka.example to ottla.ops.hosts"), "{text}");
    }
}
