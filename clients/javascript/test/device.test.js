// The outbox in a real browser: IndexedDB, other tabs, the client of 0.2.0, and a browser that is killed.
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { request } from "node:http";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { answer, Cluster, loseAnswer, pass, serve, until } from "./servers.js";

const { chromium } = createRequire(import.meta.url)("playwright-core");
const LAUNCH = { executablePath: process.env.CHROMIUM, args: ["--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1", "--no-proxy-server", "--disable-quic"] };
const FILES = { "/new.js": "node_modules/raft-leaderboard-client/clients/javascript/leaderboard.js", "/old.js": "leaderboard-0.2.0.js" };

const cluster = await Cluster.start({ size: 1, isOpen: true });
const browser = await chromium.launch(LAUNCH);
after(() => browser.close().finally(() => cluster.stop()));

const scoreOf = async (player) => (await cluster.admin.friends("default", [player])).players[0]?.score;
const down = answer(503);

/** Serves both clients, and the service. `onIndex` and `onScore` treat its requests, and begin with an outage. */
async function newSite(t) {
  const site = { onIndex: down, onScore: pass, sent: [] };
  site.url = await serve(t, async (incoming, outgoing) => {
    const { method, headers, url } = incoming;
    const forward = (then) => incoming.pipe(request(cluster.balancer + url, { method, headers, agent: false }, then));
    if (url.startsWith("/readyz")) return site.onIndex(outgoing, forward);
    if (method === "POST") return site.sent.push(`${headers["idempotency-key"]} ${headers["idempotency-since"]}`), site.onScore(outgoing, forward);
    outgoing.writeHead(200, { "Content-Type": FILES[url] ? "text/javascript" : "text/html" }).end(FILES[url] && (await readFile(FILES[url])));
  });
  site.prefix = `leaderboard outbox ["${site.url}","owner"] `;
  // A score with two indexes would count twice, once the cluster has dropped its key.
  site.pairs = () => [...new Set(site.sent)];
  return site;
}

async function newContext(t) {
  const [context, errors] = [await browser.newContext(), []];
  context.on("weberror", (it) => errors.push(it.error()));
  t.after(() => context.close().then(() => assert.deepEqual(errors, [])));
  return context;
}

/** A browser whose profile is on disk. */
async function newBrowserOnDisk(t) {
  const profile = mkdtempSync(join(tmpdir(), "profile-"));
  const device = { context: await chromium.launchPersistentContext(profile, LAUNCH) };
  t.after(() => device.context.close().finally(() => rmSync(profile, { recursive: true, maxRetries: 5 })));
  device.killAndRestart = async () => {
    const session = await device.context.browser().newBrowserCDPSession();
    const { id } = (await session.send("SystemInfo.getProcessInfo")).processInfo.find((it) => it.type === "browser");
    // Playwright gives the browser a process group of its own.
    await Promise.all([once(device.context, "close"), process.kill(-id, "SIGKILL")]);
    await device.context.close();
    device.context = await chromium.launchPersistentContext(profile, LAUNCH);
  };
  return device;
}

/** A tab with an outbox. `prepare` runs in the page first. */
async function openTab(context, site, { client = "new", prepare = () => {}, argument } = {}) {
  const page = await context.newPage();
  await page.goto(site.url);
  await page.evaluate(prepare, argument);
  await page.evaluate(async (client) => {
    const { Leaderboard } = await import(`/${client}.js`);
    window.reports = [];
    const onChange = (it) => window.reports.push({ ...it, error: it.error?.code, headers: it.headers?.get("Raft-Index") });
    window.outbox = new Leaderboard(location.origin).outbox("owner", { onChange });
  }, client);
  const reports = () => page.evaluate(() => window.reports);
  const wait = (condition) => until(async () => (await page.evaluate(() => window.outbox.retry()), (await reports()).find(condition)));
  return {
    page,
    reports,
    wait,
    add: (player, score) => page.evaluate((it) => window.outbox.add("default", ...it), [player, score]),
    reaches: (state, key) => wait((it) => it.state === state && (key ?? it.key) === it.key),
    localItems: () => page.evaluate(() => ({ ...localStorage })),
  };
}

const putLocalItems = (items) => void Object.assign(localStorage, items);

/** Sends a score of its own, by which time the tab has read the device and has sent what was waiting for `player`. */
async function drain(tab, player) {
  await tab.reaches("counted", await tab.add(player, 0));
}

test("outbox_browser_killed_keeps_each_score_called_stored", async (t) => {
  const [site, device] = [await newSite(t), await newBrowserOnDisk(t)];
  const first = await openTab(device.context, site);
  for (let score = 1; score <= 20; score++) {
    const key = await first.add("ann", score);
    assert.equal((await first.reaches("waiting", key)).isStored, true);
  }
  await device.killAndRestart();
  Object.assign(site, { onIndex: pass, onScore: loseAnswer });
  await openTab(device.context, site);
  await until(() => scoreOf("ann"));
  await device.killAndRestart();
  site.onScore = pass;
  await drain(await openTab(device.context, site), "ann");
  assert.deepEqual([await scoreOf("ann"), site.pairs().length], [210, 21]);
});

test("outbox_page_left_right_after_add_keeps_score", async (t) => {
  const [site, context] = [await newSite(t), await newContext(t)];
  const page = await context.newPage();
  await page.goto(site.url);
  await page.evaluate(async () => {
    const { Leaderboard } = await import("/new.js");
    // As if the page were gone before the database has opened.
    indexedDB.open = () => ({});
    new Leaderboard(location.origin).outbox("owner").add("default", "bob", 3);
  });
  await page.goto("about:blank");
  site.onIndex = pass;
  const next = await openTab(context, site);
  await drain(next, "bob");
  assert.deepEqual([await scoreOf("bob"), site.pairs().length], [3, 2]);
  await until(async () => Object.keys(await next.localItems()).length === 0);
});

test("outbox_transaction_pending_reports_and_sends_nothing", async (t) => {
  const [site, context] = [await newSite(t), await newContext(t)];
  site.onIndex = pass;
  const tab = await openTab(context, site);
  await drain(tab, "cy");
  await tab.page.evaluate(() => new Promise((resolve) => {
    indexedDB.open("leaderboard outbox").onsuccess = ({ target }) => {
      const store = target.result.transaction("items", "readwrite").objectStore("items");
      const spin = () => window.isReleased || (store.count().onsuccess = spin);
      resolve(void spin());
    };
  }));
  const key = await tab.add("cy", 1);
  // Two round trips, as many as a score needs.
  await tab.page.evaluate(() => fetch("/readyz").then(() => fetch("/readyz")).then(() => {}));
  assert.deepEqual([(await tab.reports()).filter((it) => it.key === key), site.sent.length], [[], 1]);
  await tab.page.evaluate(() => (window.isReleased = true));
  await tab.reaches("counted", key);
});

for (const [name, prepare] of Object.entries({
  denied: () => void (indexedDB.open = () => { throw new DOMException("Denied", "SecurityError"); }),
  full: () => void (IDBObjectStore.prototype.put = function () { this.transaction.abort(); }),
  full_at_index: () => {
    const { put } = IDBObjectStore.prototype;
    IDBObjectStore.prototype.put = function (record) { return record.text.includes('"since":null') ? put.call(this, record) : this.transaction.abort(); };
  },
})) {
  test(`outbox_database_${name}_says_so_and_leaves_no_item_that_looks_unsent`, async (t) => {
    const [site, context] = [await newSite(t), await newContext(t)];
    Object.assign(site, { onIndex: pass, onScore: loseAnswer });
    const tab = await openTab(context, site, { prepare });
    await tab.add(name, 6);
    assert.equal((await tab.wait((it) => it.error)).isStored, false);
    assert.equal((await tab.reports())[0].isStored, name === "full_at_index");
    site.onScore = pass;
    const other = await openTab(context, site);
    await drain(other, name);
    await tab.reaches("counted");
    assert.deepEqual([await scoreOf(name), site.pairs().length, new Set((await other.reports()).map((it) => it.key)).size], [6, 2, 1]);
  });
}

test("outbox_score_settled_in_other_tab_gets_its_outcome", async (t) => {
  const [site, context] = [await newSite(t), await newContext(t)];
  await cluster.admin.ban("eve");
  const cutOff = await openTab(context, site, { prepare: () => void (window.fetch = () => Promise.reject(new TypeError("Offline"))) });
  const [counted, refused, dismissed] = [await cutOff.add("dan", 5), await cutOff.add("eve", 1), await cutOff.add("dan", 100)];
  await cutOff.reaches("waiting", dismissed);
  const other = await openTab(context, site);
  await other.reaches("waiting", dismissed);
  await other.page.evaluate((key) => window.outbox.dismiss(key), dismissed);
  site.onIndex = pass;
  assert.deepEqual(await cutOff.reaches("counted", counted), await other.reaches("counted", counted));
  assert.equal((await cutOff.reaches("refused", refused)).error, "player_banned");
  await cutOff.reaches("gone", dismissed);
  assert.deepEqual([await scoreOf("dan"), (await cutOff.reports()).filter((it) => it.state !== "waiting").length], [5, 3]);
});

test("outbox_old_outcomes_beyond_hundred_leave_device", async (t) => {
  const [site, context] = [await newSite(t), await newContext(t)];
  await context.clock.install();
  const tab = await openTab(context, site);
  const count = () => tab.page.evaluate(() => new Promise((resolve) => {
    indexedDB.open("leaderboard outbox").onsuccess = ({ target }) =>
      (target.result.transaction("items").objectStore("items").count().onsuccess = (it) => resolve(it.target.result));
  }));
  await tab.page.evaluate(() => Array.from({ length: 105 }, () => window.outbox.dismiss(window.outbox.add("default", "fay", 1))));
  await tab.add("fay", 1);
  await tab.wait((it) => it.error);
  assert.equal(await count(), 106);
  await until(async () => (await context.clock.fastForward(660_000), (await count()) === 101));
});

test("outbox_items_as_0_2_0_stores_them_count_once_in_order", async (t) => {
  const [site, context] = [await newSite(t), await newContext(t)];
  await context.clock.setFixedTime(1_700_000_000_000);
  const old = await openTab(context, site, { client: "old" });
  const keys = await old.page.evaluate(() => [
    window.outbox.add("default", "gus", 1, { seasonRanks: true, note: { level: 3 } }),
    window.outbox.add("default", "gus", 20),
  ]);
  Object.assign(site, { onIndex: answer(200, "", { "Raft-Index": "1" }), onScore: loseAnswer });
  await until(async () => (await old.wait(() => true), scoreOf("gus")));
  assert.deepEqual(await old.localItems(), {
    [site.prefix + keys[0]]: '{"board":"default","body":{"player":"gus","score":1,"season_ranks":true},"since":1,"madeAt":1700000000000,"note":{"level":3}}',
    [site.prefix + keys[1]]: '{"board":"default","body":{"player":"gus","score":20},"since":null,"madeAt":1700000000001}                ',
  });
  await old.page.close();

  Object.assign(site, { onIndex: pass, onScore: pass });
  const tab = await openTab(context, site);
  assert.deepEqual((await tab.reaches("counted", keys[0])).note, { level: 3 });
  assert.equal((await tab.reaches("counted", keys[1])).receipt.score, 21);
  assert.equal(site.pairs().length, 2);
  await until(async () => Object.keys(await tab.localItems()).length === 0);
});

/** A tab whose requests fail until `connect` is called. */
async function openOfflineTab(context, site, client) {
  const tab = await openTab(context, site, { client, prepare: () => {
    const { fetch } = window;
    window.fetch = (...args) => (window.isOnline ? fetch(...args) : Promise.reject(new TypeError("Offline")));
  } });
  return { ...tab, connect: () => tab.page.evaluate(() => (window.isOnline = true)) };
}

for (const first of ["old", "new"]) {
  for (const [name, onScore] of Object.entries({ settles: pass, loses_answer: loseAnswer })) {
    test(`outbox_beside_tab_of_0_2_0_${first}_tab_${name}_score_has_one_index`, async (t) => {
      const [site, context, player] = [await newSite(t), await newContext(t), `${first} ${name}`];
      Object.assign(site, { onIndex: pass, onScore });
      const tabs = { old: await openOfflineTab(context, site, "old") };
      await tabs.old.add(player, 4);
      tabs.new = await openOfflineTab(context, site, "new");
      assert.equal((await tabs.new.reaches("waiting")).isStored, true);
      await tabs[first].connect();
      await until(async () => (await tabs[first].wait(() => true), scoreOf(player)));
      if (onScore === pass) await tabs[first].reaches("counted");
      const second = tabs[first === "old" ? "new" : "old"];
      await until(async () => !Object.values(await second.localItems()).some((it) => it.includes('"since":null')));
      await tabs[first].page.close();
      site.onScore = pass;
      await second.connect();
      await second.reaches(onScore === pass ? "gone" : "counted");
      await drain(await openTab(context, site), player);
      assert.deepEqual([await scoreOf(player), site.pairs().length], [4, 2]);
    });
  }
}

// A crash takes `localStorage` back to any earlier moment. Each test kills the browser, and then sets that moment.
for (const [name, onIndex, onScore, isReached] of [
  ["before_copy", down, pass, undefined],
  ["after_copy", down, pass, (it) => it.isStored],
  ["in_attempt", pass, loseAnswer, (it) => it.error],
  ["after_receipt", pass, pass, (it) => it.state === "counted"],
]) {
  test(`outbox_browser_killed_${name}_counts_score_of_0_2_0_once`, async (t) => {
    const [site, device] = [await newSite(t), await newBrowserOnDisk(t)];
    const old = await openTab(device.context, site, { client: "old" });
    await old.add(name, 7);
    const items = await old.localItems();
    await old.page.close();
    Object.assign(site, { onIndex, onScore });
    const moving = await openTab(device.context, site, isReached ? {} : { prepare: () => void (indexedDB.open = () => ({})) });
    if (isReached) await moving.wait(isReached);
    await device.killAndRestart();
    Object.assign(site, { onIndex: pass, onScore: pass });
    for (let crashes = 0; crashes < 2; crashes++) {
      const tab = await openTab(device.context, site, { prepare: putLocalItems, argument: items });
      await drain(tab, name);
      await tab.page.close();
    }
    assert.deepEqual([await scoreOf(name), site.pairs().length], [7, 3]);
  });
}

test("outbox_item_of_0_2_0_lost_after_copy_is_sent_with_index_before_every_attempt", async (t) => {
  const [site, context] = [await newSite(t), await newContext(t)];
  const old = await openTab(context, site, { client: "old" });
  const key = await old.add("hal", 8);
  await old.page.close();
  const moving = await openTab(context, site);
  await moving.wait((it) => it.isStored);
  await moving.page.close();
  site.onIndex = pass;
  await (await openTab(context, site, { prepare: () => localStorage.clear() })).reaches("counted");
  assert.deepEqual([await scoreOf("hal"), site.pairs()], [8, [`${key} 0`]]);
});
