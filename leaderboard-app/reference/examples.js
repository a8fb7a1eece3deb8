// The commands that try an operation. They run in the order of the page on a new cluster, and a test
// runs them so.

/**
 * @typedef {{ example?: unknown, examples?: Record<string, { value: unknown }> }} Content
 * @typedef {{ name: string, in: string, example?: string }} Parameter
 * @typedef {object} Operation One of the document, with its place there, and resolved parameters.
 * @property {string} operationId
 * @property {string} method
 * @property {string} path
 * @property {Parameter[]} parameters
 * @property {{ content: Record<string, Content> }} [requestBody]
 * @property {Record<string, { content?: Record<string, Content> }>} responses
 */

const BINARY = "application/octet-stream";
/** From its file, because `cargo run --example cluster` puts no program `leaderboard` on the PATH. */
const LOCAL_KEY = '$(cat "${XDG_DATA_HOME:-$HOME/.local/share}/leaderboard/admin.key")';

/**
 * The operations whose examples make what another example needs.
 * @type {Record<string, string[] | undefined>}
 */
const NEEDS = {
  submitScores: ["setBoard"],
  listSeasons: ["setBoard", "submitScores"], // the example before has deleted the board
  reopenSeason: ["endSeason"],
  sealSeason: ["endSeason"],
  correctScore: ["setScore"],
  unhideScores: ["hideScores"],
  unhidePlayer: ["hidePlayer"],
  unban: ["ban"],
  removePlayerEverywhere: ["submitScores"],
  reviewPlayers: ["setScore"],
  overwriteScores: ["setScore"],
};

/** @param {string} text */
const quoted = (text) => `'${text.replaceAll("'", "'\\''")}'`;

/** @param {Content} [content] The first example of a body or an answer. */
export const exampleOf = (content) => content?.example ?? Object.values(content?.examples ?? {})[0]?.value;

/**
 * What to type to try an operation.
 * @param {Operation} operation
 * @param {Map<string, Operation>} operations By their ids.
 */
export function commands(operation, operations) {
  const needed = (NEEDS[operation.operationId] ?? []).flatMap((id) => operations.get(id) ?? []);
  return [...needed, operation].map(command).join("\n\n");
}

/** @param {Operation} operation */
function command(operation) {
  const { method, parameters, requestBody, responses } = operation;
  const [json, file] = ["application/json", BINARY].map((type) => exampleOf(requestBody?.content[type]));
  const posts = method === "post" && requestBody !== undefined;
  const answer = responses["200"]?.content ?? {};
  const head = [
    "curl",
    "text/event-stream" in answer && "-N",
    BINARY in answer && `-o ${operation.path.split("/").at(-1)}.bin`,
    method !== "get" && !posts && `-X ${method.toUpperCase()}`,
    quoted(addressOf(operation)),
  ];
  const lines = [
    head.filter(Boolean).join(" "),
    "x-administration" in operation && `-H "Authorization: Bearer ${LOCAL_KEY}"`,
    // Without a key, a repeated POST counts again.
    posts && parameters.some((it) => it.name === "Idempotency-Key") && `-H 'Idempotency-Key: ${newKey()}'`,
    json && `--json ${quoted(JSON.stringify(json))}`,
    file && `-H 'Content-Type: ${BINARY}'`,
    file && `--data-binary ${quoted(String(file))}`,
  ];
  return lines.filter(Boolean).join(" \\\n  ");
}

/** @param {Operation} operation A proxy may have the service below any path. */
function addressOf({ path, parameters }) {
  const query = new URLSearchParams();
  for (const { name, in: place, example } of parameters) {
    if (example === undefined) continue;
    if (place === "path") path = path.replace(`{${name}}`, encodeURIComponent(example));
    if (place === "query") query.set(name, example);
  }
  const address = new URL(`.${path}`, location.origin + location.pathname);
  address.search = String(query);
  return address.href;
}

const newKey = () => crypto.getRandomValues(new BigUint64Array(1))[0].toString(16);
