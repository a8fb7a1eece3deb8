// The outbox in a real browser of the engine in ENGINE: IndexedDB, other tabs, earlier releases, and pages that are left or killed.
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { request } from "node:http";
import { text } from "node:stream/consumers";
import { after, before, test } from "node:test";
import { Browser } from "./engines.js";
import { answer, Cluster, loseAnswer, pass, serve, until } from "./servers.js";

const FILES = {
  "/new.js": "node_modules/raft-leaderboard-client/clients/javascript/leaderboard.js",
  "/0.2.0.js": "leaderboard-0.2.0.js",
  "/0.3.0.js": "leaderboard-0.3.0.js",
};
// Firefox gives the driver's scripts globals of their own, so the page must import the client.
const HEAD = `<!doctype html><link rel="icon" href="data:,"><script>
  onerror = onunhandledrejection = (error) => void navigator.sendBeacon("/error", error.reason ?? error);
  importClient = (name) => import("/" + name + ".js");
</script>`;

const cluster = await Cluster.start({ size: 1, isOpen: true });
const browser = new Browser(process.env.ENGINE);
after(() => browser.stop().finally(() => cluster.stop()));
before(() => browser.start());
const kills = { skip: !browser.hasProfile && "under WebDriver, this engine keeps nothing on disk" };

const scoreOf = async (player) => (await cluster.admin.friends("default", [player])).players[0]?.score;
const down = answer(503);

/**
 * Serves the clients and the service at an origin of its own, and so with an empty storage.
 * `onIndex` and `onScore` treat its requests, and begin with an outage. Each page runs `script`.
 */
async function newSite(t) {
  const site = { onIndex: down, onScore: pass, sent: [], script: "" };
  const errors = [];
  t.after(() => browser.closeTabs().then(() => assert.deepEqual(errors, [])));

  site.url = await serve(t, async (incoming, outgoing) => {
    const { method, headers, url } = incoming;
    const forward = (then) => incoming.pipe(request(cluster.balancer + url, { method, headers, agent: false }, then));
    if (url.startsWith("/readyz")) return site.onIndex(outgoing, forward);
    if (url === "/error") return errors.push(await text(incoming)), outgoing.end();
    if (method === "POST") return site.sent.push(`${headers["idempotency-key"]} ${headers["idempotency-since"]}`), site.onScore(outgoing, forward);
    if (FILES[url]) return outgoing.writeHead(200, { "Content-Type": "text/javascript" }).end(await readFile(FILES[url]));
    outgoing.writeHead(200, { "Content-Type": "text/html" }).end(`${HEAD}<script type="module">${site.script}</script>`);
  });
  site.prefix = `leaderboard outbox ["${site.url}","owner"] `;
  // A score with two indexes would count twice, once the cluster has dropped its key.
  site.pairs = () => [...new Set(site.sent)];
  return site;
}

/** A tab with an outbox. `prepare` runs in the page first. */
async function openTab(site, { client = "new", prepare = () => {}, argument } = {}) {
  const page = await browser.openTab(site.url);
  await page.evaluate(prepare, argument);
  await page.evaluate(async (client) => {
    const { Leaderboard } = await window.importClient(client);
    window.reports = [];
    const onChange = (it) => window.reports.push({ ...it, error: it.error?.code, headers: it.headers?.get("Raft-Index") });
    window.outbox = new Leaderboard(location.origin).outbox("owner", { onChange });
  }, client);
  const reports = () => page.evaluate(() => window.reports);
  const wait = (condition) => until(async () => (await page.evaluate(() => (window.outbox.retry(), window.reports))).find(condition));
  return {
    page,
    reports,
    wait,
    add: (player, score) => page.evaluate((it) => window.outbox.add("default", ...it), [player, score]),
    reaches: (state, key) => wait((it) => it.state === state && (key ?? it.key) === it.key),
    stores: (key) => wait((it) => it.isStored && (key ?? it.key) === it.key),
    localItems: () => page.evaluate(() => ({ ...localStorage })),
    records: () => page.evaluate(readRecords),
  };
}

/** The texts in the database, by their names. */
const readRecords = () => new Promise((resolve) => {
  indexedDB.open("leaderboard outbox").onsuccess = ({ target }) => {
    target.result.transaction("items").objectStore("items").getAll().onsuccess = ({ target: { result } }) =>
      resolve(Object.fromEntries(result.map(({ name, text }) => [name, text])));
  };
});

/** Keeps a transaction open until the page sets `isReleased`, as a tab does that stands still. */
const blockDatabase = () => new Promise((resolve) => {
  indexedDB.open("leaderboard outbox").onsuccess = ({ target }) => {
    const store = target.result.transaction("items", "readwrite").objectStore("items");
    const spin = () => {
      if (!window.isReleased) store.count().onsuccess = () => (resolve(), spin());
    };
    spin();
  };
});

const stopClock = () => void (window.Date.now = () => 1_700_000_000_000);
const putLocalItems = (items) => void Object.assign(localStorage, items);

/** Sends a score of its own, by which time the tab has read the device and has sent what was waiting for `player`. */
async function drain(tab, player) {
  await tab.reaches("counted", await tab.add(player, 0));
}

test("outbox_browser_killed_keeps_each_score_called_stored", kills, async (t) => {
  const site = await newSite(t);
  const first = await openTab(site);
  for (let score = 1; score <= 20; score++) await first.stores(await first.add("ann", score));
  await browser.killAndRestart();
  Object.assign(site, { onIndex: pass, onScore: loseAnswer });
  await openTab(site);
  await until(() => scoreOf("ann"));
  await browser.killAndRestart();
  site.onScore = pass;
  await drain(await openTab(site), "ann");
  assert.deepEqual([await scoreOf("ann"), site.pairs().length], [210, 21]);
});

/** Each adds a score while the database has not opened, and ends its page. */
for (const [name, addAndEnd] of Object.entries({
  left_right_after_add: async (tab, player) => {
    await tab.add(player, 3);
    await tab.page.goto("about:blank");
  },
  closed_right_after_add: async (tab, player) => {
    await tab.add(player, 3);
    await tab.page.close();
  },
  adds_in_its_pagehide_listener: async (tab, player) => {
    await tab.page.evaluate((player) => window.addEventListener("pagehide", () => window.outbox.add("default", player, 3)), player);
    await tab.page.goto("about:blank");
  },
})) {
  test(`outbox_page_${name}_keeps_score`, async (t) => {
    const site = await newSite(t);
    await addAndEnd(await openTab(site, { prepare: () => void (indexedDB.open = () => ({})) }), name);
    site.onIndex = pass;
    const next = await openTab(site);
    await next.reaches("counted");
    await drain(next, name);
    assert.deepEqual([await scoreOf(name), site.pairs().length], [3, 2]);
    await until(async () => Object.keys(await next.localItems()).length === 0);
  });
}

// The pages change by themselves, as a game's do, and so enter the back-forward cache. The first also creates the database.
for (const [name, level] of Object.entries({
  right_after_add: "open().add('default', player, score); leave();",
  after_add_to_open_database: "const outbox = open(); setTimeout(() => (outbox.add('default', player, score), leave()), 200);",
  when_score_is_stored: "const key = open((entry) => entry.key === key && entry.isStored && leave()).add('default', player, score);",
  when_score_has_counted: "const key = open((entry) => entry.key === key && entry.receipt && leave()).add('default', player, score);",
})) {
  test(`outbox_six_pages_left_${name}_count_six_scores`, async (t) => {
    const site = await newSite(t);
    site.onIndex = name === "when_score_is_stored" ? down : pass;
    site.script = `import { Leaderboard } from "/new.js";
      const level = Number(location.search.slice(1)), player = "${name}", score = 2 ** level;
      const open = (onChange) => new Leaderboard(location.origin).outbox("owner", { onChange });
      // Only once, though a score is reported repeatedly: Chromium may load the next page twice, which would add two scores.
      let hasLeft = false;
      const leave = () => hasLeft || ((hasLeft = true), (location.href = "/?" + (level + 1)));
      if (level < 6) { ${level} } else { open(); fetch("/readyz?end"); }`;
    const { onIndex } = site;
    site.onIndex = (outgoing, forward) => (outgoing.req.url.endsWith("?end") ? (site.onIndex = pass) : onIndex)(outgoing, forward);

    await (await browser.openTab()).navigate(site.url);
    await until(async () => (await scoreOf(name)) === 63);
    assert.equal(site.pairs().length, 6);
  });
}

test("outbox_page_returns_by_back_button_counts_its_scores_once", async (t) => {
  const site = await newSite(t);
  site.onIndex = pass;
  site.script = `import { Leaderboard } from "/new.js";
    const outbox = new Leaderboard(location.origin).outbox("owner");
    // After the load, because an earlier change of page would replace this one in the history.
    addEventListener("pageshow", () => setTimeout(() => {
      if (location.search) return history.back();
      const isFirst = !sessionStorage.hasLeft;
      sessionStorage.hasLeft = true;
      outbox.add("default", "bea", isFirst ? 1 : 10);
      if (isFirst) location.href = "/?next";
    }, 200));`;

  await (await browser.openTab()).navigate(site.url);
  await until(async () => (await scoreOf("bea")) === 11);
  assert.equal(site.pairs().length, 2);
});

test("outbox_database_blocked_by_other_tab_reports_and_sends_score_and_stores_it_later", async (t) => {
  const site = await newSite(t);
  site.onIndex = pass;
  const tab = await openTab(site);
  await drain(tab, "cy");
  const blocker = await browser.openTab(site.url);
  await blocker.evaluate(blockDatabase);

  site.onScore = loseAnswer;
  const key = await tab.add("cy", 1);
  const isOfScore = (it) => it.key === key;
  assert.equal((await tab.reports()).find(isOfScore).state, "waiting");
  await until(async () => (await scoreOf("cy")) === 1);
  assert.ok((await tab.reports()).filter(isOfScore).every((it) => !it.isStored));

  await blocker.evaluate(() => (window.isReleased = true));
  await tab.stores(key);
  await tab.page.close();
  site.onScore = pass;
  await (await openTab(site)).reaches("counted", key);
  assert.deepEqual([await scoreOf("cy"), site.pairs().length], [1, 2]);
});

test("outbox_database_blocked_with_unsent_score_sends_it_only_afterwards", async (t) => {
  const site = await newSite(t);
  const tab = await openTab(site);
  await tab.stores(await tab.add("di", 1));
  const blocker = await browser.openTab(site.url);
  await blocker.evaluate(blockDatabase);

  site.onIndex = pass;
  await tab.wait((it) => it.error === "no_answer" && it.isStored);
  assert.deepEqual(site.sent, []);
  await blocker.evaluate(() => (window.isReleased = true));
  await tab.reaches("counted");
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
    const site = await newSite(t);
    site.onScore = loseAnswer;
    const tab = await openTab(site, { prepare });
    const key = await tab.add(name, 6);
    if (name === "full_at_index") await tab.stores(key);
    site.onIndex = pass;
    assert.equal((await tab.wait((it) => it.error === "no_answer" && !it.isStored && site.sent.length > 0)).key, key);
    assert.equal((await tab.reports()).at(-1).isStored, false);
    assert.equal((await tab.reports()).some((it) => it.isStored), name === "full_at_index");
    site.onScore = pass;
    const other = await openTab(site);
    await drain(other, name);
    await tab.reaches("counted");
    assert.deepEqual([await scoreOf(name), site.pairs().length, new Set((await other.reports()).map((it) => it.key)).size], [6, 2, 1]);
  });
}

test("outbox_score_settled_in_other_tab_gets_its_outcome", async (t) => {
  const site = await newSite(t);
  await cluster.admin.ban("eve");
  const cutOff = await openTab(site, { prepare: () => void (window.fetch = () => Promise.reject(new TypeError("Offline"))) });
  const [counted, refused, dismissed] = [await cutOff.add("dan", 5), await cutOff.add("eve", 1), await cutOff.add("dan", 100)];
  for (const key of [counted, refused, dismissed]) await cutOff.stores(key);
  const other = await openTab(site);
  await other.reaches("waiting", dismissed);
  await other.page.evaluate((key) => window.outbox.dismiss(key), dismissed);
  site.onIndex = pass;
  assert.deepEqual(await cutOff.reaches("counted", counted), await other.reaches("counted", counted));
  assert.equal((await cutOff.reaches("refused", refused)).error, "player_banned");
  await cutOff.reaches("gone", dismissed);
  assert.deepEqual([await scoreOf("dan"), (await cutOff.reports()).filter((it) => it.state !== "waiting").length], [5, 3]);
});

test("outbox_old_outcomes_beyond_hundred_leave_device", async (t) => {
  const site = await newSite(t);
  const tab = await openTab(site);
  const count = async () => Object.keys(await tab.records()).length;
  await tab.page.evaluate(() => Array.from({ length: 105 }, (_, at) => window.outbox.dismiss(`${at}`.padStart(32, "0"))));
  await tab.stores(await tab.add("fay", 1));
  await tab.wait((it) => it.error);
  await until(async () => (await count()) === 106 && Object.keys(await tab.localItems()).length === 0);

  await tab.page.evaluate(() => {
    const { now } = window.Date;
    window.Date.now = () => now() + 660_000;
  });
  await until(async () => (await tab.wait(() => true), (await count()) === 101));
});

test("outbox_items_as_0_2_0_stores_them_count_once_in_order", async (t) => {
  const site = await newSite(t);
  const old = await openTab(site, { client: "0.2.0", prepare: stopClock });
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
  const tab = await openTab(site);
  assert.deepEqual((await tab.reaches("counted", keys[0])).note, { level: 3 });
  assert.equal((await tab.reaches("counted", keys[1])).receipt.score, 21);
  assert.equal(site.pairs().length, 2);
  await until(async () => Object.keys(await tab.localItems()).length === 0);
});

test("outbox_items_as_0_3_0_stores_them_count_once_in_order", async (t) => {
  const site = await newSite(t);
  const old = await openTab(site, { client: "0.3.0", prepare: stopClock });
  const dismissed = await old.add("ida", 1000);
  await old.stores(dismissed);
  await old.page.evaluate((key) => window.outbox.dismiss(key), dismissed);
  const keys = await old.page.evaluate(() => [
    window.outbox.add("default", "ida", 1, { seasonRanks: true, note: { level: 3 } }),
    window.outbox.add("default", "ida", 20),
  ]);
  await old.stores(keys[1]);
  Object.assign(site, { onIndex: answer(200, "", { "Raft-Index": "1" }), onScore: loseAnswer });
  await until(async () => (await old.wait(() => true), scoreOf("ida")));
  assert.deepEqual(await old.records(), {
    [site.prefix + dismissed]: '{"state":"gone","settledAt":1700000000000}',
    [site.prefix + keys[0]]: '{"board":"default","body":{"player":"ida","score":1,"season_ranks":true},"since":1,"madeAt":1700000000000,"note":{"level":3}}',
    [site.prefix + keys[1]]: '{"board":"default","body":{"player":"ida","score":20},"since":null,"madeAt":1700000000001}',
  });
  await old.page.close();

  // As if this page were gone before the database has opened.
  const left = await openTab(site, { client: "0.3.0", prepare: () => {
    indexedDB.open = () => ({});
    window.Date.now = () => 1_700_000_000_002;
  } });
  const staged = await left.add("ida", 300);
  assert.deepEqual(await left.localItems(), {
    [`${site.prefix}staged ${staged}`]: '{"board":"default","body":{"player":"ida","score":300},"since":null,"madeAt":1700000000002}',
  });
  await left.page.close();

  Object.assign(site, { onIndex: pass, onScore: pass });
  const tab = await openTab(site);
  assert.deepEqual((await tab.reaches("counted", keys[0])).note, { level: 3 });
  assert.equal((await tab.reaches("counted", keys[1])).receipt.score, 21);
  assert.equal((await tab.reaches("counted", staged)).receipt.score, 321);
  assert.equal(site.pairs().length, 3);
  await until(async () => Object.keys(await tab.localItems()).length === 0);
});

/** A tab whose requests fail until `connect` is called. */
async function openOfflineTab(site, client) {
  const tab = await openTab(site, { client, prepare: () => {
    const fetch = window.fetch.bind(window);
    window.fetch = (...args) => (window.isOnline ? fetch(...args) : Promise.reject(new TypeError("Offline")));
  } });
  return { ...tab, connect: () => tab.page.evaluate(() => (window.isOnline = true)) };
}

for (const [first, second] of [["0.3.0", "new"], ["new", "0.3.0"]]) {
  for (const [name, onScore] of Object.entries({ settles: pass, loses_answer: loseAnswer })) {
    test(`outbox_beside_tab_of_0_3_0_${first === "new" ? "new" : "old"}_tab_${name}_scores_have_one_index`, async (t) => {
      const site = await newSite(t);
      const tabs = { [first]: await openOfflineTab(site, first), [second]: await openOfflineTab(site, second) };
      // Each tab adds a score of another player, so that neither waits for the other.
      const players = [`${first} ${name} 1`, `${first} ${name} 2`];
      const keys = [await tabs[first].add(players[0], 4), await tabs[second].add(players[1], 5)];
      for (const tab of Object.values(tabs)) for (const key of keys) await tab.stores(key);

      Object.assign(site, { onIndex: pass, onScore });
      await tabs[first].connect();
      for (const player of players) await until(async () => (await tabs[first].wait(() => true), scoreOf(player)));
      if (onScore === pass) for (const key of keys) await tabs[second].reaches("counted", key);
      await tabs[first].page.close();

      site.onScore = pass;
      await tabs[second].connect();
      for (const key of keys) await tabs[second].reaches("counted", key);
      assert.deepEqual([await scoreOf(players[0]), await scoreOf(players[1]), site.pairs().length], [4, 5, 2]);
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
  test(`outbox_browser_killed_${name}_counts_score_of_0_2_0_once`, kills, async (t) => {
    const site = await newSite(t);
    const old = await openTab(site, { client: "0.2.0" });
    await old.add(name, 7);
    const items = await old.localItems();
    await old.page.close();
    Object.assign(site, { onIndex, onScore });
    const moving = await openTab(site, isReached ? {} : { prepare: () => void (indexedDB.open = () => ({})) });
    if (isReached) await moving.wait(isReached);
    await browser.killAndRestart();
    Object.assign(site, { onIndex: pass, onScore: pass });
    for (let crashes = 0; crashes < 2; crashes++) {
      const tab = await openTab(site, { prepare: putLocalItems, argument: items });
      await drain(tab, name);
      await tab.page.close();
    }
    assert.deepEqual([await scoreOf(name), site.pairs().length], [7, 3]);
  });
}

for (const [name, isLost] of Object.entries({ kept_gets_fresh_index: false, lost_gets_index_before_every_attempt: true })) {
  test(`outbox_copy_by_0_3_0_whose_original_is_${name}`, async (t) => {
    const site = await newSite(t);
    const old = await openTab(site, { client: "0.2.0", prepare: stopClock });
    const key = await old.add(name, 8);
    await old.page.close();
    const moving = await openTab(site, { client: "0.3.0" });
    await moving.stores(key);
    assert.deepEqual(await moving.records(), {
      [site.prefix + key]: `{"board":"default","body":{"player":"${name}","score":8},"since":null,"madeAt":1700000000000,"isCopy":true}`,
    });
    assert.equal((await moving.localItems())[`${site.prefix}copied ${key}`], "1");
    await moving.page.close();

    site.onIndex = pass;
    const tab = await openTab(site, isLost ? { prepare: () => localStorage.clear() } : {});
    await tab.reaches("counted");
    assert.deepEqual([await scoreOf(name), site.pairs().map((pair) => pair === `${key} 0`)], [8, [isLost]]);
    await until(async () => Object.keys(await tab.localItems()).length === 0);
  });
}
