import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import { after, test } from "node:test";
import { getCACertificates, setDefaultCACertificates } from "node:tls";
import { inspect, isDeepStrictEqual, promisify } from "node:util";
import { Leaderboard, LeaderboardError } from "raft-leaderboard-client";
import { describeMethods } from "./methods.js";
import {
  answer, certify, closedUrl, Cluster, compress, expire, freezeAfterSnapshot, hang, loseAnswer, pass, proxy, refuse, sinces, succeed, tlsProxy, until,
} from "./servers.js";

const cluster = await Cluster.start();
const { admin, balancer } = cluster;
const connect = (endpoints, options) => new Leaderboard(endpoints, { token: cluster.adminKey, ...options });
const scoreOf = async (player) => (await admin.player("default", player)).score;
const failure = (promise) => promise.then((it) => assert.fail(`succeeded: ${JSON.stringify(it)}`), (error) => error);
const keysOf = (...proxies) => new Set(proxies.flatMap(({ seen }) => seen.map((it) => it["idempotency-key"])));

/** Follows a board until the test ends. `last` is the latest list. */
function watch(t, client, board, options) {
  const stop = new AbortController();
  const watched = {};
  const done = (async () => {
    for await (watched.last of client.follow(board, { ...options, signal: stop.signal }));
  })();
  t.after(() => (stop.abort(), done));
  return watched;
}

/** Trusts the authority of a certificate until the test ends. */
function trust(t, { ca }) {
  const before = getCACertificates();
  setDefaultCACertificates([readFileSync(ca)]);
  t.after(() => setDefaultCACertificates(before));
}

after(() => cluster.stop());

test("submit_answer_lost_counts_once_with_one_key_at_all_endpoints", async (t) => {
  const [first, second] = [await proxy(t, balancer, loseAnswer), await proxy(t, balancer, answer(502, "<html>"), hang, pass)];
  await connect([first.url, closedUrl(), second.url], { attemptMs: 3000, timeoutMs: 120_000 }).submit("default", "once", 5);
  assert.equal(await scoreOf("once"), 5);
  assert.equal(keysOf(first, second).size, 1);
});

test("submit_by_default_leaves_time_for_four_syncs_of_two_seconds", async (t) => {
  const { url, seen } = await proxy(t, balancer, pass);
  await connect(url).submit("default", "patient", 1);
  assert.equal(seen.at(-1)["request-timeout"], "8000ms");
});

test("call_after_one_that_ran_out_of_time_begins_at_next_endpoint", async (t) => {
  for (const hasSignal of [false, true]) {
    const [hung, next] = [await proxy(t, balancer, hang), await proxy(t, balancer, hang)];
    const client = connect([hung.url, next.url], hasSignal ? {} : { timeoutMs: 300 });
    const call = () => failure(client.top("default", hasSignal ? { signal: AbortSignal.timeout(300) } : {}));
    await until(async () => (await call(), next.seen.length > 0));
  }
});

test("submit_refused_after_lost_answer_stays_unknown_until_repeated", async (t) => {
  const { url } = await proxy(t, balancer, loseAnswer, refuse(503, "no_leader", "safe"), refuse(401, "key_required", "never"));
  const error = await failure(connect(url).submit("default", "doubt", 5));
  assert.ok(error instanceof LeaderboardError);
  assert.deepEqual([error.code, error.outcome], ["key_required", "unknown"]);
  await assert.rejects(connect(url).submit("default", "doubt", 5, { key: error.key }), { outcome: "unknown" });
  await admin.submit("default", "doubt", 5, { key: error.key });
  assert.equal(await scoreOf("doubt"), 5);
});

test("submit_recorded_refusal_after_lost_answer_is_not_applied", async (t) => {
  const { url } = await proxy(t, balancer, loseAnswer, pass);
  await assert.rejects(connect(url).submit("missing", "alice", 1), { code: "unknown_board", outcome: "not_applied" });
});

test("submit_many_unrecorded_refusals_settle_only_a_first_attempt", async (t) => {
  const scores = [{ player: "", score: 1 }];
  assert.equal((await admin.submitMany("default", scores))[0].error.code, "invalid_name");
  const { url } = await proxy(t, balancer, loseAnswer, pass);
  await assert.rejects(connect(url).submitMany("default", scores), { outcome: "unknown" });
});

test("submit_connection_refused_leaves_no_doubt", async () => {
  await assert.rejects(connect([closedUrl(), balancer]).submit("default", "", 1), { code: "invalid_name", outcome: "not_applied" });
});

test("deadline_passed_without_answer_leaves_only_a_write_unknown", async (t) => {
  const { url } = await proxy(t, balancer, hang);
  await assert.rejects(connect(url, { timeoutMs: 300 }).submit("default", "a", 1), { outcome: "unknown", retry: "same_key_only" });
  await assert.rejects(connect(url, { timeoutMs: 300 }).top("default"), { outcome: "not_applied", key: undefined });
});

test("submit_in_doubt_after_suspension_is_not_repeated", async (t) => {
  const suspend = (outgoing, forward) => {
    t.mock.timers.enable({ apis: ["Date"], now: Date.now() + 3_600_000 });
    loseAnswer(outgoing, forward);
  };
  const { url, seen } = await proxy(t, balancer, suspend, pass);
  await assert.rejects(connect(url).submit("default", "a", 1), { outcome: "unknown" });
  assert.equal(seen.length, 1);
});

test("submit_aborted_in_flight_is_unknown", async (t) => {
  const stop = new AbortController();
  const { url, seen } = await proxy(t, balancer, () => stop.abort());
  const error = await failure(connect(url).submit("default", "a", 1, { signal: stop.signal }));
  assert.deepEqual([error.code, error.outcome, error.key], ["aborted", "unknown", seen[0]["idempotency-key"]]);
  await assert.rejects(connect(url).submit("default", "a", 1, { signal: stop.signal }), { code: "aborted", outcome: "not_applied" });
});

test("since_is_highest_index_of_confirmed_answers", async (t) => {
  const [stranger, busy] = [succeed(50, { "Raft-Cluster": "unconfirmed" }), refuse(503, "no_leader", "safe", { "Raft-Index": 9 })];
  const { url, seen } = await proxy(t, balancer, succeed(7), succeed(5), stranger, busy, succeed(10));
  const client = connect(url);
  for (let calls = 0; calls < 4; calls++) await client.submit("default", "a", 1);
  assert.deepEqual(sinces(seen), [undefined, 7, 7, 7, 9]);
});

test("since_after_stream_event_is_its_index", async (t) => {
  await cluster.createBoard("events");
  const { url, seen } = await proxy(t, balancer, pass);
  const client = connect(url);
  const lists = client.follow("events");
  await lists.next();
  await admin.submit("events", "a", 1);
  const { index } = (await lists.next()).value;
  await lists.return();
  await client.submit("events", "a", 1);
  assert.deepEqual(sinces(seen), [index]);
});

test("since_in_doubt_is_frozen_and_not_renewed", async (t) => {
  for (const [first, since] of [[succeed(7), 7], [answer(200, "{}"), undefined]]) {
    const { url, seen } = await proxy(t, balancer, first, answer(502), refuse(503, "no_leader", "safe", { "Raft-Index": 9 }), expire(20));
    const client = connect(url);
    await client.top("default");
    await assert.rejects(client.submit("default", "a", 1), { outcome: "unknown", retry: "never", since });
    assert.deepEqual(sinces(seen), [since, since, since]);
  }
});

test("since_beyond_the_log_is_renewed_and_counts_once", async (t) => {
  for (const key of [undefined, "own-key"]) {
    const { url, seen } = await proxy(t, balancer, succeed(1e9), pass);
    const client = connect(url);
    await client.top("default");
    assert.equal((await client.submit("default", `renewed ${key}`, 5, { key })).score, 5);
    assert.deepEqual(sinces(seen).map((it) => it === 1e9), [true, false]);
    assert.equal(keysOf({ seen: seen.slice(1) }).size, 1);
  }
});

test("since_expired_without_offer_or_too_often_is_unknown", async (t) => {
  for (const [offer, sent] of [[undefined, [undefined]], [3, [undefined, 3, 3, 3]]]) {
    const { url, seen } = await proxy(t, balancer, expire(offer));
    await assert.rejects(connect(url).submit("default", "a", 1), { outcome: "unknown", retry: "never" });
    assert.deepEqual(sinces(seen), sent);
  }
});

test("since_of_caller_is_never_renewed", async (t) => {
  const { url, seen } = await proxy(t, balancer, succeed(7), expire(20));
  const client = connect(url);
  await client.top("default");
  await assert.rejects(client.submit("default", "a", 1, { key: "k", since: 0 }), { outcome: "unknown", since: 0 });
  await assert.rejects(client.submitMany("default", [], { key: "k", since: 3 }), { since: 3 });
  assert.deepEqual(sinces(seen), [0, 3]);
  await assert.rejects(client.submit("default", "a", 1, { since: 3 }), TypeError);
});

test("since_after_idle_time_is_refreshed_if_possible", async (t) => {
  t.mock.timers.enable({ apis: ["Date"], now: Date.now() });
  for (const [refresh, isNewer] of [[pass, true], [hang, false]]) {
    const { url, seen } = await proxy(t, balancer, succeed(0), refresh, succeed(0));
    const client = connect(url, { timeoutMs: isNewer ? 30_000 : 2000 });
    await client.top("default");
    t.mock.timers.tick(61_000);
    for (let calls = 0; calls < 2; calls++) await client.submit("default", "a", 1);
    assert.deepEqual(seen.map((it) => "authorization" in it), [true, false, true, true]);
    assert.equal(sinces(seen)[0] > 0, isNewer);
  }
});

test("retry_never_or_retry_after_beyond_deadline_sends_once", async (t) => {
  for (const step of [refuse(422, "invalid_name", "never"), refuse(429, "too_many_requests", "safe", { "Retry-After": "3600" })]) {
    const { url, seen } = await proxy(t, balancer, step);
    await assert.rejects(connect(url).submit("default", "a", 1), { outcome: "not_applied" });
    assert.equal(seen.length, 1);
  }
});

test("operator_request_answer_lost_is_not_repeated", async (t) => {
  const { url } = await proxy(t, balancer, loseAnswer, pass);
  await assert.rejects(connect(url).request("POST", "/v1/snapshots"), { outcome: "unknown", retry: "never" });
});

test("redirect_to_other_origin_is_not_followed", async (t) => {
  const other = await proxy(t, balancer, pass);
  const { url } = await proxy(t, balancer, answer(307, "", { Location: `${other.url}/v1/boards/default/top` }));
  await assert.rejects(connect(url).top("default"), { code: "unexpected_response", status: 307 });
  await assert.rejects(connect(url).follow("default").next(), { code: "unexpected_response" });
  assert.deepEqual(other.seen, []);
});

test("token_function_failed_or_refused_is_called_again", async () => {
  const tokens = [undefined, "expired", cluster.sign("holder", "default")];
  const client = connect(balancer, { token: async () => tokens.shift() });
  await client.submit("default", "holder", 1);
  assert.equal((await client.submit("default", "holder", 1)).score, 2);
  await assert.rejects(client.submit("default", "other", 1), { code: "scope_required" });
  await assert.rejects(connect(balancer, { token: () => "wrong" }).top("default"), { code: "key_required" });
  await assert.rejects(connect(balancer, { token: () => new Promise(hang), timeoutMs: 200 }).top("default"), { code: "no_token" });
});

test("names_with_url_syntax_reach_their_player", async () => {
  const board = "a/b %?";
  await cluster.createBoard(board);
  for (const [at, name] of ["...", "-", "/", "%", "%2e", "a//b", "a+b c", "?x=1#&", "\\", "{board}", "$&", "zoë🎲"].entries()) {
    await admin.submit(board, name, at);
    const { player, score } = await admin.player(board, name, { season: "all" });
    assert.deepEqual([player, score], [name, at]);
  }
  await admin.request("DELETE", "/v1/boards/{board}/players/{player}", { params: { board, player: "/" } });
  for (const name of ["/", ".."]) await assert.rejects(admin.player(board, name), { code: "unknown_player" });
  await assert.rejects(admin.submit(board, "a/../b", 1), { code: "invalid_name" });
});

test("player_name_on_every_route_stays_out_of_the_path", async (t) => {
  const paths = [];
  const record = (outgoing, forward) => (paths.push(outgoing.req.url.split("?")[0]), pass(outgoing, forward));
  const client = connect((await proxy(t, balancer, record)).url);
  const params = { player: "a/boards/zoe\u0308" };
  const onBoard = { params: { ...params, board: "default" } };
  await client.request("PUT", "/v1/boards/{board}/players/{player}", { ...onBoard, body: { score: 1 } });
  await client.request("GET", "/v1/boards/{board}/players/{player}/around", onBoard);
  await client.request("PATCH", "/v1/players/{player}", { params: { player: params.player.normalize() }, body: { player: "AC/DC" } });
  await client.request("PUT", "/v1/bans/{player}", { params });
  assert.deepEqual(paths, ["/v1/boards/default/players/-", "/v1/boards/default/players/-/around", "/v1/players/-", "/v1/bans/-"]);
});

test("answer_about_other_player_or_board_is_refused", async (t) => {
  const client = connect((await proxy(t, balancer, answer(200, '{"board":"cup","player":"bob"}'))).url);
  await assert.rejects(client.player("cup", "alice"), { code: "unexpected_response" });
  await assert.rejects(client.top("/cup"), { code: "unexpected_response" });
  const erased = client.request("DELETE", "/v1/players/{player}", { params: { player: "alice" } });
  await assert.rejects(erased, { code: "unexpected_response", outcome: "unknown", retry: "never" });
});

test("board_deletion_answered_about_player_is_refused", async (t) => {
  const client = connect((await proxy(t, balancer, answer(200, '{"player":"al","removed":1}'))).url);
  const deleted = client.request("DELETE", "/v1/boards/{board}", { params: { board: "cup/players/al" } });
  await assert.rejects(deleted, { code: "unexpected_response", outcome: "unknown" });
});

test("large_integers_are_exact_or_refused", async () => {
  assert.equal((await admin.submit("default", "large", 2n ** 53n - 1n)).score, Number.MAX_SAFE_INTEGER);
  for (const score of [2n ** 53n + 1n, 2 ** 53, 1.5, NaN, "1", undefined]) await assert.rejects(admin.submit("default", "a", score), RangeError);
  await fetch(`${balancer}/v1/boards/default/scores`, {
    method: "POST",
    headers: { Authorization: `Bearer ${cluster.adminKey}`, "Content-Type": "application/json" },
    body: String.raw`{"player":"id","score":1,"metadata":[9007199254740993,"\"9007199254740993",0.12345678901234568]}`,
  });
  assert.deepEqual((await admin.player("default", "id")).metadata, ["9007199254740993", '"9007199254740993', 0.12345678901234568]);
});

test("large_integer_alone_at_any_place_of_an_answer_is_exact", async (t) => {
  for (const text of ["N", "[N]", "[1,N]", '{"a":N}', '{"a": N}', "[\nN]"]) {
    for (const integer of ["9007199254740993", "-9007199254740993"]) {
      const client = connect((await proxy(t, balancer, answer(200, text.replace("N", integer)))).url);
      assert.deepEqual(await client.request("GET", "/v1/boards"), JSON.parse(text.replace("N", `"${integer}"`)));
    }
  }
});

test("api_key_over_http_to_other_machine_needs_consent", async (t) => {
  const fetched = t.mock.method(globalThis, "fetch", () => Promise.reject(new TypeError("not sent")));
  for (const endpoints of ["http://game.example", "HTTP://127.0.0.1.example", [balancer, "http://192.0.2.1"]]) {
    assert.throws(() => connect(endpoints), (error) => error.message.includes("allowPlaintext") && !inspect(error).includes(cluster.adminKey));
    await assert.rejects(connect(endpoints, { token: () => cluster.adminKey, timeoutMs: 200 }).top("default"), { code: "no_token", message: /allowPlaintext/ });
    for (const options of [{ allowPlaintext: true }, { token: cluster.sign("alice", "default") }, { token: undefined }]) connect(endpoints, options);
  }
  assert.equal(fetched.mock.callCount(), 0);
  connect(["https://game.example", "http://LOCALHOST:8080", "http://127.1.2.3", "http://[::1]:8080"]);
});

test("arguments_invalid_are_refused_before_sending", async () => {
  for (const endpoints of [[], "localhost:8080", "http://user:secret@localhost"]) assert.throws(() => connect(endpoints), TypeError);
  for (const endpoint of ["http://user:hunter2", "http://user:hunter2/x@localhost"]) {
    assert.throws(() => connect(endpoint), (error) => !inspect(error).includes("hunter2"));
  }
  assert.throws(() => connect(balancer, { token: "secret\nkey" }), (error) => !error.message.includes("secret"));
  for (const board of ["", "..", "a/../../cluster", "..\\a", undefined]) await assert.rejects(admin.top(board), TypeError);
  for (const key of ["ü", Promise.resolve("key")]) await assert.rejects(admin.submit("default", "a", 1, { key }), TypeError);
});

test("every_method_passes_an_option_on_or_refuses_it_before_sending", async (t) => {
  const methods = await describeMethods(t, await admin.request("GET", "/openapi.json"));
  const allOptions = new Map(methods.flatMap((method) => method.parameters).map((it) => [it.option, it.value]));
  assert.ok(methods.length >= 42 && allOptions.has("allTimeOnly") && allOptions.has("board"));

  for (const { name, parameters, send } of methods) {
    for (const { option, value, isIn } of parameters) {
      // `since` belongs to a key.
      const options = { ...(option === "since" && { key: "k" }), [option]: value };
      assert.ok(isIn(await send(options)), `${name} does not pass on ${option}`);
      assert.ok(isIn(await send(Object.create(options))), `${name} does not pass on an inherited ${option}`);
    }
    assert.equal(await send({ signal: AbortSignal.abort() }), undefined, `${name} ignores its signal`);
    assert.ok(await send(null), `${name} refuses null for no options`);

    const foreign = [...allOptions].filter(([option]) => !parameters.some((it) => it.option === option));
    const misspelt = [["idempotencyKey", "k"], ["all_time_only", true], ["body", {}]];
    for (const [option, value] of [...foreign, ...misspelt]) {
      await assert.rejects(send({ [option]: value }), { name: "TypeError", message: new RegExp(`^.${name}. has no option .${option}.`) });
    }
    for (const misplaced of [["spring"], [10], [true], [[]], [new Map([["n", 1]])], [t.signal], [{}, { n: 1 }], [undefined, "spring"]]) {
      await assert.rejects(send(...misplaced), { name: "TypeError", message: /in one object/ }, `${name} takes ${inspect(misplaced)}`);
    }
  }
});

test("constructor_outbox_and_request_refuse_what_they_would_drop", async (t) => {
  const fetched = t.mock.method(globalThis, "fetch");
  const top = "/v1/boards/default/top";
  const calls = [
    async (...rest) => new Leaderboard(balancer, ...rest),
    async (...rest) => admin.outbox("owner", ...rest),
    (...rest) => admin.request("GET", top, ...rest),
  ];
  for (const call of calls) {
    for (const rest of [[{ season: "week" }], ["text"], [t.signal], [{}, {}]]) await assert.rejects(call(...rest), TypeError);
  }

  const twice = { consistency: "stale", params: { consistency: "leader" } };
  for (const options of [{ key: "k" }, { params: new URLSearchParams("n=1") }, twice]) await assert.rejects(admin.request("GET", top, options), TypeError);
  await assert.rejects(admin.request("PUT", "/v1/bans/a", { body: new URLSearchParams("keep_scores=false") }), TypeError);
  await assert.rejects(admin.ban({ player: "a" }), TypeError);
  assert.equal(fetched.mock.callCount(), 0);

  for (const call of calls) await call({}, undefined);
  await admin.request("GET", top, { consistency: "stale", params: { n: 1, consistency: undefined } });
  assert.equal(fetched.mock.calls.at(-1).arguments[0].split("?")[1], "n=1&consistency=stale");
});

test("set_score_with_if_none_match_sets_only_a_first_score", async () => {
  await admin.setScore("default", "newcomer", 1, { ifNoneMatch: "*" });
  await assert.rejects(admin.setScore("default", "newcomer", 2, { ifNoneMatch: "*" }), { code: "condition_failed" });
  await assert.rejects(admin.setScore("default", "newcomer", 2, { ifNoneMatch: '"tag"' }), { code: "invalid_header" });
  assert.equal(await scoreOf("newcomer"), 1);
});

test("session_in_params_asks_for_the_index", async (t) => {
  const { url, seen } = await proxy(t, balancer, pass);
  const client = connect(url);
  const { index } = await client.submit("default", "in-params", 1);
  await client.request("GET", "/v1/boards/default/top", { params: { consistency: "session" } });
  assert.equal(seen.at(-1)["raft-min-index"], `${index};seen`);
});

test("submit_for_all_time_only_counts_in_no_season", async () => {
  await cluster.createBoard("history", { operator: "sum", windows: ["week"] });
  await admin.submit("history", "old", 1, { allTimeOnly: true });
  await admin.submitMany("history", [{ player: "older", score: 1 }], { allTimeOnly: true });
  assert.equal((await admin.top("history")).of, 2);
  assert.equal((await admin.top("history", { season: "week" })).of, 0);
});

test("condition_with_weak_tag_of_compressing_proxy_holds_until_a_change", async (t) => {
  await cluster.createBoard("packed");
  const client = connect((await proxy(t, balancer, compress)).url);
  const { etag } = await client.board("packed");
  assert.match(etag, /^W\//);
  assert.equal(await client.request("GET", "/v1/boards/packed", { ifNoneMatch: etag }), null);
  await client.updateBoard("packed", { capacity: 9 }, { ifMatch: etag });
  await assert.rejects(client.updateBoard("packed", { capacity: 8 }, { ifMatch: etag }), { code: "condition_failed" });
});

test("certificates_all_untrusted_end_a_call_after_one_attempt_each", async (t) => {
  const otherHost = certify(t, "game.example");
  trust(t, otherHost);
  const proxies = [await tlsProxy(t, balancer, certify(t), pass), await tlsProxy(t, balancer, otherHost, pass)];
  const client = connect(proxies.map((it) => it.url), { timeoutMs: Infinity });
  const untrusted = { code: "untrusted_certificate", outcome: "not_applied", retry: "never", message: /NODE_EXTRA_CA_CERTS=ca\.pem/ };

  // At the same time, because calls share their choice of an endpoint.
  const calls = [client.top("default"), client.submit("default", "a", 1), client.follow("default").next()];
  await Promise.all(calls.map((call) => assert.rejects(call, untrusted)));
  assert.deepEqual(proxies.map((it) => it.connections), [3, 3]);

  await assert.rejects(client.submit("default", "a", 1, { key: "own" }), { ...untrusted, outcome: "unknown", key: "own" });
});

test("certificate_trusted_as_the_error_says_lets_a_call_succeed", async (t) => {
  const certificate = certify(t);
  const { url } = await tlsProxy(t, balancer, certificate, pass);
  const script = `import { Leaderboard } from "raft-leaderboard-client"; await new Leaderboard("${url}").request("GET", "/readyz");`;
  const run = (env) => promisify(execFile)(process.execPath, ["--input-type=module", "--eval", script], { env });
  await assert.rejects(run({}), /untrusted_certificate/);
  await run({ NODE_EXTRA_CA_CERTS: certificate.ca });
});

test("certificate_untrusted_after_lost_answer_leaves_the_write_unknown", async (t) => {
  const [known, strange] = [certify(t), certify(t)];
  trust(t, known);
  const server = await tlsProxy(t, balancer, known, (outgoing, forward) => (server.present(strange), loseAnswer(outgoing, forward)));
  const error = await failure(connect(server.url).submit("default", "replaced", 5));
  assert.deepEqual([error.code, error.outcome], ["untrusted_certificate", "unknown"]);

  await admin.submit("default", "replaced", 5, { key: error.key, since: error.since });
  assert.equal(await scoreOf("replaced"), 5);
});

test("certificate_untrusted_at_one_endpoint_lets_a_call_wait_for_the_other", async (t) => {
  const busy = refuse(503, "no_leader", "safe");
  const endpoints = [(await tlsProxy(t, balancer, certify(t), pass)).url, (await proxy(t, balancer, busy, busy, pass)).url];
  assert.equal((await connect(endpoints).submit("default", "mixed", 5)).score, 5);
  assert.equal((await connect(endpoints).follow("default", { signal: t.signal }).next()).value.live, true);
});

test("certificate_untrusted_at_reconnection_lets_a_stream_wait", async (t) => {
  const known = certify(t);
  trust(t, known);
  const server = await tlsProxy(t, balancer, known, freezeAfterSnapshot, pass);
  const lists = connect(server.url, { silenceMs: 500 }).follow("default", { signal: t.signal });
  assert.equal((await lists.next()).value.live, true);

  server.present(certify(t));
  assert.equal((await lists.next()).value.live, false);

  const [next, before] = [lists.next(), server.connections];
  await Promise.race([next, until(() => server.connections >= before + 3)]);
  server.present(known);
  assert.equal((await next).value.live, true);
});

test("certificate_untrusted_keeps_a_score_waiting_in_the_outbox", async (t) => {
  const [known, portal] = [certify(t), certify(t)];
  trust(t, known);
  // The portal appears before the score has its index, and again before its first attempt.
  const passThenPortal = (outgoing, forward) => {
    server.present(portal);
    forward((it) => it.pipe(outgoing.writeHead(it.statusCode, { ...it.headers, connection: "close" })));
  };
  const server = await tlsProxy(t, balancer, portal, passThenPortal, pass);
  const entries = [];
  const outbox = connect(server.url).outbox("captive", { onChange: (entry) => entries.push(entry), signal: t.signal });
  const failures = () => entries.filter((entry) => entry.error?.code === "untrusted_certificate").length;

  outbox.add("default", "captive", 5);
  for (const requests of [0, 1]) {
    await until(() => server.seen.length === requests);
    const before = failures();
    await until(() => (outbox.retry(), failures() >= before + 2));
    assert.ok(entries.every((entry) => entry.state === "waiting"));
    server.present(known);
  }
  await until(() => entries.at(-1).state === "counted");
  assert.equal(await scoreOf("captive"), 5);
});

test("follow_deltas_give_the_ranks_of_each_ranking", async (t) => {
  for (const ranking of ["ordinal", "competition", "dense"]) {
    await cluster.createBoard(ranking, { ranking });
    const watched = watch(t, admin, ranking, { n: 4, metadata: true });
    await until(() => watched.last);
    for (const scores of [[1, 5, 5, 3], [9, 5, 5, 3, 4]]) {
      await admin.submitMany(ranking, scores.map((score, at) => ({ player: `p${at}`, score, metadata: "a\u2028ü" })));
      const { rows } = await admin.top(ranking, { n: 4 });
      await until(() => isDeepStrictEqual(watched.last.rows, rows));
    }
  }
});

test("follow_new_display_name_arrives_and_keeps_the_time", async (t) => {
  await cluster.createBoard("named");
  await admin.submit("named", "u1", 1);
  const { time_ms } = await admin.player("named", "u1");
  const watched = watch(t, admin, "named", {});
  await until(() => watched.last);
  await admin.request("PUT", "/v1/players/{player}/name", { params: { player: "u1" }, body: { display_name: "Kenji" } });
  await until(() => isDeepStrictEqual(watched.last.rows, [{ rank: 1, player: "u1", display_name: "Kenji", score: 1, time_ms }]));
});

test("follow_silent_connection_resumes_then_deleted_board_throws", async (t) => {
  await cluster.createBoard("quiet");
  const { url, seen } = await proxy(t, balancer, freezeAfterSnapshot, pass);
  const lists = connect(url, { silenceMs: 500 }).follow("quiet");
  const { index } = (await lists.next()).value;
  await admin.submit("quiet", "alice", 1);
  assert.equal((await lists.next()).value.live, false);
  while ((await lists.next()).value.rows.length === 0);
  assert.equal(seen[1]["last-event-id"], String(index));
  await admin.request("DELETE", "/v1/boards/quiet");
  await assert.rejects(async () => { for (;;) await lists.next(); }, { code: "unknown_board" });
});

test("follow_resumption_without_events_asks_for_snapshot", async (t) => {
  const { url, seen } = await proxy(t, balancer, freezeAfterSnapshot, answer(200, "", { "Content-Type": "text/event-stream" }), pass);
  const lists = connect(url, { silenceMs: 500 }).follow("default", { signal: t.signal });
  for (const live of [true, false]) assert.equal((await lists.next()).value.live, live);
  await admin.submit("default", "a", 1);
  assert.equal((await lists.next()).value.live, true);
  assert.deepEqual(seen.slice(0, 3).map((it) => "last-event-id" in it), [false, true, false]);
});

test("follow_without_first_list_fails_at_deadline", async () => {
  await assert.rejects(connect(closedUrl(), { timeoutMs: 200 }).follow("default").next(), { code: "no_answer" });
});

test("leader_and_balancer_killed_sums_are_exact_and_stream_equals_ranking", async (t) => {
  await cluster.createBoard("sums");
  const watched = watch(t, connect(cluster.urls), "sums", { n: 5 });
  await until(() => watched.last);
  const sums = {};
  let [acknowledged, isWriting] = [0, true];
  t.after(() => (isWriting = false));
  const writers = Promise.all(Array.from({ length: 8 }, async (_, at) => {
    // Half of them must wait for the balancer to return.
    const client = connect(at % 2 ? cluster.urls : balancer, { timeoutMs: 60_000 });
    for (; isWriting; acknowledged++) {
      const score = 1 + (acknowledged % 7);
      await client.submit("sums", `p${at}`, score);
      sums[`p${at}`] = (sums[`p${at}`] ?? 0) + score;
    }
  }));
  const progress = (goal = acknowledged + 50) => Promise.race([writers, until(() => acknowledged >= goal)]);
  for (let round = 0; round < 3; round++) {
    await progress();
    const victims = [await cluster.leader(), balancer];
    await cluster.kill(victims);
    await progress();
    await cluster.restart(victims);
  }
  isWriting = false;
  await writers;
  const { rows } = await admin.top("sums");
  assert.deepEqual(Object.fromEntries(rows.map((row) => [row.player, row.score])), sums);
  await until(() => watched.last.live && isDeepStrictEqual(watched.last.rows, rows.slice(0, 5)));
});

test("typed_methods_through_a_season_reach_their_routes", async () => {
  const players = ({ rows }) => rows.map((it) => it.player).join("");
  await admin.createBoard("cup", { season: "spring" });
  await assert.rejects(admin.createBoard("cup", {}), { code: "board_exists" });
  const { etag } = await admin.board("cup");
  assert.equal(await admin.request("GET", "/v1/boards/cup", { ifNoneMatch: etag }), null);
  await admin.updateBoard("cup", { capacity: 9 }, { ifMatch: etag });
  await assert.rejects(admin.submit("cup", "x", 1, { ifMatch: etag }), { code: "condition_failed" });
  await admin.submitMany("cup", [{ player: "x", score: 3 }, { player: "y", score: 2 }], { season: "spring" });
  assert.equal((await admin.submit("cup", "z", 1, { seasonRanks: true })).seasons[0].rank, 3);
  const pages = [];
  for await (const page of admin.pages("cup", { n: 2, season: "current" })) pages.push(players(page));
  assert.deepEqual(pages, ["xy", "z"]);
  const range = { from: 2, to: 3, n: 1 };
  assert.equal(players(await admin.ranks("cup", { ...range, cursor: (await admin.ranks("cup", range)).next })), "z");
  assert.equal(players(await admin.around("cup", "y", { above: 0 })), "yz");
  assert.deepEqual((await admin.friends("cup", ["z", "w"])).unknown, ["w"]);
  assert.equal((await admin.distribution("cup")).of, 3);
  await admin.setDisplayName("x", "Xenia");
  assert.equal(players(await admin.search("cup", "xen")), "x");
  assert.equal((await admin.findPlayers("xen")).players[0].player, "x");
  await admin.removeDisplayName("x");
  await assert.rejects(admin.setScore("cup", "x", 5, { ifScore: 0 }), { code: "condition_failed" });
  await admin.setScore("cup", "x", 5, { ifMatch: (await admin.profile("x")).scores[0].etag });
  const correction = [{ season: "all", score: 5, etag: (await admin.profile("x")).scores[0].etag }];
  assert.equal((await admin.correctScore("cup", "x", correction)).rankings[0].previous, 5);
  await admin.hidePlayer("x", "too fast");
  await admin.hideScore("cup", "y", "too fast");
  assert.equal((await admin.hiddenPlayers()).players[0].reason, "too fast");
  assert.equal(players(await admin.review("cup", { season: "spring" })), "z");
  await admin.unhidePlayer("x");
  await admin.unhideScore("cup", "y");
  await admin.ban("z", { keepScores: false });
  assert.ok((await admin.bans()).players.includes("z"));
  await admin.unban("z");
  for (const step of ["endSeason", "reopenSeason", "endSeason", "sealSeason"]) await admin[step]("cup", "spring");
  assert.ok((await admin.seasons("cup")).seasons.some((it) => it.seal));
  await admin.renamePlayer("x", "w");
  await admin.removeScore("cup", "y");
  assert.equal(players(await admin.top("cup")), "w");
  await admin.erasePlayer("w");
  await admin.deleteBoard("cup");
  assert.ok((await admin.boards()).boards.every((it) => it.board !== "cup"));
});

test("standings_of_listed_or_prefixed_boards_come_in_pages", async () => {
  const boards = ["track a&b", "track c,d", "track e?cursor=f"];
  for (const board of [...boards, "tracks"]) {
    await admin.createBoard(board, {});
    await admin.submitMany(board, [{ player: "fast", score: 2 }, { player: "slow", score: 1 }]);
  }

  for (const selection of [{ board: boards }, { prefix: "track " }]) {
    const options = { ...selection, player: "slow", limit: 2 };
    const first = await admin.standings(options);
    const second = await admin.standings({ ...options, cursor: first.next });
    const found = [...first.boards, ...second.boards].map((it) => [it.board, it.rows[0].player, it.player.rank]);
    assert.deepEqual(found, boards.map((board) => [board, "fast", 2]));
    assert.equal(second.next, null);
  }

  assert.deepEqual((await admin.standings({ board: ["tracks", "unbuilt"] })).missing, ["unbuilt"]);
  await assert.rejects(admin.standings({ board: [] }), { name: "TypeError", message: /cannot be empty/ });
  await assert.rejects(admin.top(boards), { name: "TypeError", message: /not a list/ });
});

test("lists_of_scores_and_names_name_their_refused_items", async () => {
  const refusals = ({ changed, refused }) => [changed, refused.map((it) => [it.position, it.error.code])];
  await admin.createBoard("league", {});
  await admin.submitMany("league", [{ player: "ida", score: 3 }, { player: "jon", score: 2 }]);

  const scores = [{ player: "ida", score: 1, if_score: 3 }, { player: "jon", score: 1, if_score: 9 }];
  assert.deepEqual(refusals(await admin.overwriteScores("league", scores)), [1, [[1, "condition_failed"]]]);
  const { players } = await admin.reviewPlayers("league", ["ida", "jon", "kim"]);
  assert.deepEqual(players.map((it) => it.score), [1, 2, undefined]);

  await admin.setDisplayName("ida", "Ida", { lock: true });
  const names = [{ player: "ida", display_name: "Other" }, { player: "jon", display_name: "Jon" }];
  assert.deepEqual(refusals(await admin.setDisplayNames(names)), [1, [[0, "name_locked"]]]);
  assert.deepEqual((await admin.top("league")).rows.map((it) => it.display_name), ["Jon", "Ida"]);
});

test("tag_of_player_holds_until_staff_changes_that_player", async () => {
  await admin.submit("default", "suspect", 1);
  const { etag } = await admin.profile("suspect", { board: "default" });
  await admin.submit("default", "suspect", 1);
  await admin.hidePlayer("suspect", "odd", { ifMatch: etag });
  await assert.rejects(admin.ban("suspect", { ifMatch: etag }), { code: "condition_failed" });
  await admin.erasePlayer("suspect");
});

test("session_read_after_write_asks_for_its_index", async (t) => {
  const { url, seen } = await proxy(t, balancer, pass);
  const client = connect(url);
  const { index } = await client.submit("default", "session", 1);
  assert.equal((await client.player("default", "session", { consistency: "session" })).score, 1);
  assert.equal(seen.at(-1)["raft-min-index"], `${index};seen`);
});

test("session_read_with_index_from_before_restore_reflects_own_write", async (t) => {
  const client = connect((await proxy(t, balancer, succeed(1e9), pass)).url);
  await client.top("default");
  await client.submit("default", "restored", 1);
  assert.equal((await client.player("default", "restored", { consistency: "session" })).score, 1);
});
