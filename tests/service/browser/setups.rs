//! The pages in ordinary web set-ups: behind a proxy, under a rate limit, and on other sites.

use std::fs::File;
use std::net::SocketAddr;

use serde_json::{Value, json};
use service_tests::Result;
use service_tests::client::Client;
use service_tests::cluster::{Cluster, free_address_array};
use service_tests::polling::Polling;
use service_tests::program::{ChildProcess, leaderboard_command};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::page::Page;
use super::studio::Studio;
use super::support::{hide, sign_in};
use super::{Test, new_vote, nginx};

pub(super) const TESTS: &[(&str, Test)] = tests![
    Studio nginx_of_manual_lets_staff_moderate_and_limits_visitors,
    Studio nginx_of_manual_without_host_header_lets_staff_moderate,
    Studio public_ranking_behind_password_stays_live,
    Studio own_page_submits_with_usual_headers_but_cannot_forge_host,
    Studio framed_private_ranking_neither_uses_nor_asks_for_key,
    Cluster framed_ranking_of_open_cluster_only_reads,
];

async fn nginx_of_manual_lets_staff_moderate_and_limits_visitors(
    page: &Page,
    studio: &Studio,
) -> Result<()> {
    let [balancer, proxy] = free_address_array();
    // The browser has the address 127.0.0.1, so the proxy needs another to be trusted alone.
    let proxy_ip = proxy.ip().to_string();
    let access = ["--api-keys", &studio.keys_file, "--public-rankings"];
    let options = [&access[..], &["--rate-limit=30/m", "--trusted-proxies", &proxy_ip]].concat();
    let _balancer = start_balancer(page, balancer, studio.node_address(), &options).await?;
    let directives = format!("proxy_bind {proxy_ip}; {}", nginx::block_of_manual(balancer)?);
    let _nginx = nginx::start(page.keep(), proxy, &directives).await?;

    page.open(&format!("http://{proxy}/support#player=u1")).await?;
    sign_in(page, &studio.moderator).await?;
    hide(page, "[data-action=hide]", "Cut the chicane").await?;
    page.evaluate("sessionStorage.clear()").await?;

    let flood = "Promise.all(Array.from({ length: 60 }, () => fetch('top_n_scores')))\
                 .then((all) => all.some((it) => it.status === 429))";
    if proxy_ip != "127.0.0.1" {
        assert_eq!(page.evaluate(flood).await?, true, "visitors have a rate limit");
    }
    // The visitor has no request left, but the page loads, and waits for the rate limit.
    page.open(&format!("http://{proxy}/?board=monza")).await?;
    page.wait_for("#rows > [data-player=u2][data-rank='1']").await?;
    page.wait_for("#status[data-state=live]").await
}

/// Over HTTP/3, nginx knows the host, but has no header `Host`. Few builds of nginx have HTTP/3, so
/// the test puts the host into the request line of HTTP/1.0.
async fn nginx_of_manual_without_host_header_lets_staff_moderate(
    page: &Page,
    studio: &Studio,
) -> Result<()> {
    let [proxy] = free_address_array();
    let block = nginx::block_of_manual(studio.launcher.address())?;
    let _nginx = nginx::start(page.keep(), proxy, &block).await?;

    let (site, key) = (format!("http://{proxy}"), &studio.moderator);
    let request = format!(
        "PUT {site}/v1/bans/u1 HTTP/1.0\r\nOrigin: {site}\r\nAuthorization: Bearer {key}\r\n\r\n"
    );
    let (mut connection, mut answer) = (TcpStream::connect(proxy).await?, String::new());
    connection.write_all(request.as_bytes()).await?;
    connection.read_to_string(&mut answer).await?;
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    Ok(())
}

async fn public_ranking_behind_password_stays_live(page: &Page, studio: &Studio) -> Result<()> {
    let [proxy] = free_address_array();
    std::fs::write(page.keep().join("passwords"), "guest:{PLAIN}secret\n")?;
    let block = nginx::block_of_manual(studio.launcher.address())?;
    let directives = format!("auth_basic scores; auth_basic_user_file passwords; {block}");
    let _nginx = nginx::start(page.keep(), proxy, &directives).await?;

    page.open(&format!("http://guest:secret@{proxy}/?board=monza")).await?;
    page.wait_for("body[data-may=''] #rows > [data-player=u1]").await?;
    studio.lap("monza", "u6", 30_000).await?;
    page.wait_for("#rows > [data-player=u6][data-rank='1']").await?;
    page.find_player("Amara").await?;
    page.wait_for("#found[data-player=u2]").await?;
    // A stream is logged when it ends.
    let log = std::fs::read_to_string(page.keep().join("access.log"))?;
    assert!(!log.contains("/stream"), "{log}");
    page.expect_invisible("#key-form").await
}

async fn own_page_submits_with_usual_headers_but_cannot_forge_host(
    page: &Page,
    studio: &Studio,
) -> Result<()> {
    let site = Site::start(page, studio.node_address(), &[]).await?;
    page.open(&site.url).await?;
    let vote = async |mut headers: Value| {
        headers["Authorization"] = format!("Bearer {}", studio.game).into();
        let (url, init) = (&site.service_url, json!({ "method": "POST", "headers": headers }));
        let call = format!("fetch('{url}/add_vote?player=ann', {init})");
        page.evaluate(&format!("{call}.then((it) => it.status, () => 'blocked')")).await
    };
    let usual = json!({
        "Cache-Control": "no-cache", "Pragma": "no-cache", "X-Requested-With": "XMLHttpRequest",
        "traceparent": "00", "tracestate": "a=b",
    });
    assert_eq!(vote(usual).await?, 200);
    let own = json!({ "Raft-Cluster": "0", "Import-Id": "0", "Import-Offset": "0" });
    assert_ne!(vote(own).await?, "blocked");
    assert_eq!(vote(json!({ "X-Forwarded-Host": "game.example" })).await?, "blocked");
    let complaint =
        page.check_console_errors().await.err().ok_or("the browser has no complaint")?;
    assert!(complaint.to_string().contains("x-forwarded-host is not allowed"), "{complaint}");
    Ok(())
}

async fn framed_private_ranking_neither_uses_nor_asks_for_key(
    page: &Page,
    studio: &Studio,
) -> Result<()> {
    let site = Site::start(page, studio.node_address(), &["--api-keys", &studio.keys_file]).await?;
    page.open(&site.service_url).await?;
    sign_in(page, &studio.admin).await?;
    page.wait_for("#rows > [data-player=u1]").await?;
    // The only node cannot be removed.
    page.open(&format!("{}/cluster", site.service_url)).await?;
    page.wait_for("[data-node='1'][data-state=leader] .actions:empty").await?;

    page.open(&site.url).await?;
    page.enter_frame().await?;
    assert_eq!(page.evaluate("sessionStorage.getItem('api-key')").await?, studio.admin);
    page.wait_for_text("#banner-text", "This ranking is not public.").await?;
    page.expect_invisible("#key-form, #sign").await
}

async fn framed_ranking_of_open_cluster_only_reads(
    page: &Page,
    cluster: &mut Cluster,
) -> Result<()> {
    let site = Site::start(page, cluster.address_of(1), &[]).await?;
    page.open(&site.service_url).await?;
    page.wait_for("body[data-may~=submit]").await?;
    page.add_score("alice", "10").await?;
    page.wait_for("#receipt[data-state=committed]").await?;
    // An outbox that is closed at once leaves its score on the device.
    let leave_score = "import('./leaderboard.js').then(({ Leaderboard }) => { \
                         const closing = new AbortController(); \
                         new Leaderboard(location.origin).outbox('', { signal: closing.signal }).add('default', 'eve', 1); \
                         closing.abort(); \
                       })";
    page.open(&format!("{}/docs", site.service_url)).await?;
    page.evaluate(leave_score).await?;

    page.open(&site.url).await?;
    page.enter_frame().await?;
    page.wait_for("#rows > [data-player=alice]").await?;
    Client::new().add_score(cluster.balancer_address(), &new_vote("bob", 7)).await?;
    page.wait_for("#rows > [data-player=bob]").await?;
    page.expect_players(&["alice", "bob"]).await?;
    page.screenshot("framed").await?;
    page.expect_invisible("[data-needs], #sign, [href=cluster], [href^=support], [href=docs]")
        .await?;

    // A frame, like a visitor without a key, cannot ask whether there is a leader.
    cluster.wait_for_equal_digests(&[1, 2, 3]).await?;
    for id in [2, 3] {
        cluster.kill(id).await?;
    }
    page.open(&site.url).await?;
    page.enter_frame().await?;
    page.wait_for("#rows > [data-player=bob]").await
}

/// A game's site with the ranking in a frame, and a balancer that alone has `--cors-origin`.
/// They differ only in their ports, so the frame shares its storage with the service's own page.
struct Site {
    url: String,
    service_url: String,
    _balancer: ChildProcess,
    _nginx: tokio::process::Child,
}

impl Site {
    async fn start(page: &Page, node: SocketAddr, options: &[&str]) -> Result<Self> {
        let [site, balancer] = free_address_array();
        let (url, service_url) = (format!("http://{site}"), format!("http://{balancer}"));
        let options = [options, &["--cors-origin", &url]].concat();
        let html = format!(r#"<iframe src="{service_url}" width="480" height="520"></iframe>"#);
        let directives = format!("default_type text/html; return 200 '<!doctype html>{html}';");
        Ok(Self {
            _balancer: start_balancer(page, balancer, node, &options).await?,
            _nginx: nginx::start(page.keep(), site, &directives).await?,
            url,
            service_url,
        })
    }
}

async fn start_balancer(
    page: &Page,
    listen: SocketAddr,
    node: SocketAddr,
    options: &[&str],
) -> Result<ChildProcess> {
    let mut command = leaderboard_command(&[
        "balancer",
        &format!("--listen={listen}"),
        &format!("--nodes={node}"),
    ]);
    command.args(options).stderr(File::create(page.keep().join("front.log"))?);
    let balancer = ChildProcess::start_without_log(command);
    let polling = Polling::start();
    while let Err(error) = Client::new().get(listen, "/readyz").await {
        polling.sleep_or_fail(format!("the balancer is not ready: {error}")).await?;
    }
    Ok(balancer)
}
