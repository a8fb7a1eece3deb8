//! What `/cluster` makes of answers that real faults give only by chance. The page gets real answers,
//! which the test has edited. The selectors rely on the names that
//! `leaderboard-app/page/operators.js` promises.

use serde_json::json;
use service_tests::Result;

use super::page::Page;
use super::{Test, signed_link};

pub(super) const TESTS: &[(&str, Test)] = tests![
    Launcher cluster_page_with_late_facts_says_only_what_it_knows,
];

/// From now on, the page is answered from `script.cluster` and `script.launcher`, and each order gets
/// `script.problem`. `script.once` takes the place of one answer of the cluster.
const START_SCRIPT: &str = "(async () => {
    const send = window.fetch;
    const read = async (path) => (await send(path)).json();
    const script = window.script = { launcher: await read('lb/launcher') };
    do script.cluster = await read('lb/cluster');
    while (script.cluster.nodes.filter((it) => it.cluster?.members.length === 3).length < 3);

    script.cluster.findings = [];
    script.views = script.cluster.nodes.map((it) => it.cluster).sort((a, b) => a.node - b.node);
    script.lead = (leader, term, healthy = true) => script.views.forEach((view) => {
        Object.assign(view, { leader, term, role: view.node === leader ? 'leader' : 'follower' });
        for (const member of view.members) member.healthy = healthy || member.id === leader;
    });
    script.lead(1, 100);

    window.fetch = async (path, how) => {
        if (['POST', 'DELETE'].includes(how?.method)) return Response.json(script.problem, { status: 503 });
        if (String(path).endsWith('lb/launcher')) {
            script.beforeLauncherAnswers?.();
            script.launcherAskedAt = Date.now();
            return Response.json(script.launcher);
        }
        if (!String(path).endsWith('lb/cluster')) return send(path, how);
        const answer = script.once ?? script.cluster;
        script.once = null;
        return Response.json(answer);
    };
})()";

/// Runs statements in the page.
async fn run(page: &Page, statements: &str) -> Result<()> {
    page.evaluate(&format!("(() => {{ {statements} }})()")).await.map(drop)
}

async fn cluster_page_with_late_facts_says_only_what_it_knows(
    page: &Page,
    url: &str,
) -> Result<()> {
    page.open(&signed_link(url, "cluster")).await?;
    page.evaluate(START_SCRIPT).await?;
    page.wait_for_text("#summary", "n1 leads in term 100").await?;

    missing_majority_is_told_only_if_it_lasts(page).await?;
    unconfirmed_transfer_is_corrected(page).await?;
    cut_stands_before_its_effects(page).await?;
    findings_begin_with_what_helps(page).await?;
    unconfirmed_orders_without_proof_stay_unknown(page).await
}

async fn missing_majority_is_told_only_if_it_lasts(page: &Page) -> Result<()> {
    let elect = "const status = document.getElementById('status-text');
        script.told = new Set();
        new MutationObserver(() => script.told.add(status.textContent)).observe(status, { childList: true });
        script.lead(2, 101, false);
        script.once = structuredClone(script.cluster);
        script.lead(2, 101);";
    run(page, elect).await?;
    page.wait_for_text("#summary", "n2 leads in term 101").await?;
    assert_eq!(page.evaluate("script.told.has('No majority')").await?, false);

    run(page, "script.lead(2, 101, false)").await?;
    page.wait_for_text("#status-text", "No majority").await?;
    let end = "document.getElementById('summary').textContent.split(': ').at(-1)";
    assert_eq!(page.evaluate(end).await?, "no majority");
    run(page, "script.lead(2, 101)").await
}

async fn unconfirmed_transfer_is_corrected(page: &Page) -> Result<()> {
    let problem =
        json!({ "title": "No node took over", "detail": "n3 is slow", "outcome": "unknown" });
    run(page, &format!("script.problem = {problem}")).await?;
    page.activate("[data-node='3'] [data-order=transfer]").await?;
    page.activate("#confirm[open] #go").await?;
    page.wait_for_text("#orders [data-state=unknown] .order-words", "Not confirmed. n3 is slow.")
        .await?;

    let take_over =
        "const event = { event: 'transfer_failed', to: 3, timestamp_ms: Date.now() - 60_000 };
        script.views[1].events = [event];
        script.lead(3, 102);";
    run(page, take_over).await?;
    page.wait_for_text("#orders [data-state=committed] .order-words", "Done: n3 leads.").await?;
    page.wait_for_text_containing("#events", "n2 stops waiting for n3 to take over").await
}

/// Neither an election a minute later proves an order, nor members that may be uncommitted.
async fn unconfirmed_orders_without_proof_stay_unknown(page: &Page) -> Result<()> {
    let later = "const now = Date.now; Date.now = () => now() + 60_000;";
    let removed =
        "for (const view of script.views) view.members = view.members.filter((it) => it.id !== 3);";
    for (button, change, term) in [
        ("[data-node='2'] [data-order=transfer]", later, 103),
        ("[data-node='3'] [data-order=remove]", removed, 104),
    ] {
        page.activate(button).await?;
        page.activate("#confirm[open] #go").await?;
        page.wait_for("#orders:not(:has([data-state=pending])) > [data-state=unknown]").await?;

        run(page, &format!("{change} script.lead(2, {term});")).await?;
        page.wait_for_text_containing("#summary", &format!("n2 leads in term {term}")).await?;
        let state = "document.getElementById('orders').firstElementChild.dataset.state";
        assert_eq!(page.evaluate(state).await?, "unknown", "{button}");
    }
    Ok(())
}

/// The node steps down as early as it can: just after the last answer that does not show the cut.
async fn cut_stands_before_its_effects(page: &Page) -> Result<()> {
    let cut = "script.beforeLauncherAnswers = () => {
        if (script.launcherAskedAt === undefined) return;
        script.beforeLauncherAnswers = null;
        script.launcher.nodes[0].is_cut = true;
        script.views[0].events = [{ event: 'quorum_lost', term: 102, timestamp_ms: script.launcherAskedAt + 1 }];
    }";
    run(page, cut).await?;
    page.wait_for_text("#events > :nth-child(2) span", "n1 was cut off").await?;
    page.wait_for_text("#events > :nth-child(1) span", "n1 steps down").await
}

async fn findings_begin_with_what_helps(page: &Page) -> Result<()> {
    let findings = json!([
        { "kind": "note", "text": "the versions differ" },
        { "kind": "temporary", "text": "node 1 is down: start it" },
        { "kind": "lasting", "text": "a disk is full: that of node 2" },
        { "kind": "lasting", "text": "a disk is full: that of node 3" },
    ]);
    run(page, &format!("script.cluster.findings = {findings}")).await?;
    run(page, "Object.assign(script.launcher.nodes[0], { is_cut: false, state: 'paused' })")
        .await?;
    page.wait_for_text("#findings > :nth-child(1)", "Node 1 is paused: press “Resume”").await?;
    page.wait_for_text_containing("#findings > :nth-child(2)", "1 more like this").await?;
    page.wait_for_text_containing("#findings > :nth-child(3)", "versions differ").await?;
    page.expect_invisible("#findings details p, [data-node='1'] [data-order=transfer]").await?;

    let remove = "script.launcher.nodes[0].state = 'running';
        for (const view of script.views) view.members = view.members.filter((it) => it.id !== 1);";
    run(page, remove).await?;
    page.wait_for_text("[data-victim='1'] .victim-role", "removed").await?;
    page.wait_for_text_containing("#findings > :nth-child(1)", "1 is down: start it").await
}
