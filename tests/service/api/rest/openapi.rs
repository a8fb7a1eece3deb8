//! Each path in the OpenAPI document must exist on the server, with the same methods.

use std::collections::{BTreeMap, BTreeSet};

use http::StatusCode;
use service_tests::embedded::Server;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn allowed_methods_match_openapi_document() {
    let server = Server::start().await;
    let document = server.client.get("/openapi.json").await.json();
    assert_eq!(document["openapi"], "3.1.0");
    // The server treats `/v1/cluster/members/{member}` and the same path with `:promote` as one.
    let mut described = BTreeMap::<_, BTreeSet<_>>::new();
    for (path, methods) in document["paths"].as_object().unwrap() {
        let path = path.replace("{member}:promote", "{member}").replace(['{', '}'], "");
        let methods = methods.as_object().unwrap().keys().map(|method| method.to_uppercase());
        described.entry(path).or_default().extend(methods);
    }
    assert!(described.len() > 20, "{described:?}");
    for (path, methods) in described {
        let refused = server.client.send("PROPFIND", &path, &[], "").await;
        assert_eq!(refused.status, StatusCode::METHOD_NOT_ALLOWED, "{path}");
        let allowed =
            refused.header("allow").unwrap().split(',').filter(|method| *method != "HEAD");
        assert_eq!(allowed.map(str::to_owned).collect::<BTreeSet<_>>(), methods, "{path}");
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn empty_json_body_of_admin_request_is_no_parameters() {
    let server = Server::start().await;
    let json = [("content-type", "application/json")];
    let path = "/v1/cluster/leader:transfer";
    let declared = server.client.send("POST", path, &json, "").await;
    let plain = server.client.send("POST", path, &[], "").await;
    assert_eq!((declared.status, declared.json()), (plain.status, plain.json()));
    server.stop().await;
}
