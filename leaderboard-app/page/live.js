// The rows of a ranking as they change: told by a stream of events, and where that is not to be
// had, asked for again and again. `docs/stream.md` of the service describes the events.

import { pathOf } from "./boards.js";
import { ask, paced, parsed, backoffMs, Problem, reach, recordIndex, refusal } from "./service.js";

const HEAD_MS_MAX = 6000; // until the first bytes of a stream are here
const SILENCE_MS_MAX = 8000; // a stream gives a sign of life every five seconds
const STREAM_AGAIN_MS = 15_000; // asked for again and again, until a stream is tried once more
const SILENT_STREAM_AGAIN_MS = 300_000; // each try stops the list for a while
const POLL_MS = 1000;
const RECALL_AFTER_MS = 1000; // without rows, while a read may wait for a leader

/**
 * Follows the `n` rows of a ranking from place `from` on, until the result's `stop` is called;
 * `wake` asks at once. Without a leader, the first rows are any node's. `told.list` gets
 * `{ rows, season, index, by }`, perhaps with `of` how many there are or with `ended` and
 * `sealed`, whenever that may have changed;
 * `told.alive` every sign of life, with the id of the leader if that was told (`""` when the node
 * knows none), `told.lost` that there is no connection for now, and `told.failed` a `Problem`.
 */
export function follow({ board, season, from, n }, told) {
  const ranking = pathOf(board);
  const which = season === "all" ? "" : `&season=${encodeURIComponent(season)}`;
  const stopped = new AbortController();
  const streams = from === 1; // a stream begins at the top
  let pollUntil = streams ? 0 : Infinity;
  let list = null; // as the stream has told it
  let wake = () => {};
  let hasRows = false;
  const recalling = setTimeout(recall, RECALL_AFTER_MS);

  function tell(rows) {
    hasRows = true;
    told.list(rows);
  }

  async function run() {
    let failures = 0;
    while (!stopped.signal.aborted) {
      const way = Date.now() < pollUntil ? poll : stream;
      let rest;
      try {
        rest = await way();
        if (failures > 0 && streams && way === poll) pollUntil = 0;
        failures = 0;
      } catch (problem) {
        if (stopped.signal.aborted) return;
        if (!(problem instanceof Problem)) throw problem;
        if (way === stream) {
          // Whether something is wrong, a plain question tells.
          pollUntil = Date.now() + STREAM_AGAIN_MS;
          rest = 0;
        } else {
          // Under a rate limit, the next request that is allowed opens a stream: it needs no more.
          if (problem.status === 429 && streams) pollUntil = 0;
          failures += 1;
          rest = backoffMs(failures, problem);
          told.failed(problem);
          clearTimeout(recalling);
          if (problem.status >= 500) await recall();
        }
      }
      await sleep(rest);
    }
  }

  /** Asks once: how long to rest then. */
  async function poll() {
    const { found, leader } = await look();
    if (stopped.signal.aborted) return 0;
    list = null;
    told.alive(leader);
    tell(found);
    return paced(POLL_MS);
  }

  /** Tells what some node has, however old that is: it takes no leader. */
  async function recall() {
    const isWanted = () => !hasRows && !stopped.signal.aborted;
    if (!isWanted()) return;
    try {
      const { found } = await look("&consistency=stale");
      if (isWanted()) tell(found);
    } catch (problem) {
      if (!(problem instanceof Problem)) throw problem; // `run` tells what is wrong
    }
  }

  async function look(how = "") {
    const places = `ranks?by=position&from=${from}&to=${from + n - 1}`;
    const window = from === 1 ? `top?n=${n}` : places;
    const { body, headers } = await ask(`${ranking}/${window}${which}${how}`);
    const [index, by] = [Number(headers.get("Raft-Index")), headers.get("Raft-Node")];
    const found = { rows: body.rows, of: body.of, season: body.season, index, by };
    return { found, leader: headers.get("Raft-Leader") };
  }

  /** Takes in events until the stream ends: how long to rest then. */
  async function stream() {
    told.lost();
    const over = new AbortController();
    const end = () => over.abort();
    stopped.signal.addEventListener("abort", end, { signal: over.signal });
    document.addEventListener("visibilitychange", end, { signal: over.signal });
    let silence = setTimeout(end, HEAD_MS_MAX);
    let rest = POLL_MS;
    let hasSpoken = false;
    try {
      const response = await reach(`${ranking}/stream?n=${n}&metadata=true${which}`, {
        signal: over.signal,
        headers: list === null ? {} : { "Last-Event-ID": String(list.index) },
      });
      if (!response.headers.get("Content-Type")?.startsWith("text/event-stream")) {
        throw refusal(response, parsed(await response.text().catch(() => "")));
      }
      for await (const event of events(response.body)) {
        hasSpoken = true;
        clearTimeout(silence);
        silence = setTimeout(end, SILENCE_MS_MAX);
        if (event.retry !== undefined) rest = Number(event.retry);
        else take(event, response.headers);
      }
    } catch (problem) {
      if (!document.hidden) throw problem;
    } finally {
      clearTimeout(silence);
      end();
    }
    if (hasSpoken || document.hidden) return rest;
    // A proxy that compresses holds the events back.
    pollUntil = Date.now() + SILENT_STREAM_AGAIN_MS;
    return 0;
  }

  function take({ event, data }, headers) {
    const by = headers.get("Raft-Node");
    const said = JSON.parse(data);
    const before = list?.index;
    if (event === "snapshot") list = said;
    else if (event === "delta") list = changed(list, said);
    else if (event === "bookmark") list = { ...list, index: said.index };
    else return; // `resync`: the whole list follows, or the end and then a refusal that tells why
    recordIndex(list.index, headers);
    told.alive(event === "bookmark" ? String(said.leader ?? "") : undefined);
    if (list.index !== before || event === "snapshot") tell({ ...list, by });
  }

  /** Rests for a while, and for as long as nobody looks. */
  async function sleep(ms) {
    await new Promise((done) => {
      wake = done;
      setTimeout(done, ms);
    });
    while (document.hidden && !stopped.signal.aborted) await visibility();
  }

  run();
  return {
    wake: () => wake(),
    stop() {
      stopped.abort();
      wake();
    },
  };
}

const visibility = () => new Promise((done) => {
  document.addEventListener("visibilitychange", done, { once: true });
});

/** The events of a body, each as its fields. */
async function* events(body) {
  const reader = body.pipeThrough(new TextDecoderStream()).getReader();
  let text = "";
  for (;;) {
    // One that breaks off has ended.
    const { value, done } = await reader.read().catch(() => ({ done: true }));
    if (done) return;
    const messages = (text + value).split("\n\n");
    text = messages.pop();
    for (const message of messages) {
      const fields = message.split("\n").map((line) => line.split(/: ?(.*)/s, 2));
      yield Object.fromEntries(fields);
    }
  }
}

/** The list that a delta makes of the one before. */
function changed(list, { index, gone, rows: arrivals }) {
  const named = new Set([...gone, ...arrivals.map((row) => row.player)]);
  const rows = list.rows.filter((row) => !named.has(row.player));
  for (const { at, ...row } of arrivals) rows.splice(at, 0, row);
  return { ...list, index, rows: ranked(rows, list.ranking) };
}

/** Ranks follow from the places: who has the score of the one above may share his rank. */
function ranked(rows, ranking) {
  let rank = 0;
  return rows.map((row, at) => {
    const shares = ranking !== "ordinal" && at > 0 && rows[at - 1].score === row.score;
    if (!shares) rank = ranking === "dense" ? rank + 1 : at + 1;
    return { ...row, rank };
  });
}
