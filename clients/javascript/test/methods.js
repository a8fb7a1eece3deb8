// Finds the client's methods, and for each the parameters that the OpenAPI document gives its route.
import assert from "node:assert/strict";
import { isDeepStrictEqual } from "node:util";
import { Leaderboard, LeaderboardError } from "raft-leaderboard-client";

/**
 * @typedef {{ method: string, url: URL, headers: Headers, body: Record<string, unknown> }} Sent
 * @typedef {{ option: string, value: unknown, isIn: (sent: Sent) => boolean }} Parameter
 * @typedef {object} Method
 * @property {string} name
 * @property {Parameter[]} parameters Those for which the method needs an option.
 * @property {(...rest: unknown[]) => Promise<Sent | undefined>} send Calls it with these arguments after the required ones.
 */

/** These belong to no one route. */
const WITHOUT_ROUTE = ["constructor", "request", "outbox"];
/** The required arguments that are not strings. */
const ARGUMENTS = { score: 1, scores: [{ player: "a", score: 1 }], players: ["a"], names: [], rankings: [], rules: {} };
/** The option for a header, a value, and how the header spells it. */
const HEADERS = {
  "Idempotency-Key": ["key", "own", "own"],
  "Idempotency-Since": ["since", 7, "7"],
  "If-Match": ["ifMatch", '"tag"', '"tag"'],
  "If-None-Match": ["ifNoneMatch", "*", "*"],
  "Raft-Min-Index": ["minIndex", 7, "7;seen"],
};
/** The client sets these itself. */
const NO_OPTIONS = ["Request-Timeout", "Last-Event-ID"];
/** Only `request` takes this for a read, because the answer may then be `null`. */
const NO_OPTIONS_OF_READS = ["If-None-Match"];
/** `createBoard` has its own condition, and a new stream reflects all acknowledged writes anyway. */
const NO_OPTIONS_OF = { createBoard: ["If-Match", "If-None-Match"], follow: ["Raft-Min-Index"] };

/**
 * Replaces `fetch` until the test ends, so that nothing reaches a server.
 * @param {import("node:test").TestContext} test
 * @param {any} api The OpenAPI document.
 * @returns {Promise<Method[]>}
 */
export async function describeMethods(test, api) {
  const refusal = { code: "invalid_name", detail: "", outcome: "not_applied", retry: "never" };
  const { mock } = test.mock.method(globalThis, "fetch", async () => Response.json(refusal, { status: 422 }));
  const client = new Leaderboard("http://localhost");
  const names = [Leaderboard, Object.getPrototypeOf(Leaderboard)].flatMap((type) => Object.getOwnPropertyNames(type.prototype));

  const methods = [];
  for (const name of names.filter((it) => !WITHOUT_ROUTE.includes(it))) {
    const required = /\((.*?)options = /.exec(client[name])[1].match(/\w+/g) ?? [];
    const values = required.map((argument) => ARGUMENTS[argument] ?? argument);
    const send = (...rest) => record(mock, () => client[name](...values, ...rest));

    const plain = await send();
    const operation = findOperation(api, plain);
    const withoutOption = [...required, ...NO_OPTIONS, ...(NO_OPTIONS_OF[name] ?? [])];
    if (plain.method === "GET") withoutOption.push(...NO_OPTIONS_OF_READS);
    const inHead = operation.parameters.map((it) => resolve(api, it)).filter((it) => it.in !== "path" && !withoutOption.includes(it.name));
    // The rules are the body as a whole.
    const inBody = required.includes("rules") ? [] : optionalFields(api, operation, plain);
    methods.push({ name, send, parameters: [...inHead, ...inBody].map((it) => describeParameter(api, it)) });
  }
  return methods;
}

/**
 * Returns the request of a call, if it makes one. Throws what the call throws without a request.
 * @param {any} mock Of `fetch`.
 * @param {() => any} call
 * @returns {Promise<Sent | undefined>}
 */
async function record(mock, call) {
  mock.resetCalls();
  try {
    const result = call();
    await (result.next?.() ?? result);
  } catch (error) {
    if (!(error instanceof LeaderboardError)) {
      assert.equal(mock.callCount(), 0);
      throw error;
    }
  }

  if (mock.callCount() === 0) return undefined;
  const [url, { method = "GET", headers, body = "{}" }] = mock.calls[0].arguments;
  return { method, url: new URL(url), headers, body: JSON.parse(body) };
}

/**
 * @param {any} api
 * @param {Sent} sent
 */
function findOperation(api, { method, url }) {
  const matches = (route) => new RegExp(`^${route.replace(/\{\w+\}/g, "[^/:]+")}$`).test(url.pathname);
  return api.paths[Object.keys(api.paths).find(matches)][method.toLowerCase()];
}

/**
 * The optional fields of the kind of body that was sent, in the form of parameters.
 * @param {any} api
 * @param {any} operation
 * @param {Sent} sent
 */
function optionalFields(api, operation, sent) {
  if (!operation.requestBody) return [];
  const body = resolve(api, operation.requestBody.content["application/json"].schema);
  const { properties, required = [] } = (body.oneOf ?? [body]).find((kind) => (kind.required ?? []).every((name) => name in sent.body));
  return Object.keys(properties).filter((name) => !required.includes(name)).map((name) => ({ name, in: "body", schema: properties[name] }));
}

/**
 * @param {any} api
 * @param {{ name: string, in: string, schema: any }} parameter
 * @returns {Parameter}
 */
function describeParameter(api, { name, in: place, schema }) {
  if (place === "header") {
    const [option, value, text] = HEADERS[name] ?? assert.fail(`No option is known for the header ${name}.`);
    return { option, value, isIn: (sent) => sent.headers.get(name) === text };
  }

  const option = name.replace(/_(\w)/g, (_, letter) => letter.toUpperCase());
  const { type, enum: words, default: usual } = resolve(api, schema);
  const value = words?.at(-1) ?? { integer: 3, boolean: !usual, array: ["one", "two"] }[type] ?? "text";
  if (place === "query") return { option, value, isIn: (sent) => isDeepStrictEqual(sent.url.searchParams.getAll(name), [value].flat().map(String)) };
  return { option, value, isIn: (sent) => isDeepStrictEqual(sent.body[name], value) };
}

/**
 * @param {any} api
 * @param {any} part A schema or a parameter, or a reference to one.
 */
function resolve(api, part) {
  return part.$ref?.split("/").slice(1).reduce((within, name) => within[name], api) ?? part;
}
