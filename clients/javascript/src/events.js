// Turns a stream of server-sent events into lists.
import { parseJson } from "./requests.js";
import { watchdog } from "./time.js";
/** @import { Row } from "./schema.js" */

/**
 * @typedef {object} List The first rows of a ranking.
 * @property {Row[]} rows
 * @property {boolean} live False while the stream reconnects: the rows may be old.
 * @property {number} index The log entry that the rows reflect.
 * @property {string} season
 * @property {boolean} ended
 * @property {boolean} sealed
 * @property {"ordinal" | "competition" | "dense"} ranking
 */

/**
 * Yields server-sent events, until the connection ends, breaks or stays silent.
 * @param {ReadableStreamDefaultReader<Uint8Array>} reader
 * @param {number} silenceMs
 * @param {AbortSignal} [signal]
 * @returns {AsyncGenerator<[string, any]>}
 */
async function* readEvents(reader, silenceMs, signal) {
  const close = () => void reader.cancel().catch(() => {});
  const decoder = new TextDecoder();
  let rest = "";
  try {
    for (;;) {
      const cancel = watchdog(silenceMs, signal, close);
      const chunk = await reader.read().catch(() => undefined).finally(cancel);
      if (!chunk || chunk.done) return;
      const blocks = (rest + decoder.decode(chunk.value, { stream: true })).split("\n\n");
      rest = blocks.pop() ?? "";
      for (const block of blocks) {
        // Not `.` and `$`, which take U+2028 in a name for the end of the line.
        const [, event, text] = /^event: (\w+)\n(?:[^\n]*\n)*?data: ([^\n]*)/.exec(block) ?? [];
        if (!event) continue;
        const data = parseJson(text);
        if (!data || signal?.aborted) return;
        yield [event, data];
      }
    }
  } finally {
    close();
  }
}

/**
 * @param {List | undefined} list
 * @param {string} event
 * @param {any} data
 * @returns {List | undefined} Nothing for `resync`: a snapshot follows, or a refusal at the next connection.
 */
function applyEvent(list, event, data) {
  if (event === "snapshot") return { sealed: false, ...data, live: true };
  if (list && event === "bookmark") return { ...list, index: data.index, live: true };
  if (!list || event !== "delta") return undefined;
  const named = new Set([...data.gone, ...data.rows.map((/** @type {Row} */ row) => row.player)]);
  const rows = list.rows.filter((row) => !named.has(row.player));
  for (const { at, ...row } of data.rows) rows.splice(at, 0, row);
  rows.forEach((row, at) => {
    const above = rows[at - 1];
    if (above?.score === row.score && list.ranking !== "ordinal") row.rank = above.rank;
    else row.rank = above && list.ranking === "dense" ? above.rank + 1 : at + 1;
  });
  return { ...list, rows, index: data.index, live: true };
}

export { applyEvent, readEvents };
