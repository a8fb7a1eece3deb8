// The outbox in a simulated browser: its time limits, and random histories of tabs that are left, frozen and killed.
// SEED replays one history. SEEDS and FIRST_SEED choose others.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { compile, LOCAL_DELAY_MS, Page, PREFIX, World } from "./simulated-browser.js";

/** @import { Report } from "./simulated-browser.js" */

const client = compile(readFileSync("node_modules/raft-leaderboard-client/clients/javascript/leaderboard.js", "utf8"));
const lastRelease = compile(readFileSync("leaderboard-0.3.0.js", "utf8"));
const ATTEMPT_WITHIN_MS = 3000;
const TURN_WAIT_MAX_MS = 2000;
const FOR_EVER_MS = 1e9;

const add = (/** @type {Page} */ page) => page.outbox.add("default", "ann", 1);
const summaries = (/** @type {Page} */ page) => page.reports.map(({ state, isStored }) => `${state} ${isStored}`);

test("outbox_database_healthy_reports_score_at_once_and_again_when_stored", async () => {
  const world = new World(1);
  const page = new Page(world, client);
  add(page);
  await world.run(0);
  assert.deepEqual(summaries(page), ["waiting false"]);
  await world.run(200);
  assert.deepEqual(summaries(page), ["waiting false", "waiting true", "counted false"]);
});

test("outbox_score_dismissed_right_after_add_is_neither_reported_nor_sent", async () => {
  const world = new World(1);
  const page = new Page(world, client);
  page.outbox.dismiss(add(page));
  new Page(world, client);
  await world.run(20_000);
  assert.deepEqual([page.reports, world.service.attempts], [[], []]);
});

/** @type {Record<string, (world: World) => void>} */
const STALLS = {
  blocked_by_other_tab: (world) => world.database.begin(),
  never_opens: (world) => (world.database.openMs = FOR_EVER_MS),
  never_ends_first_scan: (world) => {
    // The scan moves this item in, and so needs the disk.
    world.local.storage[`${PREFIX}staged ${"0".repeat(32)}`] = JSON.stringify({ state: "gone", settledAt: 0 });
    world.database.commitMs = FOR_EVER_MS;
  },
};
for (const [name, stall] of Object.entries(STALLS)) {
  test(`outbox_database_${name}_counts_each_score_within_three_seconds`, async () => {
    // The pauses shift the scores against the outbox's own scans.
    for (const pauseMs of [0, 500, 1900, 2100, 9000, 11_000]) {
      const world = new World(1);
      stall(world);
      const page = new Page(world, client);
      for (let count = 1; count <= 3; count++) {
        await world.run(pauseMs);
        add(page);
        await world.run(ATTEMPT_WITHIN_MS);
        assert.equal(world.service.counted.length, count);
        assert.deepEqual(summaries(page).slice(-2), ["waiting false", "counted false"]);
      }
    }
  });
}

test("outbox_database_answers_briefly_between_two_stalls_counts_score_within_three_seconds", async () => {
  const world = new World(1);
  const page = new Page(world, client);
  await world.run(7990);
  const blocker = world.database.begin();
  const key = add(page);
  // The write has just given up, and the outbox's scan of the tenth second is waiting.
  await world.run(2015);
  world.database.begin();
  blocker.abort();
  await world.run(ATTEMPT_WITHIN_MS - 2015);
  assert.deepEqual(world.service.counted, [key]);
});

test("outbox_database_answers_again_stores_score_with_index_of_its_attempts", async () => {
  const world = new World(1);
  const blocker = world.database.begin();
  world.service.network = "loses answers";
  const page = new Page(world, client);
  const key = add(page);
  await world.run(5000);
  blocker.abort();
  await world.run(11_000);

  assert.equal(JSON.parse(world.database.records.get(PREFIX + key) ?? "").since, world.service.attempts[0].since);
  assert.equal(page.reports.at(-1)?.isStored, true);
  assert.ok(page.reports.at(-1)?.error);
});

test("outbox_commit_slower_than_limit_sends_nothing_before_it_is_on_disk", async () => {
  const world = new World(1);
  world.database.commitMs = 30_000;
  const page = new Page(world, client);
  const key = add(page);
  await world.run(29_000);
  assert.deepEqual([world.service.attempts, page.reports.some(({ isStored }) => isStored)], [[], false]);
  world.database.commitMs = 5;
  await world.run(30_000);
  assert.deepEqual(world.service.counted, [key]);
});

test("outbox_page_left_at_any_moment_blocks_no_other_page_and_loses_no_score", async () => {
  for (let ms = 0; ms < 130; ms++) {
    const world = new World(1);
    const first = new Page(world, client);
    const key = add(first);
    await world.run(ms);
    await first.stop("pagehide");
    new Page(world, client);
    await world.run(1000);
    assert.deepEqual(world.service.counted, [key], `after ${ms} ms`);
  }
});

/** @type {Record<string, (world: World) => () => void>} Each returns a function that ends the fault. */
const FAULTS = {
  denied({ database }) {
    database.isDenied = true;
    return () => (database.isDenied = false);
  },
  full({ database }) {
    database.isFull = true;
    return () => (database.isFull = false);
  },
  blocked({ database }) {
    const blocker = database.begin();
    return () => blocker.abort();
  },
};
for (const [name, fault] of Object.entries(FAULTS)) {
  test(`outbox_database_${name}_and_page_hidden_counts_each_score_within_three_seconds`, async () => {
    const world = new World(1);
    fault(world);
    const page = new Page(world, client);
    const keys = [add(page)];
    await page.setHidden(true, () => keys.push(add(page)));
    keys.push(add(page));
    await world.run(ATTEMPT_WITHIN_MS);
    assert.deepEqual(world.service.counted, keys);
  });

  test(`outbox_database_${name}_keeps_staged_score_of_earlier_page_and_lets_new_one_pass`, async () => {
    const world = new World(1);
    const left = new Page(world, client);
    const staged = add(left);
    await left.stop("pagehide");

    const heal = fault(world);
    const page = new Page(world, client);
    const key = add(page);
    await world.run(30_000);
    assert.deepEqual(world.service.counted, [key]);

    heal();
    await world.run(30_000);
    assert.deepEqual(world.service.counted, [key, staged]);
  });
}

for (const name of ["denied", "full"]) {
  test(`outbox_database_${name}_and_page_frozen_sends_scores_after_return`, async () => {
    const world = new World(1);
    FAULTS[name](world);
    world.service.network = "down";
    const page = new Page(world, client);
    const keys = [add(page)];
    await world.run(1000);
    await page.stop("freeze");

    world.service.network = "up";
    await page.resume();
    keys.push(add(page));
    await world.run(20_000);
    assert.deepEqual([world.service.counted, Object.keys(world.local.storage)], [keys, []]);
  });
}

for (const [name, fault] of Object.entries(FAULTS)) {
  test(`outbox_database_${name}_sends_score_that_earlier_page_staged_with_index`, async () => {
    const world = new World(1);
    fault(world);
    world.service.network = "loses answers";
    const left = new Page(world, client);
    add(left);
    await world.run(3000);
    await left.stop("pagehide");
    left.kill();

    world.service.network = "up";
    const next = new Page(world, client);
    await world.run(ATTEMPT_WITHIN_MS);
    assert.deepEqual(summaries(next), ["waiting false", "counted false"]);
    assert.equal(new Set(world.service.attempts.map(({ since }) => since)).size, 1);

    const last = new Page(world, client);
    await world.run(20_000);
    assert.deepEqual(last.reports, []);
  });
}

test("outbox_database_fails_to_open_until_page_is_left_counts_score_at_next_visit", async () => {
  const world = new World(1);
  world.database.isDenied = true;
  const left = new Page(world, client);
  await world.run(1000);
  const key = add(left);
  await left.stop("pagehide");
  left.kill();

  world.database.isDenied = false;
  new Page(world, client);
  await world.run(1000);
  assert.deepEqual(world.service.counted, [key]);
});

for (const returns of [false, true]) {
  test(`outbox_page_left_while_taking_score_out_of_full_database_and_${returns ? "resumed" : "killed"}_counts_it`, async () => {
    for (let ms = 35; ms < 70; ms++) {
      const world = new World(1);
      world.service.network = "down";
      const left = new Page(world, client);
      const key = add(left);
      await world.run(1000);

      world.database.isFull = true;
      world.service.network = "up";
      left.outbox.retry();
      await world.run(ms);
      await left.stop("pagehide");

      world.database.isFull = false;
      if (returns) await left.resume();
      else left.kill();
      const last = returns ? left : new Page(world, client);
      await world.run(20_000);
      assert.deepEqual([world.service.counted, last.reports.at(-1)?.state], [[key], "counted"], `after ${ms} ms`);
    }
  });
}

for (const leavesAgain of [false, true]) {
  test(`outbox_staged_score_cleared_and_page_returns${leavesAgain ? "_briefly" : ""}_counts_it`, async () => {
    const world = new World(1);
    const page = new Page(world, client);
    const key = add(page);
    await page.stop("pagehide");
    world.local.clear();

    await page.resume();
    if (leavesAgain) {
      await page.stop("pagehide");
      new Page(world, client);
    }
    await world.run(20_000);
    assert.deepEqual(world.service.counted, [key]);
  });
}

test("outbox_score_added_in_hidden_page_that_is_killed_soon_counts", async () => {
  const world = new World(1);
  world.service.network = "down";
  const page = new Page(world, client);
  await page.setHidden(true);
  const key = add(page);
  await world.run(50);
  page.kill();

  world.service.network = "up";
  new Page(world, client);
  await world.run(1000);
  assert.deepEqual(world.service.counted, [key]);
});

test("outbox_write_fails_once_while_offline_is_repeated", async () => {
  const world = new World(1);
  world.database.isFull = true;
  world.service.network = "down";
  const page = new Page(world, client);
  const key = add(page);
  await world.run(50);
  world.database.isFull = false;
  await world.run(1000);
  assert.deepEqual([world.database.records.has(PREFIX + key), summaries(page).at(-1)], [true, "waiting true"]);
});

for (const network of /** @type {const} */ (["down", "loses answers"])) {
  test(`outbox_writes_fail_and_network_${network.replace(" ", "_")}_until_page_is_left_counts_score_once`, async () => {
    const world = new World(1);
    world.database.isFull = true;
    world.service.network = network;
    const left = new Page(world, client);
    const key = add(left);
    await world.run(5000);
    await left.stop("pagehide");

    world.database.isFull = false;
    world.service.network = "up";
    const next = new Page(world, client);
    await world.run(1000);
    assert.deepEqual([world.service.counted, summaries(next).at(-1)], [[key], "counted false"]);
    assert.equal(new Set(world.service.attempts.map(({ since }) => since)).size, 1);
  });
}

test("outbox_write_aborted_and_database_then_blocked_counts_score_within_three_seconds", async () => {
  const world = new World(1);
  world.database.isFull = true;
  const page = new Page(world, client);
  await world.run(1000);
  const blocker = world.database.begin();
  const key = add(page);
  await world.run(1900);
  blocker.abort();
  world.database.begin();
  await world.run(ATTEMPT_WITHIN_MS - 1900);
  assert.deepEqual(world.service.counted, [key]);
});

test("outbox_score_dismissed_while_database_is_blocked_ends_in_other_tab_when_it_answers", async () => {
  const world = new World(1);
  world.service.network = "loses answers";
  const page = new Page(world, client);
  const key = add(page);
  const other = new Page(world, client);
  await world.run(11_000);
  const blocker = world.database.begin();
  page.outbox.dismiss(key);
  await world.run(5000);

  blocker.abort();
  await world.run(11_000);
  const attemptCount = world.service.attempts.length;
  await world.run(60_000);
  assert.deepEqual([summaries(other).at(-1), world.service.attempts.length], ["gone false", attemptCount]);
});

for (const since of [null, 1]) {
  test(`outbox_copy_by_0_3_0_with_index_${since}_whose_original_was_settled_is_not_sent`, async () => {
    const world = new World(1);
    const key = "a".repeat(32);
    const copy = { board: "default", body: { player: "ann", score: 1 }, since, madeAt: 1, isCopy: true };
    world.database.records.set(PREFIX + key, JSON.stringify(copy));
    world.local.storage[`${PREFIX}copied ${key}`] = "1";
    new Page(world, client);
    await world.run(20_000);
    assert.deepEqual([world.service.attempts, Object.keys(world.local.storage)], [[], []]);
  });
}

test("outbox_page_returns_without_pageshow_stores_and_sends_score", async () => {
  const world = new World(1);
  const page = new Page(world, client);
  await world.run(1000);
  await page.stop("pagehide");
  await page.resume("visibilitychange");
  add(page);
  await world.run(200);
  assert.deepEqual(summaries(page), ["waiting false", "waiting true", "counted false"]);
});

test("outbox_page_hidden_after_pagehide_stages_score_added_then", async () => {
  const world = new World(1);
  const left = new Page(world, client);
  await world.run(1000);
  await left.dispatch("pagehide");
  await left.setHidden(true, () => add(left));
  left.kill();
  new Page(world, client);
  await world.run(1000);
  assert.equal(world.service.counted.length, 1);
});

test("outbox_page_sleeps_until_outcome_is_dropped_does_not_count_score_again", async () => {
  const world = new World(1);
  world.service.network = "down";
  const sleeper = new Page(world, client);
  const key = add(sleeper);
  await sleeper.stop("freeze");
  world.service.network = "up";
  new Page(world, client);
  await world.run(1000);
  assert.deepEqual(world.service.counted, [key]);

  world.database.records.clear();
  world.service.dropKeys();
  await sleeper.resume();
  await sleeper.stop("freeze");
  await sleeper.resume();
  await world.run(60_000);
  assert.deepEqual([world.service.counted, sleeper.reports.at(-1)?.state], [[key], "unknown"]);
});

test("outbox_disk_full_after_staged_score_is_moved_in_and_cleared_sends_it_only_with_stored_index", async () => {
  const world = new World(1);
  world.service.network = "down";
  const left = new Page(world, client);
  const key = add(left);
  await left.stop("pagehide");
  new Page(world, client);
  await world.run(1000);

  // A crash could still bring the staged copy back.
  world.local.clear();
  world.database.isFull = true;
  world.service.network = "up";
  await world.run(30_000);
  assert.deepEqual(world.service.attempts, []);
  world.database.isFull = false;
  await world.run(30_000);
  assert.deepEqual(world.service.counted, [key]);
});

/** Random steps of a player, a device and a network, with the promises that must hold meanwhile. */
class History {
  /** @type {string[]} */
  trace = [];
  /** @type {Map<string, { page: Page, isStored: boolean, leftAt?: number | undefined, isDismissed?: boolean, wasCleared?: boolean }>} */
  #scores = new Map();
  /** @type {Map<Page, number>} When a page was left, if it has not returned and `localStorage` still has what it staged. */
  #departures = new Map();
  /** @type {{ abort: () => void }[]} */
  #blockers = [];
  /** @type {string[]} */
  #violations = [];
  #world;
  #hasFullDisk;
  #hasLastRelease;
  #isDenied;

  /** @param {number} seed */
  constructor(seed) {
    this.#world = new World(seed);
    this.#hasFullDisk = seed % 4 === 0;
    this.#hasLastRelease = seed % 4 === 1;
    this.#isDenied = seed % 8 === 2;
    this.#world.database.isDenied = this.#isDenied;
    this.#world.database.isFull = this.#hasFullDisk;
  }

  async run() {
    const world = this.#world;
    const steps = Object.entries(this.#steps());
    // Each history has its own favourite steps, so that rare combinations come up.
    const mix = steps.flatMap((step) => Array(world.pick(step[0] === "add" ? [3, 6] : [0, 1, 1, 3])).fill(step));

    for (let count = 0; count < 60; count++) {
      const [name, step] = world.pick(mix);
      const page = world.pick(world.pages.filter(({ state }) => state === "running")) ?? this.#open(client);
      this.trace.push(`${world.now} ms, page ${world.pages.indexOf(page)}: ${name}`);
      await step(page);
      await world.run(world.pick([0, 1, 2, 3, 5, 8, 20, 50, 100, 1000, 1999, 2001, 2050, 11_000]));
    }

    await this.#heal();
    this.#check();
  }

  /** @returns {Record<string, (page: Page) => unknown>} */
  #steps() {
    const world = this.#world;
    const { database, service } = world;
    const maybeAdd = (/** @type {Page} */ page) => () => world.random() < 0.3 && this.#add(page);
    return {
      add: (page) => this.#add(page),
      "add, and watch its attempt": (page) => this.#addAndWatch(page),
      dismiss: (page) => this.#dismiss(page),
      open: () => this.#open(client),
      hide: (page) => page.setHidden(true, maybeAdd(page)),
      leave: (page) => this.#stop(page, "pagehide", maybeAdd(page)),
      freeze: (page) => this.#stop(page, "freeze", maybeAdd(page)),
      "fill the disk under a stored score, and leave": (page) => this.#hasFullDisk && this.#fillDiskAndLeave(page),
      "clear localStorage": () => this.#clearLocal(),
      "stand still": (page) => (page.state = "still"),
      "resume another": () => {
        const page = world.pick(world.pages.filter(({ state }) => state === "still" || state === "away"));
        this.#departures.delete(page);
        return page?.resume(world.pick(/** @type {const} */ (["pageshow", "visibilitychange"])));
      },
      "kill any": () => world.pick(world.pages.filter(({ state }) => state !== "dead")).kill(),
      crash: () => this.#crash(),
      "block the database": () => this.#blockers.push(database.begin()),
      "unblock the database": () => this.#unblock(),
      "change the disk": () => {
        database.commitMs = world.pick([1, 5, 5, 1999, 5000]);
        database.openMs = world.pick([1, 5, 5, 2500]);
        database.isFull = this.#hasFullDisk && world.random() < 0.5;
        database.isDenied = this.#isDenied && world.random() < 0.7;
      },
      "change the network": () => (service.network = world.pick(/** @type {const} */ (["up", "up", "down", "loses answers", "slow"]))),
      "drop the keys": () => service.dropKeys(),
      "a hundred other scores, and a long time": () => this.#ageOutcomes(),
      "open a tab of 0.3.0": () => this.#hasLastRelease && this.#openLastRelease(),
    };
  }

  /** @param {Function} release */
  #open(release) {
    const world = this.#world;
    // A player has few tabs.
    const alive = world.pages.filter(({ state }) => state !== "dead");
    if (alive.length > 3) alive[0].kill();
    return new Page(world, release, (report) => this.#onReport(report));
  }

  /** It only sends the scores of other tabs. */
  #openLastRelease() {
    const page = this.#open(lastRelease);
    page.outbox = { add: () => "", dismiss: page.outbox.dismiss.bind(page.outbox), retry: () => {} };
  }

  /** @param {Page} page */
  #add(page) {
    const key = add(page);
    if (key) this.#scores.set(key, { page, isStored: false });
    return key;
  }

  /** @param {Page} page */
  async #addAndWatch(page) {
    const { database, service } = this.#world;
    // So that no attempt of the page is under way.
    await this.#world.run(11_000);
    const deadline = this.#world.now + ATTEMPT_WITHIN_MS;
    const key = this.#add(page);
    if (!key) return;

    // Neither a switch of tabs nor a stall behind the score's write excuses a delay.
    if (this.#world.random() < 0.3) await page.setHidden(true);
    await this.#world.run(0);
    assert.ok(page.reports.some((report) => report.key === key), `${key} is not reported at once`);
    if (this.#world.random() < 0.3) this.#blockers.push(database.begin());
    const states = new Map(page.reports.map((report) => [report.key, report.state]));
    const reportCount = page.reports.length;

    // Nor does a freeze, once the database has refused the score.
    await this.#world.run(20);
    if (database.refused.has(PREFIX + key) && this.#world.random() < 0.5) {
      await this.#stop(page, "freeze");
      await page.resume();
    }
    await this.#world.run(deadline - this.#world.now);

    const hasEarlier = [...states].some(([other, state]) => other !== key && state === "waiting")
      || page.reports.slice(reportCount).some((report) => report.key !== key);
    // While the database may hold the score, the outbox may begin a wait for it.
    const mayWait = (database.heldUntil.get(PREFIX + key) ?? 0) + TURN_WAIT_MAX_MS >= deadline;
    if (hasEarlier || mayWait || service.network !== "up") return;
    assert.ok(service.attempts.some((attempt) => attempt.key === key), `${key} is not attempted in time`);
  }

  /** @param {Page} page */
  #dismiss(page) {
    const key = this.#world.pick(page.reports)?.key;
    const score = this.#scores.get(key);
    if (!score) return;
    score.isDismissed = true;
    page.outbox.dismiss(key);
  }

  /**
   * @param {Page} page
   * @param {"pagehide" | "freeze"} type
   * @param {() => void} [last]
   */
  async #stop(page, type, last) {
    const { database, now } = this.#world;
    await page.stop(type, last);
    if (type === "pagehide") this.#departures.set(page, now);

    for (const [key, score] of this.#scores) {
      // A frozen page keeps to itself a score that the database has refused.
      const mayBeRefused = this.#isDenied || database.refused.has(PREFIX + key);
      if (score.page === page && (type === "pagehide" || !mayBeRefused)) score.leftAt ??= now;
    }
  }

  /**
   * Leaves at about the time when the page takes the score out of the database.
   * @param {Page} page
   */
  async #fillDiskAndLeave(page) {
    const world = this.#world;
    world.database.isFull = false;
    world.service.network = "down";
    this.#add(page);
    await world.run(1000);

    world.database.isFull = true;
    world.service.network = "up";
    page.outbox.retry();
    await world.run(50 + 12 * world.random());
    await this.#stop(page, "pagehide");
  }

  #clearLocal() {
    const { local } = this.#world;
    for (const [key, score] of this.#scores) {
      if (!(`${PREFIX}staged ${key}` in local.storage)) continue;
      score.wasCleared = true;
      score.leftAt = undefined;
    }
    this.#departures.clear();
    local.clear();
  }

  #crash() {
    this.#unblock();
    this.#world.crash();
    for (const score of this.#scores.values()) {
      if ((score.leftAt ?? 0) > this.#world.now - LOCAL_DELAY_MS) score.leftAt = undefined;
    }
    for (const [page, leftAt] of this.#departures) {
      if (leftAt > this.#world.now - LOCAL_DELAY_MS) this.#departures.delete(page);
    }
  }

  #unblock() {
    for (const blocker of this.#blockers.splice(0)) blocker.abort();
  }

  /** Makes the tabs drop the outcomes that the database has. */
  async #ageOutcomes() {
    const world = this.#world;
    if (this.trace.filter((line) => line.includes("a long time")).length > 2) return;
    await world.run(100_000);
    world.now += 600_000;
    for (let at = 0; at < 100; at++) {
      world.database.records.set(PREFIX + `${at}`.padStart(32, "0"), JSON.stringify({ state: "gone", settledAt: world.now }));
    }
  }

  /** @param {Report} report */
  #onReport({ key, state, isStored }) {
    const { database, service } = this.#world;
    const score = this.#scores.get(key);
    if (score && isStored) score.isStored = true;

    // A page that has stood still may report what it read before. The score has then had an attempt, or was dismissed.
    const isOvertaken = score?.isDismissed || service.attempts.some((attempt) => attempt.key === key) || this.#hasFullDisk;
    if (isStored && !database.records.has(PREFIX + key) && !isOvertaken) this.#violations.push(`${key} is called stored`);
    if (state === "counted" && !service.counted.includes(key)) this.#violations.push(`${key} is called counted`);
    if (state === "gone" && !isOvertaken) this.#violations.push(`${key} is called gone`);
  }

  /** The faults end, those of the device first. Much later, the player comes back. */
  async #heal() {
    const world = this.#world;
    this.#unblock();
    Object.assign(world.database, { isDenied: false, isFull: false, commitMs: 5, openMs: 5 });
    world.service.network = "down";
    const alive = world.pages.filter(({ state }) => state !== "dead");
    for (const page of alive) await page.resume();
    await world.run(30_000);

    for (const [key, { page, isDismissed }] of this.#scores) {
      const report = page.reports.findLast((other) => other.key === key);
      if (alive.includes(page) && !isDismissed && report?.state === "waiting") assert.ok(report.isStored, `${key} is never stored`);
    }

    world.service.network = "up";
    await world.run(60_000);

    world.service.dropKeys();
    new Page(world, client, (report) => this.#onReport(report));
    await world.run(20_000);
  }

  #check() {
    const { database, service, local } = this.#world;
    assert.deepEqual(this.#violations, []);

    for (const [key, { page, isStored, leftAt, isDismissed, wasCleared }] of this.#scores) {
      const count = service.counted.filter((other) => other === key).length;
      assert.ok(count <= 1, `${key} has counted ${count} times`);

      // A later index would count again as soon as the cluster drops the key, whether or not it has in this history.
      const attempts = service.attempts.filter((attempt) => attempt.key === key);
      assert.ok(attempts.every(({ since }) => since <= attempts[0].index), `${key} has an index after its first attempt`);
      // With the index 0, a busy cluster would never count it. Only a page whose staged copy was cleared knows no better one.
      if (!wasCleared) assert.notEqual(attempts[0]?.since, 0, `${key} had no index of its own`);

      // A page may take its score out of a full database to send it. That page must then live, or be left in good order.
      const taker = database.withdrawn.get(PREFIX + key);
      const isKept = taker ? taker.state !== "dead" || this.#departures.has(taker) : isStored || leftAt !== undefined || page.state !== "dead";
      if (isKept && !isDismissed) assert.ok(count === 1 || service.expired.has(key), `${key} is lost`);
    }
    assert.deepEqual(Object.keys(local.storage), []);
  }
}

test("outbox_random_histories_lose_and_double_no_score", async () => {
  const { SEED, SEEDS = "150", FIRST_SEED = "1" } = process.env;
  const seeds = SEED ? [Number(SEED)] : Array.from({ length: Number(SEEDS) }, (_, at) => Number(FIRST_SEED) + at);
  for (const seed of seeds) {
    const history = new History(seed);
    await history.run().catch((cause) => {
      throw new Error(`${history.trace.join("\n")}\nReplay it with SEED=${seed}: ${cause.message}`, { cause });
    });
  }
});
