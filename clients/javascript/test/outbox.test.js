// The outbox against a real node. A tab is an outbox, and a device is the storage that its tabs share.
import assert from "node:assert/strict";
import { request } from "node:http";
import { after, test } from "node:test";
import { Leaderboard } from "raft-leaderboard-client";
import { answer, Cluster, expire, hang, loseAnswer, pass, refuse, serve, until } from "./servers.js";

const cluster = await Cluster.start({ size: 1 });
after(() => cluster.stop());

const scoreOf = async (player, board = "default") => (await cluster.admin.friends(board, [player])).players[0]?.score;
const cut = (outgoing) => outgoing.destroy();
const fail = () => {
  throw new DOMException("Denied", "SecurityError");
};

function newStorage() {
  const items = new Map();
  return {
    items,
    get length() { return items.size; },
    key: (at) => [...items.keys()][at] ?? null,
    getItem: (name) => items.get(name) ?? null,
    setItem: (name, text) => items.set(name, text),
    removeItem: (name) => items.delete(name),
  };
}

/** `onIndex` and `onScore` treat its requests. `sent` has each attempt, with what was stored when it arrived. */
async function newDevice(t) {
  const device = { storage: newStorage(), onIndex: pass, onScore: pass, sent: [] };
  device.url = await serve(t, (incoming, outgoing) => {
    const { method, headers, url } = incoming;
    const forward = (then) => incoming.pipe(request(cluster.balancer + url, { method, headers, agent: false }, then));
    if (method === "GET") return device.onIndex(outgoing, forward);
    const stored = [...device.storage.items.values()];
    device.sent.push({ key: headers["idempotency-key"], since: Number(headers["idempotency-since"]), stored });
    device.onScore(outgoing, forward);
  });
  device.openTab = (owner = "", token = cluster.adminKey) => {
    const [closing, reports] = [new AbortController(), []];
    const options = { storage: device.storage, signal: closing.signal, onChange: (it) => reports.push(it) };
    const outbox = new Leaderboard(device.url, { token }).outbox(owner, options);
    t.after(() => closing.abort());
    const wait = (condition) => until(() => (outbox.retry(), reports.find(condition)));
    return { outbox, reports, close: () => closing.abort(), reaches: (state) => wait((it) => it.state === state), fails: () => wait((it) => it.error) };
  };
  device.pairs = () => new Set(device.sent.map(({ key, since }) => `${key} ${since}`));
  return device;
}

test("outbox_tab_dies_in_attempt_that_counted_next_tab_repeats_it_unchanged", async (t) => {
  const device = await newDevice(t);
  device.onScore = (_, forward) => forward(hang);
  const first = device.openTab();
  const key = first.outbox.add("default", "ann", 5, { note: { level: 3 } });
  assert.equal(device.storage.length, 1);
  await until(() => scoreOf("ann"));
  first.close();
  assert.equal(JSON.parse(device.sent[0].stored[0]).since, device.sent[0].since);

  device.onScore = pass;
  const entry = await device.openTab().reaches("counted");
  assert.deepEqual([entry.key, entry.note, entry.receipt.score], [key, { level: 3 }, 5]);
  assert.deepEqual([await scoreOf("ann"), device.pairs().size, device.storage.length], [5, 1, 0]);
});

test("outbox_offline_or_without_token_sends_nothing_and_takes_index_later", async (t) => {
  const device = await newDevice(t);
  const first = device.openTab("", fail);
  first.outbox.add("default", "bob", 1);
  assert.equal((await first.fails()).error.code, "no_token");
  first.close();
  device.onIndex = cut;
  const second = device.openTab();
  assert.deepEqual([(await second.fails()).state, device.sent], ["waiting", []]);

  const { index } = await cluster.admin.submit("default", "other", 1);
  device.onIndex = pass;
  await second.reaches("counted");
  assert.ok(device.sent[0].since >= index);
});

test("outbox_refusals_that_can_pass_keep_score_waiting", async (t) => {
  const device = await newDevice(t);
  const steps = [
    loseAnswer, refuse(503, "no_leader", "safe"), refuse(401, "key_required", "never"), refuse(403, "scope_required", "never"),
    refuse(507, "memory_full", "never"), refuse(400, "incomplete_body", "safe"), answer(400, "<html>"), answer(200, "{}"),
    ...["tls_required", "malformed_request", "invalid_header", "malformed_parameters", "unknown_parameter"].map((code) => refuse(400, code, "never")),
  ];
  device.onScore = (...args) => (steps.shift() ?? pass)(...args);
  const tab = device.openTab();
  tab.outbox.add("default", "cy", 2);
  await tab.reaches("counted");
  assert.deepEqual(tab.reports.map((it) => it.state), [...Array(14).fill("waiting"), "counted"]);
  assert.deepEqual([await scoreOf("cy"), device.pairs().size], [2, 1]);
});

test("outbox_recorded_refusal_or_invalid_content_settles_score", async (t) => {
  const device = await newDevice(t);
  await cluster.admin.ban("eve");
  for (const [board, player, code] of [["default", "eve", "player_banned"], ["none", "ann", "unknown_board"], ["default", "\n", "invalid_name"]]) {
    const steps = [loseAnswer];
    device.onScore = (...args) => (steps.shift() ?? pass)(...args);
    const tab = device.openTab();
    tab.outbox.add(board, player, 1);
    assert.deepEqual([(await tab.reaches("refused")).error.code, device.storage.length], [code, 0]);
  }
});

test("outbox_key_expired_ignores_offer_and_keeps_score_until_dismissed", async (t) => {
  const device = await newDevice(t);
  const steps = [loseAnswer];
  device.onScore = (...args) => (steps.shift() ?? expire("900"))(...args);
  const first = device.openTab();
  const key = first.outbox.add("default", "dan", 3);
  await first.reaches("unknown");
  first.close();
  const second = device.openTab();
  await second.reaches("unknown");
  assert.deepEqual([await scoreOf("dan"), device.sent.length, device.pairs().size], [3, 3, 1]);
  second.outbox.dismiss(key);
  assert.equal(device.storage.length, 0);
});

test("outbox_score_dismissed_in_other_tab_is_not_sent_again", async (t) => {
  for (const step of ["onIndex", "onScore"]) {
    const device = await newDevice(t);
    device[step] = cut;
    const first = device.openTab();
    const key = first.outbox.add("default", "kit", 1);
    first.close();
    const second = device.openTab();
    await second.fails();
    first.outbox.dismiss(key);
    await second.reaches("gone");
    device[step] = pass;
    second.outbox.add("default", "kit", 0);
    assert.deepEqual([(await second.reaches("counted")).receipt.score, device.storage.length], [0, 0]);
  }
});

for (const [name, onScore, state] of [["in_doubt", loseAnswer, "counted"], ["settled", pass, "gone"]]) {
  test(`outbox_score_${name}_in_other_tab_gets_no_later_index`, async (t) => {
    const device = await newDevice(t);
    const asked = Promise.withResolvers();
    device.onIndex = (...args) => asked.resolve(() => pass(...args));
    const slow = device.openTab();
    slow.outbox.add("default", name, 4);
    const resume = await asked.promise;
    Object.assign(device, { onIndex: pass, onScore });
    const quick = device.openTab();
    await until(() => quick.reports.length > 1);
    quick.close();
    device.onScore = pass;
    resume();
    await slow.reaches(state);
    assert.deepEqual([device.sent.length > 1, device.pairs().size], [state === "counted", 1]);
    assert.deepEqual([await scoreOf(name), device.storage.length], [4, 0]);
  });
}

test("outbox_scores_of_two_tabs_arrive_in_order_past_a_stuck_score", async (t) => {
  const device = await newDevice(t);
  await cluster.createBoard("last", { operator: "latest" });
  device.onIndex = cut;
  const tabs = [device.openTab(), device.openTab()];
  tabs[0].outbox.add("last", "not allowed", 1);
  for (const score of [1, 2, 3, 4]) tabs[score % 2].outbox.add("last", "fay", score);
  for (const tab of tabs) tab.close();
  const reversed = [...device.storage.items].reverse();
  device.storage.items.clear();
  for (const item of reversed) device.storage.setItem(...item);

  device.onIndex = pass;
  const tab = device.openTab("", cluster.sign("fay", "last"));
  await until(() => (tab.outbox.retry(), device.storage.length === 1));
  assert.deepEqual(tab.reports.flatMap((it) => it.receipt?.score ?? []), [1, 2, 3, 4]);
});

test("outbox_of_other_owner_or_cluster_leaves_score_alone", async (t) => {
  const [device, elsewhere] = [await newDevice(t), await newDevice(t)];
  elsewhere.storage = device.storage;
  const first = device.openTab("gus");
  first.outbox.add("default", "gus", 1);
  first.close();
  for (const tab of [device.openTab("gu"), elsewhere.openTab("gus")]) {
    tab.outbox.add("default", "other", 1);
    await tab.reaches("counted");
    assert.ok(tab.reports.every((it) => it.player === "other"));
  }
  assert.equal((await device.openTab("gus").reaches("counted")).receipt.score, 1);
});

test("outbox_storage_denied_or_full_says_so_and_keeps_score_in_page", async (t) => {
  for (const [name, broken] of Object.entries({ full: { setItem: fail }, denied: { setItem: fail, getItem: fail, removeItem: fail, key: fail } })) {
    const device = await newDevice(t);
    Object.assign(device.storage, broken);
    device.onScore = loseAnswer;
    const first = device.openTab();
    first.outbox.add("default", name, 6);
    assert.equal((await first.fails()).isStored, false);
    first.close();
    device.onScore = pass;
    await device.openTab().reaches("counted");
    assert.deepEqual([await scoreOf(name), device.pairs().size], [6, 1]);
  }
});

test("outbox_storage_that_fills_up_still_takes_index", async (t) => {
  const device = await newDevice(t);
  const tab = device.openTab();
  device.onScore = loseAnswer;
  tab.outbox.add("default", "gus", 1);
  const [[, first]] = device.storage.items;
  const { setItem } = device.storage;
  const withLongestIndex = (text) => JSON.stringify({ ...JSON.parse(text), since: Number.MAX_SAFE_INTEGER });
  device.storage.setItem = (name, text) => (withLongestIndex(text).length > first.length ? fail() : setItem(name, text));
  assert.equal((await tab.fails()).isStored, true);
});

test("outbox_index_cannot_be_stored_leaves_no_item_that_looks_unsent", async (t) => {
  const device = await newDevice(t);
  const { removeItem } = device.storage;
  const tab = device.openTab();
  tab.outbox.add("default", "hal", 1);
  Object.assign(device.storage, { setItem: fail, removeItem: fail });
  await tab.fails();
  assert.deepEqual(device.sent, []);
  device.storage.removeItem = removeItem;
  await tab.reaches("counted");
  assert.deepEqual(device.sent.map((it) => it.stored), [[]]);
});

test("outbox_index_cannot_be_stored_says_so_before_attempt", async (t) => {
  const device = await newDevice(t);
  const tab = device.openTab();
  const reported = Promise.withResolvers();
  device.onScore = (...args) => (reported.resolve(tab.reports.map((it) => it.isStored)), pass(...args));
  tab.outbox.add("default", "lou", 1);
  device.storage.setItem = fail;
  assert.deepEqual(await reported.promise, [true, false]);
  await tab.reaches("counted");
});

test("outbox_damaged_items_stop_no_score_and_get_no_later_index", async (t) => {
  const device = await newDevice(t);
  const first = device.openTab();
  const key = first.outbox.add("default", "ida", 7);
  first.close();
  const [[name, text]] = device.storage.items;
  const changed = (change) => JSON.stringify({ ...JSON.parse(text), ...change });
  const damaged = ["", "{", "null", "[]", "7", changed({ board: ".." }), changed({ body: null }), changed({ body: { player: "ida", score: 0.5 } })];
  damaged.forEach((it, at) => device.storage.setItem(name.replace(key, `${at}`.repeat(32)), it));
  device.storage.setItem(`${name}\n`, text);
  device.storage.setItem(name, changed({ since: "soon", madeAt: {} }));
  await device.openTab().reaches("counted");
  assert.deepEqual([await scoreOf("ida"), [...device.pairs()]], [7, [`${key} 0`]]);
});

test("outbox_full_or_given_invalid_score_throws_and_drops_none", async (t) => {
  const device = await newDevice(t);
  device.onIndex = hang;
  const tabs = [device.openTab(), device.openTab()];
  for (const args of [["", "a", 1], ["default", 7, 1], ["default", "a", 0.5]]) assert.throws(() => tabs[0].outbox.add(...args));
  for (let at = 0; at < 100; at++) tabs[at % 2].outbox.add("default", "jo", 1);
  assert.throws(() => tabs[0].outbox.add("default", "jo", 1), /full/);
  assert.equal(device.storage.length, 100);
});

test("outbox_given_unknown_option_throws_and_stores_nothing", async (t) => {
  const device = await newDevice(t);
  const { outbox } = device.openTab();
  for (const rest of [[{ key: "m-7" }], [{ all_time_only: true }], [{ ifMatch: '"1"' }], ["spring"], [{}, { season: "spring" }]]) {
    assert.throws(() => outbox.add("default", "kay", 1, ...rest), TypeError);
  }
  for (const args of [[], [{ key: "0".repeat(32) }], ["0".repeat(32), { force: true }]]) assert.throws(() => outbox.dismiss(...args), TypeError);

  const client = new Leaderboard(device.url);
  for (const options of [{ onchange() {} }, { onChange: "update" }, { storage: new Map() }, () => {}]) {
    assert.throws(() => client.outbox("kay", options), TypeError);
  }
  assert.deepEqual([device.storage.length, device.sent], [0, []]);
});

test("outbox_given_each_option_passes_it_on", async (t) => {
  await cluster.createBoard("weekly", { operator: "best", windows: ["week"] });
  const tab = (await newDevice(t)).openTab();
  const outcomeOf = (...args) => {
    const key = tab.outbox.add("weekly", ...args);
    return until(() => tab.reports.find((report) => report.key === key && report.state !== "waiting"));
  };

  const { receipt, note } = await outcomeOf("new", 1, { seasonRanks: true, metadata: { car: 7 }, note: "mine" });
  assert.deepEqual([receipt.seasons.map(({ kind }) => kind), note], [["week"], "mine"]);
  assert.deepEqual((await cluster.admin.top("weekly")).rows[0].metadata, { car: 7 });
  assert.equal((await outcomeOf("old", 2, { allTimeOnly: true })).state, "counted");
  assert.deepEqual((await cluster.admin.top("weekly", { season: "week" })).rows.map(({ player }) => player), ["new"]);
  assert.equal((await outcomeOf("late", 3, { season: "spring" })).state, "refused");
});
