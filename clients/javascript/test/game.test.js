// The example game, put online as docs/one-machine.md says.
import assert from "node:assert/strict";
import { createHash, randomBytes } from "node:crypto";
import { mkdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { Agent } from "node:https";
import { createRequire } from "node:module";
import { after, before, test } from "node:test";
import { commands, Machine } from "./machine.js";
import { serve } from "./servers.js";

const { chromium } = createRequire(import.meta.url)("playwright-core");
const machine = new Machine();
const rules = [`MAP game.example:443 127.0.0.1:${machine.ports[443]}`, `MAP game.example:80 127.0.0.1:${machine.ports[80]}`, "MAP *.example 127.0.0.1"];
const browser = await chromium.launch({
  executablePath: process.env.CHROMIUM,
  // The empty list replaces Playwright's, which takes from frames the partitioned storage that Chromium gives them.
  args: [`--host-resolver-rules=${rules}, MAP * ~NOTFOUND`, "--no-proxy-server", "--disable-quic", "--disable-features="],
});
before(() => machine.start());
after(() => browser.close().finally(() => machine.stop()));

const newSecret = () => randomBytes(16).toString("hex");
const idOf = (secret) => createHash("sha256").update(secret).digest("hex").slice(0, 24);
const logIn = (secret, options) => machine.ask("POST", "/login", { body: JSON.stringify({ secret }), ...options });
const bearer = (token) => ({ Authorization: `Bearer ${token}`, "Content-Type": "application/json" });
const times = (count, act) => Promise.all(Array.from({ length: count }, act));
const statuses = (answers) => [...new Set(answers.map((it) => it.statusCode))].sort();

async function rowsOf(name) {
  const { text } = await machine.ask("GET", "/v1/boards/dots/top?n=100", { headers: bearer(machine.adminKey) });
  return JSON.parse(text).rows.filter((it) => it.display_name === name);
}

async function newDevice(t) {
  const context = await browser.newContext({ ignoreHTTPSErrors: true });
  t.after(() => context.close());
  await context.clock.install();
  return context.newPage();
}

/** Serves the game's files, as a host does that runs no programs. */
async function staticHost(t, login = "https://game.example/login") {
  const url = await serve(t, async ({ method, url }, outgoing) => {
    if (method !== "GET") return outgoing.writeHead(405).end();
    const text = await readFile(`game${url === "/" ? "/index.html" : url}`, "utf8");
    outgoing.writeHead(200, { "Content-Type": url === "/" ? "text/html" : "text/javascript", "Access-Control-Allow-Origin": "*" });
    outgoing.end(text.replace('content="login"', `content="${login}"`));
  });
  return url.replace("127.0.0.1", "static.example");
}

async function portal(t, game, attributes = "") {
  const html = `<h1>A portal</h1><iframe src="${game}" width="900" height="600" ${attributes}></iframe>`;
  const url = await serve(t, (_, outgoing) => outgoing.writeHead(200, { "Content-Type": "text/html" }).end(html));
  return url.replace("127.0.0.1", "portal.example");
}

/** Plays a round with one catch, after which the player must have `total`. */
async function play(page, name, total) {
  const game = page.frames().at(-1);
  await game.getByLabel("Your name").fill(name);
  await game.getByRole("button", { name: "Play" }).click();
  await game.getByLabel("The dot").click();
  await page.clock.fastForward(10_000);
  await game.getByText(`You caught 1. This week: ${total},`).waitFor();
  await game.locator("#top .me").getByRole("cell", { name }).waitFor();
}

test("page_has_at_most_fifteen_commands_and_keeps_secrets_private", async () => {
  assert.ok(commands.length <= 15 && !commands.some((it) => /&&|;/.test(it)));
  for (const name of ["admin.key", "backup.env", "token-keys"]) assert.equal(statSync(`${machine.root}/etc/leaderboard/${name}`).mode & 0o077, 0);
  assert.equal((await machine.ask("GET", "/server.py", { headers: bearer(machine.adminKey) })).statusCode, 404);
});

for (const [name, place] of Object.entries({
  own_server: () => "http://game.example",
  static_host: staticHost,
  frame: (t) => portal(t, "https://game.example"),
  static_frame: async (t) => portal(t, await staticHost(t)),
})) {
  test(`game_on_${name}_after_reload_has_one_guest`, async (t) => {
    const page = await newDevice(t);
    const secrets = new Set();
    page.on("request", (it) => it.url().includes("/login") && secrets.add(JSON.parse(it.postData()).secret));
    await page.goto(await place(t));
    await play(page, name, 1);
    await page.reload();
    await play(page, name, 2);
    if (process.env.CLIENTS_PICTURES) await page.screenshot({ path: `${process.env.CLIENTS_PICTURES}/${name}.png` });
    assert.deepEqual((await rowsOf(name)).map((it) => [it.player, it.score]), [...secrets].map((it) => [idOf(it), 2]));
    assert.ok(!(machine.output + readFileSync(`${machine.root}/access.log`, "utf8")).includes([...secrets][0]));
  });
}

test("game_without_storage_keeps_guest_until_reload", async (t) => {
  const page = await newDevice(t);
  await page.goto(await portal(t, await staticHost(t), 'sandbox="allow-scripts"'));
  await assert.rejects(page.frames()[1].evaluate(() => localStorage), /SecurityError/);
  await play(page, "Kim", 1);
  await play(page, "Lee", 2);
  await page.reload();
  await play(page, "Max", 1);
});

test("guest_with_cookie_of_sibling_host_gets_own_id", async (t) => {
  const [page, planted] = [await newDevice(t), newSecret()];
  const names = ["guest", "guest-dedc99f5c08476e4"];
  await page.context().addCookies(names.map((name) => ({ name, value: planted, domain: ".game.example", path: "/" })));
  await page.goto("https://game.example");
  await play(page, "Ann", 1);
  assert.deepEqual((await rowsOf("Ann")).map((it) => it.player === idOf(planted)), [false]);
});

test("game_on_static_host_without_login_says_so", async (t) => {
  const page = await newDevice(t);
  const warning = page.waitForEvent("console", (it) => it.text().includes("The login failed with status 405. Check its URL in index.html."));
  await page.goto(await staticHost(t, "login"));
  await Promise.all([warning, page.getByText("The game cannot reach its server.").waitFor()]);
});

test("guest_plays_only_as_itself_and_within_bounds", async () => {
  const { player, token } = JSON.parse((await logIn(newSecret())).text);
  for (const secret of [player, "a".repeat(31), "a".repeat(129), `${newSecret()}\n`, 1e40, [newSecret()], undefined]) {
    assert.equal((await logIn(secret)).statusCode, 400, `${secret}`);
  }
  assert.equal((await machine.ask("POST", `/login?secret=${newSecret()}`)).statusCode, 400);
  const submit = async (player, score) => (await machine.ask("POST", "/v1/boards/dots/scores", { headers: bearer(token), body: JSON.stringify({ player, score }) })).statusCode;
  assert.deepEqual([await submit(idOf(newSecret()), 1), await submit(player, 101), await submit(player, 0)], [403, 422, 200]);
});

test("nginx_serves_proofs_of_certbot_and_passes_paths_unchanged", async () => {
  mkdirSync(`${machine.root}/var/www/html/.well-known/acme-challenge`, { recursive: true });
  writeFileSync(`${machine.root}/var/www/html/.well-known/acme-challenge/name`, "proof");
  assert.equal((await machine.ask("GET", "/.well-known/acme-challenge/name")).text, "proof");
  assert.equal(JSON.parse((await machine.ask("PUT", "/v1/bans/a%2Fb", { headers: bearer(machine.adminKey) })).text).player, "a/b");
});

test("pages_for_staff_share_no_origin_and_no_file_with_game", async () => {
  writeFileSync(`${machine.root}/var/www/html/words.js`, "// of the game");
  for (const path of ["/support", "/cluster", "/docs", "/key.js", "/v1/../support", "/support/../v1/../support"]) {
    assert.equal((await machine.ask("GET", path)).statusCode, 404, path);
  }
  const tunnel = `http://127.0.0.1:${machine.ports[8081]}`;
  assert.equal((await fetch(`${tunnel}/support`)).status, 200);
  assert.notEqual(await (await fetch(`${tunnel}/words.js`)).text(), (await machine.ask("GET", "/words.js")).text);
  const headers = { ...bearer(machine.adminKey), Origin: tunnel };
  assert.equal((await fetch(`${tunnel}/v1/bans/cheat`, { method: "PUT", headers })).status, 200);
});

test("nginx_admits_classroom_and_limits_each_address", async (t) => {
  const agent = new Agent({ keepAlive: true, maxSockets: 10 });
  t.after(() => agent.destroy());
  const options = { from: "127.0.0.2", agent };
  const logins = await times(80, () => logIn(newSecret(), options));
  assert.deepEqual(statuses(logins), [200]);
  const refused = (await times(200, () => logIn(newSecret(), options))).find((it) => it.statusCode === 429);
  assert.deepEqual([JSON.parse(refused.text).outcome, refused.headers["access-control-allow-origin"]], ["not_applied", "*"]);

  const read = () => machine.ask("GET", "/livez", options);
  assert.deepEqual(statuses(await times(600, read)), [200]);
  assert.deepEqual(statuses([(await times(3000, read)).find((it) => it.statusCode !== 200)]), [429]);

  const follow = (_, at) => machine.open("GET", "/v1/boards/dots/stream", { from: "127.0.0.3", headers: bearer(JSON.parse(logins[at % 80].text).token) });
  const streams = await times(160, follow);
  assert.deepEqual([200, 429].map((status) => streams.filter((it) => it.statusCode === status).length), [150, 10]);
  assert.equal((await logIn(newSecret())).statusCode, 200);
  for (const stream of streams) stream.destroy();
});
