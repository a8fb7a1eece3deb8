// Real processes for the tests, and a proxy that fails on demand.
import assert from "node:assert/strict";
import { execFileSync, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { globSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer, request } from "node:http";
import { createServer as createTlsServer } from "node:https";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { createGzip } from "node:zlib";
import { Leaderboard } from "raft-leaderboard-client";

const PROGRAM = process.env.LEADERBOARD_PROGRAM;
const LAUNCH = ["cluster", "--output=json", "--direct", "--no-backup", "--node-option=--log=error", "--balancer-option=--log=error"];
let nextPort = Number(process.env.CLIENTS_PORT);

/** Waits until `condition` returns something, and returns that. */
export async function until(condition) {
  for (const deadline = Date.now() + 60_000; Date.now() < deadline; await sleep(20)) {
    const found = await condition();
    if (found) return found;
  }
  throw new Error(`Never came true: ${condition}`);
}

const untilReady = (urls) => Promise.all(urls.map((url) => until(() => fetch(`${url}/readyz`).then((it) => it.ok, () => false))));

/** `leaderboard cluster`. Its nodes and its balancer are known by their URLs. */
export class Cluster {
  #dir = mkdtempSync(join(tmpdir(), "leaderboard-"));
  secrets = `${this.#dir}/secrets`;
  #env;
  #launcher;
  #answers;
  #exited;

  static async start(options) {
    const cluster = new Cluster();
    await cluster.#launch(options).catch((error) => cluster.stop().then(() => Promise.reject(error)));
    return cluster;
  }

  async #launch({ size = 3, isOpen = false, isPublic = false, origin = "*", env = process.env } = {}) {
    this.#env = env;
    const options = [`--nodes=${size}`, `--base-port=${nextPort}`, `--data-dir=${this.#dir}`, `--cors-origin=${origin}`];
    nextPort += 1 + size;
    options.push(...(isOpen ? ["--no-api-keys"] : this.#createKeys()));
    if (isPublic) options.push("--public-rankings");
    this.#launcher = spawn(PROGRAM, [...LAUNCH, ...options], { env, stdio: ["pipe", "pipe", "inherit"] });
    this.#exited = once(this.#launcher, "exit");
    this.#answers = createInterface(this.#launcher.stdout)[Symbol.asyncIterator]();
    const { balancer, nodes } = await this.#nextAnswer();
    this.urls = [balancer, ...nodes].map((it) => `http://${it.http}`);
    this.balancer = this.urls[0];
    this.admin = new Leaderboard(this.urls, { token: this.adminKey });
    await untilReady(this.urls);
  }

  /** Returns the options that name them. */
  #createKeys() {
    const made = spawnSync(PROGRAM, ["key", "new", "--name", "test", "--scope", "admin"], { encoding: "utf8" });
    this.adminKey = /lbk_\w+/.exec(made.stderr)[0];
    writeFileSync(`${this.#dir}/keys`, made.stdout);
    writeFileSync(this.secrets, this.#run("key", "new-secret", "--name", "test"), { mode: 0o600 });
    return [`--api-keys=${this.#dir}/keys`, `--api-key=${this.adminKey}`, `--token-keys=${this.secrets}`];
  }

  /** With the cluster's environment, which may set another clock. */
  #run(...args) {
    return execFileSync(PROGRAM, args, { env: this.#env, encoding: "utf8", stdio: "pipe" }).trim();
  }

  async #nextAnswer() {
    const { value } = await this.#answers.next();
    return JSON.parse(value ?? assert.fail("The cluster has ended; its output is above."));
  }

  async #command(verb, urls) {
    for (const url of urls) this.#launcher.stdin.write(`${verb} ${this.urls.indexOf(url) || "b"}\n`);
    for (const answer of await Promise.all(urls.map(() => this.#nextAnswer()))) assert.equal(answer.refused, null);
  }

  kill(urls) {
    return this.#command("kill", urls);
  }

  async restart(urls) {
    await this.#command("restart", urls);
    await untilReady(urls);
  }

  /** Also prints the errors that the processes have logged. */
  async stop() {
    this.#launcher?.stdin.end();
    await this.#exited;
    for (const log of globSync(`${this.#dir}/*.log`)) process.stderr.write(readFileSync(log));
    rmSync(this.#dir, { recursive: true });
  }

  async leader() {
    const id = await until(async () => (await this.admin.request("GET", "/v1/cluster")).leader);
    return this.urls[id];
  }

  createBoard(board, rules = { operator: "sum" }) {
    return this.admin.request("PUT", "/v1/boards/{board}", { params: { board }, body: rules });
  }

  sign(player, board) {
    return this.#run("key", "sign", "--token-keys", this.secrets, "--player", player, "--board", board);
  }
}

/** A URL at which nothing listens. */
export const closedUrl = () => `http://127.0.0.1:${nextPort++}`;

/** Starts an HTTP server that ends with the test, and returns its URL. */
export async function serve(test, handler) {
  return `http://127.0.0.1:${await listen(test, createServer(handler))}`;
}

/** Returns the port. */
async function listen(test, server) {
  await once(server.listen(nextPort++, "127.0.0.1"), "listening");
  test.after(() => server.close().closeAllConnections());
  return server.address().port;
}

/** A certificate for `host` from a new authority, whose file is `ca`. */
export function certify(test, host = "127.0.0.1") {
  const dir = mkdtempSync(join(tmpdir(), "certificates-"));
  test.after(() => rmSync(dir, { recursive: true }));
  execFileSync(PROGRAM, ["certs", "--out", dir, "--http", host], { stdio: "pipe" });
  return { ca: `${dir}/ca.pem`, cert: readFileSync(`${dir}/http.pem`), key: readFileSync(`${dir}/http.key`) };
}

/** Treats each request by the next of `steps`, and repeats the last. Passes on preflights and probes for CORS. `seen` has the headers. */
export async function proxy(test, upstream, ...steps) {
  const seen = [];
  return { url: await serve(test, treatBySteps(upstream, steps, seen)), seen };
}

/** Like `proxy`, with TLS. `present` changes its certificate, and `connections` counts the attempts to reach it. */
export async function tlsProxy(test, upstream, { cert, key }, ...steps) {
  const seen = [];
  const server = createTlsServer({ cert, key }, treatBySteps(upstream, steps, seen));
  const present = ({ cert, key }) => server.setSecureContext({ cert, key });
  const started = { url: `https://127.0.0.1:${await listen(test, server)}`, seen, present, connections: 0 };
  server.on("connection", () => started.connections++);
  return started;
}

function treatBySteps(upstream, steps, seen) {
  return (incoming, outgoing) => {
    const { method, headers } = incoming;
    const forward = (then) => incoming.pipe(request(upstream + incoming.url, { method, headers, agent: false }, then).on("error", () => outgoing.destroy()));
    if (method === "OPTIONS" || incoming.url === "/livez") return pass(outgoing, forward);
    steps[Math.min(seen.push(headers), steps.length) - 1](outgoing, forward);
  };
}

export const pass = (outgoing, forward) =>
  forward((answer) => answer.on("error", () => {}).pipe(outgoing.writeHead(answer.statusCode, answer.headers)));
/** Compresses the answer, and so weakens its `ETag`, as nginx does. */
export const compress = (outgoing, forward) => forward((answer) => {
  const headers = { ...answer.headers, "content-encoding": "gzip", ...(answer.headers.etag && { etag: `W/${answer.headers.etag}` }) };
  delete headers["content-length"];
  answer.pipe(createGzip()).pipe(outgoing.writeHead(answer.statusCode, headers));
});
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
