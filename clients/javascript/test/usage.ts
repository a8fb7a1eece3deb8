// Compiles only if the installed package brings its types.
import { Leaderboard, LeaderboardError, type Row } from "raft-leaderboard-client";

const client = new Leaderboard(["http://localhost:8080"], { token: async () => "token" });
export const score: number = (await client.submit("race", "alice", 1n)).score;
export const rows: Row[] = (await client.top("race", { n: 10 })).rows;
export const details: [string | undefined, number | undefined] = [rows[0].display_name, rows[0].time_ms];
export const keyOf = (error: LeaderboardError): string | undefined => error.key;
export const repeat = ({ key, since }: LeaderboardError) => client.submit("race", "alice", 1, { key, since });
for await (const list of client.follow("race")) list.live satisfies boolean;
// @ts-expect-error A score is no string.
await client.submit("race", "alice", "1");

const { etag } = await client.board("race");
await client.updateBoard("race", { windows: ["week"], bounds: { min: 0 } }, { ifMatch: etag });
for await (const page of client.pages("race", { consistency: "session" })) page.next satisfies string | null | undefined;
(await client.standings({ board: ["race", "cup"], player: "alice" })).boards[0].player?.percentile satisfies number | undefined;
// @ts-expect-error A misspelt field of a list's item.
await client.overwriteScores("race", [{ player: "alice", score: 2, ifScore: 1 }]);
export const isUnranked = (error: LeaderboardError) => error.code === "unknown_player";
// @ts-expect-error A misspelt error code.
export const isMisspelt = (error: LeaderboardError) => error.code === "unknown_plyer";
// @ts-expect-error A misspelt field of a result.
(await client.friends("race", ["alice"])).players[0].rank_amng;
// @ts-expect-error A misspelt option.
await client.around("race", "alice", { abov: 1 });
// @ts-expect-error A misspelt rule.
await client.createBoard("race", { window: ["week"] });
// @ts-expect-error A misspelt value.
await client.createBoard("race", { windows: ["weak"] });

const outbox = client.outbox("alice", { storage: sessionStorage, onChange: ({ receipt }) => receipt?.rank satisfies number | null | undefined });
outbox.dismiss(outbox.add("race", "alice", 1, { note: { level: 3 } }));
// @ts-expect-error A misspelt state.
client.outbox("alice", { onChange: ({ state }) => state === "countd" });

// An error with a code of the caller's own, and a fake for tests.
export const ownError = (code: string) => new LeaderboardError(code, "detail");
export const fake: Pick<Leaderboard, "top"> = { top: async (board) => ({ board, season: "all", of: 0, rows: [] }) };
