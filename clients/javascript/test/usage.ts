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
