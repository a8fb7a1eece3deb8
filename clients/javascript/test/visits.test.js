// The example game and the service's pages in the engine in ENGINE. The tests of their details run only in Chromium.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { after, afterEach, before, test } from "node:test";
import { Browser } from "./engines.js";
import { Cluster, until } from "./servers.js";

/** @typedef {Awaited<ReturnType<Browser["openTab"]>>} Tab */

const { ENGINE, CLIENTS_PICTURES } = process.env;
const cluster = await Cluster.start({ size: 1 });
const admin = cluster.admin ?? assert.fail("A started cluster has a client.");
const browser = new Browser(ENGINE);
before(() => browser.start());
afterEach(() => browser.closeTabs());
after(() => browser.stop().finally(() => cluster.stop()));

/**
 * Waits until a visible element has this text.
 * @param {Tab} tab
 * @param {string} selector
 * @param {string} text
 */
async function sees(tab, selector, text) {
  const visibleText = (/** @type {string} */ css) => Array.from(document.querySelectorAll(css))
    .map((element) => (element instanceof HTMLElement && element.checkVisibility() ? element.innerText : "")).join("\n");
  await until(async () => (await tab.evaluate(visibleText, selector)).includes(text)).catch(async (cause) => {
    throw new Error(`${selector} lacks "${text}". The page says:\n${await tab.evaluate(visibleText, "body")}`, { cause });
  });
}

/**
 * Opens a page of the service as an admin.
 * @param {string} path
 */
async function visit(path) {
  const tab = await browser.openTab(`${cluster.balancer}/docs`);
  await tab.evaluate((key) => sessionStorage.setItem("api-key", key), cluster.adminKey ?? "");
  await tab.goto(cluster.balancer + path);
  await recordErrors(tab);
  return tab;
}

/**
 * WebDriver has no log of errors, so this misses those of the load. They show in what the page then lacks.
 * @param {Tab} tab
 */
function recordErrors(tab) {
  return tab.evaluate(() => {
    /** @type {string[]} */
    const errors = [];
    Object.assign(window, { errors });
    window.addEventListener("error", ({ message }) => errors.push(message));
    window.addEventListener("unhandledrejection", ({ reason }) => errors.push(`${reason}`));
  });
}

/**
 * @param {Tab} tab
 * @param {string} name Of its picture.
 */
async function checkPage(tab, name) {
  if (CLIENTS_PICTURES) await tab.screenshot(`${CLIENTS_PICTURES}/${ENGINE}-${name}.png`);
  assert.deepEqual(await tab.evaluate(() => Reflect.get(window, "errors")), []);
  assert.ok(await tab.evaluate(() => document.documentElement.scrollWidth <= innerWidth), "the page is too wide");
}

/**
 * Plays a round with one catch. One script does it, because a busy machine could outlast the round between two commands.
 * @param {Tab} tab
 */
async function play(tab) {
  await sees(tab, "#play:enabled", "Play");
  await tab.fill("input", "Ann");
  await tab.evaluate(() => {
    for (const id of ["play", "dot"]) document.getElementById(id)?.click();
  });
}

test("game_round_in_outage_and_reload_counts_once_for_same_guest", async (t) => {
  await admin.createBoard("dots", { operator: "sum", windows: ["week"] });
  const login = spawn("python3", ["game/server.py", cluster.secrets, "--port=0", `--service=${cluster.balancer}`], { stdio: ["ignore", "pipe", "ignore"] });
  t.after(() => login.kill());
  const game = `http://127.0.0.1:${/\d+/.exec(`${await once(login.stdout, "data")}`)}/`;

  const tab = await browser.openTab(game);
  await sees(tab, "#standing", "Play a round to get a rank.");
  await play(tab);
  await sees(tab, "#rounds", "You caught 1. This week: 1, rank 1 of 1.");
  await sees(tab, "#top .me", "Ann");

  await cluster.kill([cluster.balancer]);
  await play(tab);
  await sees(tab, "#rounds", "The server has not confirmed it yet. It stays on this device");
  await tab.goto("about:blank");
  await cluster.restart([cluster.balancer]);
  await tab.goto(game);
  await recordErrors(tab);
  await sees(tab, "#rounds", "You caught 1. This week:");
  await sees(tab, "#around .me", "Ann");
  await sees(tab, "#connection", "Live");
  assert.deepEqual((await admin.top("dots")).rows.map(({ score }) => score), [2]);
  await checkPage(tab, "game");
});

test("page_of_scores_takes_score_and_follows_ranking", async () => {
  await cluster.createBoard("cup");
  await admin.submit("cup", "bob", 1);
  const tab = await visit("/?board=cup");
  await sees(tab, "#rows", "bob");
  await tab.fill("#player", "bob");
  await tab.fill("#score", "41\n");
  await sees(tab, "#receipt", "42 points, rank 1");
  await admin.submit("cup", "eve", 7);
  await sees(tab, "#rows", "eve");

  const fadeOfFirstBoard = () => getComputedStyle(document.querySelectorAll("#boards")[0]).getPropertyValue("--before");
  assert.equal(await tab.evaluate(fadeOfFirstBoard), "0px");
  await checkPage(tab, "scores");
});

test("page_of_support_finds_and_hides_player", async () => {
  await admin.submit("default", "u1", 5);
  await admin.setDisplayName("u1", "Kenji");
  const tab = await visit("/support");
  await sees(tab, "#find", "Find");
  await tab.fill("#find-player", "kenj\n");
  await sees(tab, "#players", "Kenji");
  await tab.click("#players > [data-player=u1] a");
  await sees(tab, "[data-action=hide]", "Hide");
  await tab.click("[data-action=hide]");
  await sees(tab, "#go", "Hide");
  await tab.fill("#reason", "Odd");
  await tab.click("#go");
  await sees(tab, "#profile[data-hidden]", "Odd");
  await checkPage(tab, "support");
});

test("page_of_cluster_shows_leader", async () => {
  const tab = await visit("/cluster");
  await sees(tab, "#summary", "n1 leads");
  await sees(tab, "#nodes", "n1");
  await checkPage(tab, "cluster");
});

test("page_of_docs_shows_reference", async () => {
  const tab = await visit("/docs");
  await sees(tab, "#top .command", "curl ");
  await checkPage(tab, "docs");
});
