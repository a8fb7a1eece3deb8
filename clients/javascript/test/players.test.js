// What players see in the example game and on the page `/`, when something goes wrong.
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { renameSync, writeFileSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { createRequire } from "node:module";
import { after, test } from "node:test";
import { Cluster, serve, until } from "./servers.js";

const { chromium } = createRequire(import.meta.url)("playwright-core");
const WEEK_S = 7 * 86_400;
const PHONE = { width: 360, height: 640 };

// The cluster and the login read from this file how far their clock is ahead.
const CLOCK = `${process.cwd()}/players-clock`;
const setClock = (seconds) => (writeFileSync(`${CLOCK}.new`, `+${seconds}`), renameSync(`${CLOCK}.new`, CLOCK));
const env = {
  ...process.env,
  LD_PRELOAD: execFileSync("faketime", ["-m", "now", "printenv", "LD_PRELOAD"], { encoding: "utf8" }).trim(),
  FAKETIME_TIMESTAMP_FILE: CLOCK,
  FAKETIME_CACHE_DURATION: "1",
  FAKETIME_DONT_FAKE_MONOTONIC: "1",
};
// To Wednesday, so that no week rolls over unasked.
const aheadS = ((10 - new Date().getUTCDay()) % 7) * 86_400;
setClock(aheadS);

const cluster = await Cluster.start({ size: 1, env });
const { admin } = cluster;
const browser = await chromium.launch({
  executablePath: process.env.CHROMIUM,
  // The empty list replaces Playwright's, which takes from frames the partitioned storage that Chromium gives them.
  args: ["--host-resolver-rules=MAP *.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1", "--no-proxy-server", "--disable-quic", "--disable-features="],
});
const login = spawn("python3", ["game/server.py", cluster.secrets, "--port=0", `--service=${cluster.balancer}`], { env, stdio: ["ignore", "pipe", "ignore"] });
const game = `http://127.0.0.1:${/\d+/.exec(await once(login.stdout, "data"))}/`;
after(() => (login.kill(), browser.close().finally(() => cluster.stop())));

const problem = (status, code, retry = "safe") => (route) => route.fulfill({
  status,
  headers: { "Retry-After": "1", "Access-Control-Allow-Origin": "*" },
  json: { code, title: "Title", detail: "Nothing was added: see `--flag`.", outcome: "not_applied", retry },
});
const cut = (route) => route.abort();
const loseAnswer = async (route) => (await route.fetch(), route.abort());
// Waits for the handlers that are running, which would otherwise fail on a request that has gone on.
const endFaults = (page) => page.unrouteAll({ behavior: "wait" });
const scoreOf = async (board, name) => (await admin.search(board, name)).rows.map((it) => it.score);

/** Returns the id of a player of the game, who is erased after the test: later ones need room in the top 10. */
async function passingPlayer(t, name) {
  const [{ player }] = (await admin.search("dots", name)).rows;
  t.after(() => admin.erasePlayer(player));
  return player;
}

async function newTab(t) {
  const context = await browser.newContext({ viewport: PHONE, reducedMotion: "reduce" });
  const errors = [];
  context.on("weberror", (it) => errors.push(it.error()));
  context.setDefaultTimeout(60_000);
  t.after(() => context.close().then(() => assert.deepEqual(errors, [])));
  await context.clock.install();
  return context.newPage();
}

const sees = (page, text) => page.getByText(text).first().waitFor();
const logs = (page, text) => until(async () => (await page.consoleMessages()).some((it) => it.text().includes(text)));

/** Checks the page on a phone, also with text of twice the size. */
async function checkPhone(page, name, check = () => {}) {
  for (const size of ["200%", "100%"]) {
    await page.evaluate((size) => (document.documentElement.style.fontSize = size), size);
    if (process.env.CLIENTS_PICTURES) await page.screenshot({ path: `${process.env.CLIENTS_PICTURES}/${name}-${parseInt(size)}.png`, fullPage: true });
    assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), `too wide at ${size}`);
    await check();
  }
}

/** Plays a round with one catch. */
async function play(page, name, frame = page) {
  await frame.getByLabel("Your name").fill(name);
  await frame.getByRole("button", { name: "Play" }).click();
  await frame.getByLabel("The dot").dispatchEvent("click");
  await page.clock.fastForward(10_000);
}

/** Adds `change` to each score that the device keeps, and counts them. */
const storedScores = (page, change = {}) => page.evaluate((change) => new Promise((resolve) => {
  indexedDB.open("leaderboard outbox").onsuccess = ({ target }) => {
    const store = target.result.transaction("items", "readwrite").objectStore("items");
    store.getAll().onsuccess = ({ target }) => {
      const scores = target.result.filter((it) => JSON.parse(it.text).body);
      for (const { name, text } of scores) store.put({ name, text: JSON.stringify({ ...JSON.parse(text), ...change }) });
      store.transaction.oncomplete = () => resolve(scores.length);
    };
  };
}), change);

/** As if the cluster had dropped their keys: it answers the same for an index that it has not reached. */
const expireStoredScores = (page) => storedScores(page, { since: 1e12 });

const signIn = (page) => page.context().addInitScript((key) => location.host && sessionStorage.setItem("api-key", key), cluster.adminKey);

async function openBoard(t, board, rules, scores = []) {
  await cluster.createBoard(board, rules);
  for (let at = 0; at < scores.length; at += 1000) await admin.submitMany(board, scores.slice(at, at + 1000));
  const page = await newTab(t);
  await signIn(page);
  await page.goto(`${cluster.balancer}/?board=${board}`);
  return page;
}

async function add(page, player, score) {
  await page.locator("#player").fill(player);
  await page.locator("#score").fill(score);
  await page.locator("#score").press("Enter");
}

async function find(page, name) {
  await page.locator("#find-player").fill(name);
  await page.locator("#find-player").press("Enter");
}

// These two come first, while the cluster has no other boards.
test("game_without_board_says_not_set_up_and_logs_detail", async (t) => {
  const page = await newTab(t);
  await page.goto(game);
  await sees(page, "The ranking is not set up yet. The game keeps trying.");
  await play(page, "Kim");
  await sees(page, "You caught 1. It does not count. The ranking is not set up yet.");
  await sees(page.locator("#standing"), "The ranking is not set up yet.");
  await logs(page, "unknown_board: ");
  assert.doesNotMatch(await page.locator("body").innerText(), /cannot be reached|unknown_board/);
});

test("page_opened_in_outage_recovers_and_opens_first_board_but_not_that_of_drill", async (t) => {
  await cluster.createBoard("dots", { operator: "sum", windows: ["week"], submission_bounds: { min: 0, max: 100 } });
  await cluster.createBoard("load");
  await admin.submit("load", "drill", 1);
  const page = await newTab(t);
  await signIn(page);
  // What a full budget for bytes refuses: the longest file, and long answers.
  await page.route("**/leaderboard.js", problem(503, "overloaded"), { times: 1 });
  await page.route("**/v1/**", problem(503, "overloaded"));
  await page.goto(cluster.balancer);
  await sees(page, "The service is busy.");
  await endFaults(page);
  await sees(page, "Nobody is on the board yet.");
  assert.equal(new URL(page.url()).search, "?board=dots");
  await cluster.createBoard("fresh");
  await page.clock.fastForward(20_000);
  await page.getByRole("link", { name: "fresh" }).waitFor();
});

test("page_scores_in_doubt_survive_their_tab_and_count_once", async (t) => {
  const page = await openBoard(t, "votes", { operator: "sum", bounds: { max: 50 } }, [{ player: "u1", score: 1 }]);
  await admin.setDisplayName("u1", "Ann");
  await add(page, "Ann", "99");
  await sees(page, "Not counted. The score is too low or too high for this board.");
  await page.route("**/scores", problem(503, "no_leader"));
  await page.route("**/scores", loseAnswer, { times: 1 });
  for (const score of [1, 2, 3, 4, 5, 6]) {
    await add(page, "Ann", `${score}`);
    await page.locator(".receipt").nth(score).waitFor();
  }
  await sees(page.locator("#receipt"), "Not confirmed yet. The service is not available at the moment.");
  assert.doesNotMatch(await page.locator("body").innerText(), /Nothing was added|`/);
  await page.locator("#receipt").scrollIntoViewIfNeeded();
  await checkPhone(page, "page-waiting");

  const next = await page.context().newPage();
  await page.close();
  await next.goto(`${cluster.balancer}/?board=votes`);
  await next.locator("#receipt[data-state=committed][data-total='22']").waitFor();
  assert.deepEqual(await scoreOf("votes", "u1"), [22]);

  await next.route("**/readyz?*", cut);
  await add(next, "Ann", "7");
  await sees(next, "It stays on this device");
  await expireStoredScores(next);
  await next.goto("about:blank");
  await endFaults(next);
  await next.goto(`${cluster.balancer}/?board=votes`);
  await sees(next, "It may have counted, but the service can no longer tell.");
  for (const [score, total] of [[1, 23], [2, 25], [3, 28], [4, 32]]) {
    await add(next, "Ann", `${score}`);
    await next.locator(`#receipt[data-total='${total}']`).waitFor();
  }
  await next.getByRole("button", { name: "Dismiss" }).click();
  assert.equal(await storedScores(next), 0);
});

test("page_scores_go_only_with_credential_of_owner_and_not_after_403_or_stop", async (t) => {
  const page = await openBoard(t, "owners", { operator: "sum" }, [{ player: "zoë", score: 1 }, { player: "bob", score: 1 }]);
  const token = cluster.sign("zoë", "owners");
  const useKey = (key) => page.evaluate((key) => {
    document.querySelector("#key").value = key;
    document.querySelector("#key-form").requestSubmit();
  }, key);
  await page.locator("#player").waitFor();
  await useKey(token);
  await add(page, "bob", "100");
  await sees(page.locator("#receipt"), "Refused. Your key does not allow this.");
  assert.equal(await storedScores(page), 0);

  await page.route("**/scores", (route) => (route.request().postDataJSON().score === 10 ? loseAnswer(route) : route.continue()));
  await add(page, "zoë", "10");
  await sees(page.locator("#receipt"), "Not confirmed yet.");
  await useKey(cluster.adminKey);
  await sees(page.locator("#receipt"), "It is sent again when you sign in as before.");
  await endFaults(page);
  await add(page, "zoë", "2");
  await page.locator("#receipt[data-total='13']").waitFor();
  await useKey(token);
  await page.locator(".receipt[data-replayed=true]").waitFor();

  await page.route("**/readyz?*", cut);
  await add(page, "zoë", "3");
  await page.getByRole("button", { name: "Stop sending" }).click();
  await sees(page.locator("#receipt"), "It is not sent again, but it may have counted.");
  assert.deepEqual([await storedScores(page), await scoreOf("owners", "zoë"), await scoreOf("owners", "bob")], [0, [13], [1]]);
});

test("page_in_outage_keeps_score_of_new_name_after_question", async (t) => {
  const page = await openBoard(t, "offline", { operator: "sum" }, [{ player: "u3", score: 1 }]);
  await admin.setDisplayName("u3", "Listed");
  await page.locator("#rows").getByText("Listed").waitFor();
  await page.route(/\/(v1|readyz)/, cut);
  for (const [name, id, guess] of [["Pia", "Pia", "it is a new player"], ["Listed", "u3", "you mean the player on this page"]]) {
    await add(page, name, "5");
    await sees(page, `If ${guess}`);
    await checkPhone(page, "page-question");
    await page.clock.fastForward(1000);
    await add(page, name, "5");
    await sees(page.locator(`#receipt[data-player=${id}]`), "It stays on this device");
  }
  await endFaults(page);
  await page.reload();
  await page.locator(".receipt[data-state=committed]").nth(1).waitFor();
  assert.deepEqual((await admin.top("offline")).rows.map((it) => [it.player, it.score]), [["u3", 6], ["Pia", 5]]);
});

test("page_score_settled_in_other_tab_has_receipt_with_board_and_season_in_both", async (t) => {
  const page = await openBoard(t, "weekly", { operator: "sum" }, [{ player: "veteran", score: 99 }]);
  await admin.updateBoard("weekly", { windows: ["week"] });
  await admin.submit("weekly", "pia", 1);
  const { season } = await admin.top("weekly", { season: "week" });
  await page.goto(`${cluster.balancer}/?board=weekly&season=week`);
  await page.locator("#rows > [data-player=pia]").waitFor();
  await page.route("**/readyz?*", cut);
  await add(page, "pia", "5");
  await sees(page, "Not confirmed yet.");
  const other = await page.context().newPage();
  await other.goto(`${cluster.balancer}/?board=default`);
  for (const tab of [other, page]) {
    await sees(tab.locator("#receipt"), "6 points, rank 1");
    await sees(tab.locator("#receipt"), `Board “weekly”, season ${season}`);
  }
  await checkPhone(other, "page-receipt");
});

test("page_with_wrong_key_says_so_forgets_it_and_shows_what_is_public", async (t) => {
  const service = await Cluster.start({ size: 1, isPublic: true });
  t.after(() => service.stop());
  for (const path of ["", "cluster"]) {
    const page = await newTab(t);
    await page.goto(`${service.balancer}/${path}#key=wrong`);
    await sees(page.locator("#key-error"), "This key is not valid.");
    assert.equal(await page.evaluate(() => sessionStorage.getItem("api-key")), null);

    // Here, the ranking is public, and the nodes are not.
    await page.locator(`#status[data-state=${path === "" ? "live" : "locked"}]`).waitFor();
    assert.ok(await page.locator("#key-error").isVisible());
  }
});

test("manual_gives_its_requests_only_an_address_of_this_machine", async (t) => {
  const page = await newTab(t);
  const commands = async () => (await page.locator("pre.command").allTextContents()).join("\n");
  await page.goto(`${cluster.balancer}/docs/seasons.md`);
  await sees(page.locator("#manual > #address:first-child"), "--endpoints");
  assert.ok((await commands()).includes(cluster.balancer));

  const remote = "http://scores.test";
  await page.route(`${remote}/**`, async (route) => {
    await route.fulfill({ response: await route.fetch({ url: route.request().url().replace(remote, cluster.balancer) }) });
  });
  await page.goto(`${remote}/docs/seasons.md`);
  assert.match(await commands(), /localhost:8080/);
  assert.doesNotMatch(await commands(), /scores\.test/);
  await endFaults(page);
});

test("page_file_fails_for_good_stops_reloading_and_says_so", async (t) => {
  const page = await newTab(t);
  let loads = 0;
  await page.route("**/app.js", (route) => ((loads += 1), route.abort()));
  await page.goto(cluster.balancer);
  const notice = page.getByText("A part of this page could not be loaded.");
  // A reload can interrupt either call.
  await until(() => page.clock.fastForward(6000).then(() => notice.isVisible()).catch(() => false));
  assert.equal(loads, 6);
});

test("page_find_takes_any_spelling_and_tells_of_outage", async (t) => {
  const others = Array.from({ length: 60 }, (_, at) => ({ player: `p${at}`, score: 10 + at }));
  const named = Object.entries({ alice: 99, Дмитрий: 1, Max: 2, u2: 3 }).map(([player, score]) => ({ player, score }));
  const page = await openBoard(t, "names", { operator: "sum" }, [...others, ...named]);
  await admin.setDisplayName("u2", "Maximilian");
  await page.locator("#rows > [data-player=alice]").waitFor();
  const isFound = (player) => page.locator(`#found[data-player='${player}'][data-rank]`).waitFor();
  for (const [name, player] of [["ALICE", "alice"], ["дмитрий", "Дмитрий"], ["max", "Max"]]) {
    await find(page, name);
    await isFound(player);
  }
  // A part of a name may mean somebody else, so the visitor chooses.
  for (const [part, player] of [["maxi", "u2"], ["ali", "alice"]]) {
    await find(page, part);
    await page.locator(`#match-list > [data-player=${player}] button`).click();
    await isFound(player);
  }
  await page.getByText("top 2%").waitFor();
  await page.route("**/around?*", problem(503, "no_leader"));
  await find(page, "maximilian");
  await page.getByText("Maximilian cannot be looked up.").first().waitFor();
  assert.equal(await page.locator("#spread-words").textContent(), "");
  await endFaults(page);
  await sees(page, "Maximilian has rank 62 of 64");
  await page.goto(`${cluster.balancer}/?board=default`);
  await page.getByText("No score for Maximilian was found here.").waitFor();
});

test("page_of_long_ranking_on_phone_keeps_ties_names_and_place", async (t) => {
  const scores = Array.from({ length: 1200 }, (_, at) => ({ player: `player ${at + 1}`, score: 9e15 - (at === 50 ? 49 : at) }));
  const page = await openBoard(t, "long", { operator: "best", ranking: "competition" }, scores);
  await find(page, "player 1100");
  await page.locator("#found[data-rank='1100']").waitFor();
  assert.equal(await page.locator("#rows .rank").last().textContent(), "=50");
  await checkPhone(page, "page-long", async () => {
    for (const row of ["#you", "#neighbours [data-me]", "#rows > :first-child", "#rows > :last-child"]) {
      const isReadable = await page.locator(row).evaluate((row) => {
        const [rank, name] = [row.querySelector(".rank"), row.querySelector(".name")];
        return rank.scrollWidth <= rank.clientWidth && name.clientWidth >= 64;
      });
      assert.ok(isReadable, row);
    }
  });
  const beginsInSight = async (player) => {
    const { y } = await page.locator(`#rows > [data-player='${player}']:first-child`).boundingBox();
    assert.ok(y > 0 && y < PHONE.height, `${player} at ${y}`);
  };
  await page.locator("#further").click();
  await beginsInSight("player 51");
  assert.deepEqual([await page.locator("#rows .rank").first().textContent(), await page.locator("#rows > *").count()], ["=50", 50]);
  await page.locator("#jump-rank").fill("700");
  await page.locator("#jump-rank").press("Enter");
  await beginsInSight("player 700");
});

test("page_of_times_refuses_negative_time_and_shows_no_rows_of_deleted_board", async (t) => {
  const page = await openBoard(t, "laps", { order: "asc", format: "time" }, [{ player: "ann", score: 61 }]);
  await page.getByLabel("Time", { exact: true }).waitFor();
  await add(page, "bob", "-5");
  await page.getByText("A time must be more than zero.").waitFor();
  await admin.deleteBoard("laps");
  await sees(page, "The board was deleted");
  await page.evaluate(() => new MutationObserver(() => (window.hasFlashed ||= !document.querySelector("#rows").hidden))
    .observe(document.querySelector("#rows"), { attributes: true }));
  await page.clock.runFor(3000);
  assert.ok(!(await page.evaluate(() => window.hasFlashed)) && (await page.locator("#rows").isHidden()));
});

test("game_opened_in_outage_recovers_and_keeps_rounds_until_settled", async (t) => {
  const page = await newTab(t);
  await page.route("**/login?*", cut);
  await page.goto(game);
  await sees(page, "The game cannot reach its server.");
  await checkPhone(page, "game-down");
  await page.route(`${cluster.balancer}/**`, cut);
  await page.unroute("**/login?*");
  await until(async () => (await page.clock.fastForward(5000), page.getByText("The ranking cannot be reached.").isVisible()));
  await logs(page, `--cors-origin ${new URL(game).origin}`);
  // The name needs a new token.
  await page.route("**/login?*", cut);
  await play(page, "Kim");
  await sees(page, "You caught 1. The server has not confirmed it yet. It stays on this device");
  await checkPhone(page, "game-waiting");
  await endFaults(page);
  await sees(page, "You caught 1. This week: 1,");
  await sees(page, "Live");

  await page.route("**/scores", loseAnswer);
  await play(page, "Kim");
  await until(async () => (await scoreOf("dots", "Kim"))[0] === 2);
  await play(page, "Kimberly Wolkenstein");
  await sees(page, "You caught 1 earlier. The server has not confirmed it yet.");
  await page.goto("about:blank");
  await endFaults(page);
  await page.goto(game);
  await sees(page, "You caught 1. This week: 3,");
  await sees(page, /You caught 1 earlier. (This week|Total): 2,/);
  await checkPhone(page, "game-saved");

  await page.route("**/readyz?*", cut);
  await play(page, "Kim");
  await sees(page, "It stays on this device");
  await expireStoredScores(page);
  await page.goto("about:blank");
  await endFaults(page);
  await page.goto(game);
  await sees(page, "You caught 1. It may have counted, but the server can no longer tell.");
  assert.deepEqual(await scoreOf("dots", "Kim"), [3]);
});

test("game_guest_without_storage_returns_by_cookie_and_remembers_refusal_for_ban", async (t) => {
  const page = await newTab(t);
  await page.goto(game);
  await play(page, "Lee");
  await sees(page, "This week: 1,");
  // A guest whose cookie has ended gets it again.
  await page.context().clearCookies();
  await page.reload();
  await page.locator("#around .me").waitFor();
  await page.evaluate(() => localStorage.clear());
  await page.reload();
  await play(page, "Lee");
  await sees(page, "This week: 2,");

  const [{ player }] = (await admin.search("dots", "Lee")).rows;
  await admin.ban(player);
  await play(page, "Lee");
  await sees(page, "You caught 1. It does not count. You are banned");
  await page.reload();
  await sees(page, "Your last round was refused: you were banned");
  await admin.unban(player);
  await play(page, "Lee");
  await sees(page, "This week: 3,");
  await page.getByText("Your last round was refused").waitFor({ state: "hidden" });
  assert.deepEqual(await scoreOf("dots", "Lee"), [3]);
});

test("game_player_hidden_or_banned_after_round_gets_no_advice_to_play", async (t) => {
  for (const [name, path, body] of [["Hal", "/v1/hidden/{player}", { reason: "Odd" }], ["Bea", "/v1/bans/{player}", {}]]) {
    const page = await newTab(t);
    await page.goto(game);
    await sees(page, "Play a round to get a rank.");
    await play(page, name);
    await page.locator("#around .me").waitFor();
    const [{ player }] = (await admin.search("dots", name)).rows;
    await admin.request("PUT", path, { params: { player }, body });
    await page.clock.fastForward(15_000);
    await page.locator("#around .me").waitFor({ state: "detached" });
    assert.doesNotMatch(await page.locator("body").innerText(), /Play a round|no rank|No scores/);
  }
});

test("game_round_settled_by_other_tab_shows_its_outcome", async (t) => {
  const page = await newTab(t);
  await page.route("**/readyz?*", cut);
  await page.goto(game);
  await play(page, "Tom");
  await sees(page, "not confirmed");
  const other = await page.context().newPage();
  await other.goto(game);
  await sees(other, "You caught 1. This week: 1,");
  await sees(page, "You caught 1. This week: 1,");
  assert.deepEqual(await scoreOf("dots", "Tom"), [1]);
  await admin.ban((await admin.search("dots", "Tom")).rows[0].player);
  await play(page, "Tom");
  await sees(page, "not confirmed");
  await other.reload();
  await sees(page, "You caught 1. It does not count. You are banned");
});

test("game_reloaded_while_login_is_down_shows_waiting_round", async (t) => {
  const page = await newTab(t);
  await page.route("**/readyz?*", cut);
  await page.goto(game);
  await play(page, "Uma");
  await sees(page, "not confirmed");
  await page.route("**/login?*", cut);
  await page.reload();
  await sees(page, "The game cannot reach its server.");
  await sees(page, "You caught 1. The server has not confirmed it yet. It stays on this device");
  await checkPhone(page, "game-login-down");
  await endFaults(page);
  await sees(page, "You caught 1. This week: 1,");
  assert.deepEqual(await scoreOf("dots", "Uma"), [1]);
});

test("game_player_overtaken_has_one_rank_in_both_tables", async (t) => {
  const page = await newTab(t);
  // Only the list may refresh the ranks.
  await page.addInitScript(() => (window.setInterval = () => {}));
  await page.goto(game);
  await play(page, "Vic");
  const rankIn = (table) => page.locator(`${table} .me td`).first().textContent();
  const before = Number(await rankIn("#around"));
  await admin.submit("dots", "rival", 50);
  await until(async () => (await Promise.all(["#top", "#around"].map(rankIn))).every((it) => it === `${before + 1}`));
});

test("game_name_that_ranking_does_not_take_is_told_and_held_key_catches_once", async (t) => {
  const page = await newTab(t);
  await page.goto(game);
  await play(page, "a\u200bb");
  await sees(page, "The ranking has not taken this name. Type it again");
  await checkPhone(page, "game-name");
  await page.getByLabel("Your name").fill("\u200fשרה");
  await page.getByRole("button", { name: "Play" }).click();
  await page.getByLabel("The dot").focus();
  for (let repeats = 0; repeats < 5; repeats++) await page.keyboard.down("Enter");
  await page.keyboard.up("Enter");
  await page.keyboard.press("Enter");
  await page.clock.fastForward(10_000);
  await sees(page, "You caught 2. This week: 3,");
  await page.locator("#around .me").getByText("שרה").waitFor();
  assert.equal(await page.locator("#notice").textContent(), "");
});

test("game_name_changed_by_other_tab_or_moderator_is_no_refusal", async (t) => {
  const page = await newTab(t);
  await page.goto(game);
  await play(page, "Ann");
  const showsName = (name) => page.locator("#around .me").getByText(name).waitFor();
  await showsName("Ann");

  const other = await page.context().newPage();
  await other.goto(game);
  await play(other, "Annie");
  await sees(other, "This week: 2,");
  await page.clock.fastForward(15_000);
  await showsName("Annie");
  assert.equal(await page.locator("#notice").textContent(), "");

  await admin.setDisplayName(await passingPlayer(t, "Annie"), "Guest 7");
  await page.clock.fastForward(15_000);
  await showsName("Guest 7");
  await other.locator("#around .me").getByText("Guest 7").waitFor();
  for (const tab of [page, other]) assert.equal(await tab.locator("#notice").textContent(), "");

  // Typing the name again would not help.
  await play(page, "Anna");
  await sees(page, "The ranking has not taken this name, and still shows you as “Guest 7”.");
});

test("game_round_counts_while_ranks_cannot_be_read_drops_advice_and_ban_notice", async (t) => {
  const page = await newTab(t);
  await page.goto(game);
  await sees(page, "Play a round to get a rank.");
  // The requests get no answer.
  await page.route("**/around?*", () => {});
  await play(page, "Noa");
  await sees(page, "You caught 1. This week: 1,");
  assert.doesNotMatch(await page.locator("#standing").textContent(), /Play a round/);

  await page.unrouteAll();
  const player = await passingPlayer(t, "Noa");
  await admin.ban(player);
  await page.reload();
  await play(page, "Noa");
  await sees(page, "Your last round was refused: you were banned");
  await page.route("**/around?*", () => {});
  await admin.unban(player);
  await play(page, "Noa");
  await sees(page, "You caught 1. This week: 2,");
  assert.equal(await page.locator("#notice").textContent(), "");
});

test("game_database_does_not_answer_shows_round_at_once_and_counts_it", async (t) => {
  const page = await newTab(t);
  await page.addInitScript(() => (indexedDB.open = () => ({})));
  await page.route("**/readyz?*", () => {});
  await page.goto(game);
  await play(page, "Oda");
  await sees(page, "You caught 1. Saving…");
  await page.unrouteAll();
  await sees(page, "You caught 1. This week: 1,");
  await passingPlayer(t, "Oda");
});

test("game_in_frame_of_other_site_keeps_round_or_says_what_browser_forbids", async (t) => {
  const site = (name, handler) => serve(t, handler).then((url) => url.replace("127.0.0.1", name));
  let headers = {};
  const host = await site("host.test", async ({ url }, outgoing) => {
    const text = await readFile(`game${url === "/" ? "/index.html" : url}`, "utf8");
    outgoing.writeHead(200, { "Content-Type": url === "/" ? "text/html" : "text/javascript", ...headers });
    outgoing.end(text.replace('content="login"', `content="${game}login"`));
  });
  const portal = await site("portal.test", ({ url }, outgoing) => outgoing.writeHead(200, { "Content-Type": "text/html" })
    .end(`<iframe src="${host}" width="340" height="600" ${url === "/sandbox" ? 'sandbox="allow-scripts"' : ""}></iframe>`));
  const page = await newTab(t);
  const frame = page.frameLocator("iframe");
  await page.route("**/scores", loseAnswer);
  await page.goto(portal);
  await play(page, "Zoë", frame);
  await sees(frame, "It stays on this device");
  await page.goto("about:blank");
  await endFaults(page);
  await page.goto(portal);
  await sees(frame, "You caught 1. This week: 1,");
  assert.equal(await frame.locator("#warning").textContent(), "");

  await page.goto(`${portal}/sandbox`);
  await sees(frame, "The game could not be loaded.");
  headers = { "Access-Control-Allow-Origin": "*" };
  await page.reload();
  await sees(frame, "This browser lets the game store nothing here.");
  await page.addInitScript(() => Object.defineProperty(navigator, "vendor", { value: "Apple Computer, Inc." }));
  await page.goto(portal);
  await sees(frame, "Inside another site, this browser forgets you when it closes.");
  headers = { "Content-Security-Policy": "connect-src 'self'" };
  await page.reload();
  await sees(frame, "This site does not let the game reach its server.");
});

// Last, because the clock cannot go back.
test("week_rolls_over_while_game_and_page_are_open_both_show_new_week", async (t) => {
  const [playing, watching] = [await newTab(t), await newTab(t)];
  await playing.goto(game);
  await play(playing, "Ravi");
  await sees(playing, "This week: 1,");
  await playing.locator("body:has(#top .me):has(#around .me)").waitFor();
  await signIn(watching);
  await watching.goto(`${cluster.balancer}/?board=dots&season=week`);
  await watching.locator("#rows").getByText("Ravi").waitFor();
  await watching.route("**/readyz?*", cut);
  await add(watching, "late", "5");
  await sees(watching, "Not confirmed yet.");

  setClock(aheadS + WEEK_S);
  await playing.locator("body:has(#top:empty):has(#around:empty)").waitFor();
  await sees(playing, "You caught 1. In a week that is over: 1,");
  await sees(playing, "Play a round to get a rank.");
  await playing.reload();
  await sees(playing, "Play a round to get a rank.");
  await endFaults(watching);
  await sees(watching, "Not counted. The season has ended.");
  await sees(watching, "Nobody is on the board yet.");
  await play(playing, "Ravi");
  await sees(playing, "You caught 1. This week: 1, rank 1 of 1.");
  await add(watching, "early", "5");
  await watching.locator("#rows > [data-player=early][data-rank='1']").waitFor();
  assert.deepEqual(await scoreOf("dots", "Ravi"), [2]);
});
