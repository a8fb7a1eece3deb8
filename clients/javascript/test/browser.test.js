import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { request } from "node:http";
import { createRequire } from "node:module";
import { after, describe, test } from "node:test";
import { answer, closedUrl, Cluster, hang, loseAnswer, pass, proxy, refuse, serve, sinces, succeed, until } from "./servers.js";

// `require` finds the tools of `clients/check` through NODE_PATH.
const { chromium } = createRequire(import.meta.url)("playwright-core");
// Unlike localhost, a page of this name on plain HTTP is not a secure context.
const HOST = "game.test";
const browser = await chromium.launch({
  executablePath: process.env.CHROMIUM,
  args: [`--host-resolver-rules=MAP ${HOST} 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1`, "--no-proxy-server", "--disable-quic"],
});
after(() => browser.close());

/** Starts a cluster, and serves the game and the installed client from another origin. */
async function setUp(t, options) {
  const site = await serve(t, async ({ method, url }, outgoing) => {
    if (method !== "GET") return outgoing.writeHead(501).end();
    const file = url === "/leaderboard.js" ? "node_modules/raft-leaderboard-client/clients/javascript" : "game";
    const text = await readFile(file + (url === "/" ? "/index.html" : url), "utf8").catch(() => "");
    outgoing.writeHead(200, { "Content-Type": url.endsWith(".js") ? "text/javascript" : "text/html" });
    outgoing.end(text.replace('"http://localhost:8080"', `"${cluster.balancer}"`).replace('=== "localhost"', `=== "${HOST}"`));
  });
  const origin = site.replace("127.0.0.1", HOST);
  const cluster = await Cluster.start({ ...options, origin });
  const page = await (await browser.newContext()).newPage();
  t.after(() => page.context().close().finally(() => cluster.stop()));
  return { cluster, page, origin, site };
}

async function checkLayout(page, name) {
  for (const width of [360, 1280]) {
    await page.setViewportSize({ width, height: 720 });
    assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth));
    if (process.env.CLIENTS_PICTURES) await page.screenshot({ path: `${process.env.CLIENTS_PICTURES}/${name}-${width}.png`, fullPage: true });
  }
}

/** Submits a point from the page, and returns the receipt or the error. */
const submit = (page, url, options) => page.evaluate(async ([url, options]) => {
  const { Leaderboard } = await import("/leaderboard.js");
  return new Leaderboard(url, options).submit("default", "alice", 1).catch(({ code, outcome }) => ({ code, outcome }));
}, [url, options]);

/** Submits a point from a client that has had an answer. */
const submitAfterRead = (page, url) => page.evaluate(async (url) => {
  const { Leaderboard } = await import("/leaderboard.js");
  const client = new Leaderboard(url);
  await client.top("default");
  return client.submit("default", "alice", 1);
}, url);

test("page_of_other_origin_with_token_counts_once", async (t) => {
  const { cluster, page, origin, site } = await setUp(t, { size: 1 });
  const token = cluster.sign("alice", "default");
  await page.goto(`${origin}/blank`);
  assert.equal(await page.evaluate(() => typeof crypto.randomUUID), "undefined");
  const lossy = await proxy(t, cluster.balancer, loseAnswer, loseAnswer, loseAnswer, pass);
  assert.equal((await submit(page, lossy.url, { token })).score, 1);
  // The browser itself repeats a request whose connection it has used before.
  const expiring = await proxy(t, cluster.balancer, pass, loseAnswer, refuse(401, "key_required", "never"));
  await submit(page, expiring.url, { token });
  assert.deepEqual(await submit(page, expiring.url, { token }), { code: "key_required", outcome: "unknown" });
  const invalid = await proxy(t, cluster.balancer, refuse(422, "invalid_name", "never"));
  assert.equal((await submit(page, invalid.url, { token })).outcome, "not_applied");

  const redirecting = await proxy(t, cluster.balancer, answer(307, "", { Location: `${lossy.url}/v1/boards/default/scores` }));
  assert.equal((await submit(page, redirecting.url, { token })).code, "unexpected_response");
  await page.goto(`${site}/blank`);
  assert.equal((await submit(page, cluster.balancer, { token, timeoutMs: 300 })).code, "no_answer");
  assert.equal((await cluster.admin.player("default", "alice")).score, 3);
});

test("page_of_other_origin_with_expired_since_renews_it", async (t) => {
  const { cluster, page, origin } = await setUp(t, { size: 1, isOpen: true });
  await page.goto(`${origin}/blank`);
  const { url, seen } = await proxy(t, cluster.balancer, succeed(1e9, { "Access-Control-Expose-Headers": "Raft-Index" }), pass);
  assert.equal((await submitAfterRead(page, url)).score, 1);
  assert.deepEqual(sinces(seen).map((it) => it === 1e9), [true, false]);
});

test("game_leader_and_balancer_killed_saves_score_and_shows_top", async (t) => {
  const { cluster, page, origin } = await setUp(t, { isOpen: true });
  const names = ["<b>bold</b>", "W".repeat(40), "zoë", "bob", "eve", "kim", "lee", "max", "ann"];
  await cluster.admin.submitMany("default", names.map((player, at) => ({ player, score: 3 + at * at })));
  await page.clock.install({ time: 0 });
  await page.clock.pauseAt(3_600_000);
  await page.goto(origin);
  await page.getByText("<b>bold</b>").waitFor();
  await page.getByLabel("Your name").fill("alice");
  await page.getByRole("button", { name: "Play" }).click();
  for (let catches = 0; catches < 2; catches++) await page.getByLabel("The dot").click();
  await checkLayout(page, "game");

  await page.getByText("Live").waitFor();
  await cluster.kill([await cluster.leader(), cluster.balancer]);
  await page.clock.resume();
  await page.getByText("Reconnecting…").waitFor();
  await page.clock.fastForward(10_000);
  await page.getByText("The server has not confirmed it yet.").waitFor();
  await cluster.restart([cluster.balancer]);
  await page.getByText("You caught 2. Total: 2, rank 10 of 10.").waitFor();
  await page.locator("#top").getByRole("cell", { name: "alice" }).waitFor();
  const { rows } = await cluster.admin.top("default", { n: 10 });
  assert.deepEqual(await page.locator("#top td").allTextContents(), rows.flatMap((row) => [`${row.rank}`, row.player, `${row.score}`]));
});

test("game_in_trial_under_new_name_keeps_round_of_earlier_name", async (t) => {
  const { cluster, page, origin } = await setUp(t, { size: 1, isOpen: true });
  await cluster.kill([cluster.balancer]);
  await page.clock.install();
  await page.goto(origin);
  for (const name of ["Tina", "Tom"]) {
    await page.getByLabel("Your name").fill(name);
    await page.getByRole("button", { name: "Play" }).click();
    await page.getByLabel("The dot").dispatchEvent("click");
    await page.clock.fastForward(10_000);
    await page.getByText("You caught 1. The server has not confirmed it yet.").waitFor();
  }
  await page.reload();
  await page.getByText("Tina caught 1 earlier.").waitFor();
  await cluster.restart([cluster.balancer]);
  await page.getByText("Tina caught 1 earlier. Total: 1,").waitFor({ timeout: 60_000 });
  await page.getByText("You caught 1. Total: 1,").waitFor();
});

test("game_with_login_shows_week_and_ranks_around_player", async (t) => {
  const cluster = await Cluster.start({ size: 1 });
  const page = await browser.newPage();
  const server = spawn("python3", ["game/server.py", cluster.secrets, "--port=0", `--service=${cluster.balancer}`]);
  t.after(() => (server.kill(), page.close().finally(() => cluster.stop())));
  const [firstLine] = await once(server.stdout, "data", { signal: AbortSignal.timeout(60_000) });
  await cluster.createBoard("dots");
  await cluster.admin.submit("dots", "veteran", 999);
  await cluster.admin.updateBoard("dots", { windows: ["week"] });
  const names = ["Bob", "Eve", "Kim", "Lee", "W".repeat(20), "Zoë", "Max", "Ann", "Ravi", "Mika", "Kenji", "Olu"];
  await cluster.admin.submitMany("dots", names.map((player, at) => ({ player, score: at * at })));
  await page.clock.install({ time: 0 });
  await page.clock.pauseAt(3_600_000);
  await page.goto(`http://${HOST}:${/\d+/.exec(firstLine)}`);
  await page.getByLabel("Your name").fill("Alice");
  await page.getByRole("button", { name: "Play" }).click();
  for (let catches = 0; catches < 2; catches++) await page.getByLabel("The dot").click();
  await page.clock.fastForward(10_000);
  await page.clock.resume();
  await page.getByText("You caught 2. This week: 2, rank 11 of 13.").waitFor();
  await page.reload();
  await page.locator("#around .me").waitFor();
  assert.deepEqual(await page.locator("#around td:nth-child(2)").allTextContents(), ["Lee", "Kim", "Alice", "Eve", "Bob"]);
  assert.equal(await page.locator("#top td").nth(1).textContent(), "Olu");
  await checkLayout(page, "login");
  assert.equal(await page.evaluate(async () => (await fetch("server.py")).status), 404);
});

test("error_names_cors_only_if_service_answers_and_before_deadline", { timeout: 120_000 }, async (t) => {
  const { cluster, page, site } = await setUp(t, { size: 1, isOpen: true });
  await page.goto(`${site}/blank`);
  const message = (url, timeoutMs) => page.evaluate(async ([url, timeoutMs]) => {
    const { Leaderboard } = await import("/leaderboard.js");
    return new Leaderboard(url, { timeoutMs }).top("default").catch((error) => error.message);
  }, [url, timeoutMs]);
  assert.ok((await message(cluster.balancer, 3_600_000)).includes(`--cors-origin ${site}`));
  for (const url of [closedUrl(), await serve(t, hang)]) assert.match(await message(url, 300), /did not answer(?!.*cors)/i);
});

test("write_in_outage_that_looks_like_cors_warns_once_and_counts_once", { timeout: 120_000 }, async (t) => {
  const { cluster, page, origin } = await setUp(t, { size: 1, isOpen: true });
  await page.goto(`${origin}/blank`);
  let [isDown, attempts] = [true, 0];
  const url = await serve(t, (incoming, outgoing) => {
    if (incoming.url.endsWith("/scores")) attempts++;
    if (isDown) return outgoing.writeHead(502).end("<html>");
    pass(outgoing, (then) => incoming.pipe(request(cluster.balancer + incoming.url, { method: incoming.method, headers: incoming.headers }, then)));
  });
  const warnings = [];
  page.on("console", (it) => it.text().includes(`--cors-origin ${origin}`) && warnings.push(it));
  await page.clock.install();
  const receipt = submit(page, url, { timeoutMs: 3_600_000, attemptMs: 60_000 });
  await until(() => warnings.length > 0);
  // Beyond the time after which a read gives up.
  await page.clock.fastForward(10_000);
  const goal = attempts + 2;
  await until(() => attempts >= goal);
  isDown = false;
  assert.equal((await receipt).score, 1);
  assert.equal(warnings.length, 1);
});

/** Follows lists of different lengths in a new tab, which keeps the latest in `lists`. */
async function openTab(context, origin, settings) {
  const tab = await context.newPage();
  await tab.goto(`${origin}/blank`);
  await tab.evaluate(async ({ url, token, count, isHidden }) => {
    if (isSecureContext) throw new Error("The test needs plain HTTP.");
    // Playwright keeps all tabs visible.
    if (isHidden) Object.defineProperty(document, "visibilityState", { value: "hidden" });
    const { Leaderboard } = await import("/leaderboard.js");
    Object.assign(window, { client: new Leaderboard(url, { token }), lists: Array(count).fill(null) });
    window.lists.forEach(async (_, at) => {
      for await (window.lists[at] of window.client.follow("cup", { n: at + 1, season: "spring" }));
    });
  }, settings);
  return tab;
}

// At the same time, because they mostly wait for polls.
describe("lists_beyond_the_connections", { concurrency: true }, () => {
  for (const [name, tabCount, count] of [["ten_tabs", 10, 1], ["ten_lists", 1, 10]]) {
    test(`${name}_leader_killed_scores_count_once_and_lists_stay_current`, async (t) => {
      const { cluster, page, origin } = await setUp(t);
      await cluster.createBoard("cup", { operator: "sum", season: "spring" });
      const settings = { url: cluster.balancer, token: cluster.sign("alice", "cup"), count };
      const [tabs, reads, startedAt] = [[], [], performance.now()];
      page.context().on("request", (it) => /\/(top|stream)\?/.test(it.url()) && reads.push(it));
      for (let at = 0; at < tabCount; at++) tabs.push(await openTab(page.context(), origin, { ...settings, isHidden: at % 3 === 2 }));
      const allShow = async (score, ended) => {
        for (const tab of tabs) {
          await until(async () => (await tab.evaluate(() => window.lists)).every((it) => it?.live && it.rows[0]?.score === score && it.ended === ended));
        }
      };
      const submitIn = (tab) => tab.evaluate(() => window.client.submit("cup", "alice", 1));
      await allShow(undefined, false);
      await Promise.all([cluster.kill([await cluster.leader()]), submitIn(tabs.at(-1))]);
      for (const tab of [tabs[0], tabs[2 % tabCount]]) await submitIn(tab);
      await allShow(3, false);
      if (tabCount > 1) await tabs.shift().close();
      await cluster.admin.endSeason("cup", "spring");
      await allShow(3, true);
      // Half the rate of a token, after a start in which the tabs do not yet know each other.
      assert.ok(reads.length <= 20 + (5 * (performance.now() - startedAt)) / 1000, `${reads.length} reads`);
    });
  }
});
