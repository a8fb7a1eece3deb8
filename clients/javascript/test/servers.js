// Real processes for the tests, and a proxy that fails on demand.
import { execFileSync, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer, request } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { Leaderboard } from "raft-leaderboard-client";

const PROGRAM = process.env.LEADERBOARD_PROGRAM;
let nextPort = Number(process.env.CLIENTS_PORT);
const address = () => `127.0.0.1:${nextPort++}`;

/** Waits until `condition` returns something, and returns that. */
export async function until(condition) {
  for (const deadline = Date.now() + 60_000; Date.now() < deadline; await sleep(20)) {
    const found = await condition();
    if (found) return found;
  }
  throw new Error(`Never came true: ${condition}`);
}

/** Nodes and a balancer, each known by its URL. */
export class Cluster {
  #dir = mkdtempSync(join(tmpdir(), "leaderboard-"));
  secrets = `${this.#dir}/secrets`;
  #commands = new Map();
  #processes = new Map();
  #env;

  constructor({ size = 3, isOpen = false, origin = "*", env = process.env } = {}) {
    this.#env = env;
    const options = ["--exit-with-stdin", "--log", "error", "--cors-origin", origin];
    if (isOpen) {
      options.push("--no-api-keys");
    } else {
      const made = spawnSync(PROGRAM, ["key", "new", "--name", "test", "--scope", "admin"], { encoding: "utf8" });
      this.adminKey = /lbk_\w+/.exec(made.stderr)[0];
      writeFileSync(`${this.#dir}/keys`, made.stdout);
      writeFileSync(this.secrets, this.#run("key", "new-secret", "--name", "test"), { mode: 0o600 });
      options.push("--api-keys", `${this.#dir}/keys`, "--token-keys", this.secrets);
    }
    const nodes = Array.from({ length: size }, (_, at) => ({ id: `${at + 1}`, http: address(), raft: address() }));
    const peers = nodes.map(({ id, raft }) => `${id}=${raft}`).join();
    for (const { id, http, raft } of nodes) {
      const own = ["--id", id, "--http", http, "--raft", raft, "--data-dir", `${this.#dir}/${id}`];
      this.#commands.set(`http://${http}`, ["node", ...own, "--peers", peers, ...options]);
    }
    this.nodes = [...this.#commands.keys()];
    const listen = address();
    this.balancer = `http://${listen}`;
    this.#commands.set(this.balancer, ["balancer", "--listen", listen, "--nodes", nodes.map((it) => it.http).join(), ...options]);
    this.urls = [this.balancer, ...this.nodes];
    this.admin = new Leaderboard(this.urls, { token: this.adminKey });
  }

  /** With the cluster's environment, which may set another clock. */
  #run(...args) {
    return execFileSync(PROGRAM, args, { env: this.#env, encoding: "utf8", stdio: "pipe" }).trim();
  }

  start(urls = this.urls) {
    return Promise.all(urls.map((url) => {
      const child = spawn(PROGRAM, this.#commands.get(url), { env: this.#env, stdio: ["pipe", "ignore", "inherit"] });
      this.#processes.set(url, child);
      return until(() => {
        if (child.exitCode !== null) throw new Error(`The process for ${url} has ended; its output is above.`);
        return fetch(`${url}/readyz`).then((it) => it.ok, () => false);
      });
    }));
  }

  async kill(urls) {
    const running = urls.map((url) => this.#processes.get(url)).filter((it) => it?.kill("SIGKILL"));
    await Promise.all(running.map((it) => once(it, "exit")));
  }

  async stop() {
    await this.kill(this.urls);
    rmSync(this.#dir, { recursive: true });
  }

  async leader() {
    const id = await until(async () => (await this.admin.request("GET", "/v1/cluster")).leader);
    return this.nodes[id - 1];
  }

  createBoard(board, rules = { operator: "sum" }) {
    return this.admin.request("PUT", "/v1/boards/{board}", { params: { board }, body: rules });
  }

  sign(player, board) {
    return this.#run("key", "sign", "--token-keys", this.secrets, "--player", player, "--board", board);
  }
}

/** A URL at which nothing listens. */
export const closedUrl = () => `http://${address()}`;

/** Starts an HTTP server that ends with the test, and returns its URL. */
export async function serve(test, handler) {
  const server = createServer(handler).listen(nextPort++, "127.0.0.1");
  await once(server, "listening");
  test.after(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${server.address().port}`;
}

/** Treats each request by the next of `steps`, and repeats the last. Passes on preflights and probes for CORS. `seen` has the headers. */
export async function proxy(test, upstream, ...steps) {
  const seen = [];
  const url = await serve(test, (incoming, outgoing) => {
    const { method, headers } = incoming;
    const forward = (then) => incoming.pipe(request(upstream + incoming.url, { method, headers, agent: false }, then).on("error", () => outgoing.destroy()));
    if (method === "OPTIONS" || incoming.url === "/livez") return pass(outgoing, forward);
    steps[Math.min(seen.push(headers), steps.length) - 1](outgoing, forward);
  });
  return { url, seen };
}

export const pass = (outgoing, forward) =>
  forward((answer) => answer.on("error", () => {}).pipe(outgoing.writeHead(answer.statusCode, answer.headers)));
export const loseAnswer = (outgoing, forward) => forward(() => outgoing.destroy());
export const hang = () => {};
export const answer = (status, body = "", headers = {}) => (outgoing) =>
  outgoing.writeHead(status, { "Access-Control-Allow-Origin": "*", ...headers }).end(body);
export const refuse = (status, code, retry, headers) =>
  answer(status, JSON.stringify({ code, detail: "", outcome: "not_applied", retry }), headers);
export const succeed = (index, headers) => answer(200, "{}", { "Raft-Index": index, ...headers });
/** Refuses a write's `Idempotency-Since`, and perhaps offers another. */
export const expire = (offer) => answer(
  409,
  JSON.stringify({ code: "idempotency_key_expired", detail: "", outcome: "unknown", retry: "never" }),
  offer && { "Idempotency-Since": offer },
);
/** The `Idempotency-Since` of each write that a proxy has seen. */
export const sinces = (seen) => seen.filter((it) => it["idempotency-key"]).map((it) => it["idempotency-since"] && Number(it["idempotency-since"]));

/** Passes on a stream up to its snapshot, and then keeps the connection open in silence. */
export const freezeAfterSnapshot = (outgoing, forward) => forward((stream) => {
  outgoing.writeHead(stream.statusCode, stream.headers);
  stream.on("error", () => {}).on("data", (bytes) => {
    outgoing.write(bytes);
    if (bytes.includes("event: snapshot")) stream.destroy();
  });
});
