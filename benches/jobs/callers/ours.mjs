// The calls of our JavaScript client. `__init__.py` describes the orders and their answers.

import { createInterface } from "node:readline";

const [module, url, board] = process.argv.slice(2);
const { Leaderboard } = await import(module);
const client = new Leaderboard(url);
const calls = {
  rank: ([player]) => client.player(board, player),
  around: ([player]) => client.around(board, player, { above: 5, below: 5 }),
  top: () => client.top(board, { n: 100 }),
  score: ([player]) => client.submit(board, player, 1),
  friends: (players) => client.friends(board, players),
  scores: (players) => client.submitMany(board, players.map((player) => ({ player, score: 1 }))),
};

for await (const line of createInterface({ input: process.stdin })) {
  const { call, groups } = JSON.parse(line);
  const [start, used] = [performance.now(), process.cpuUsage()];
  for (const players of groups) await calls[call](players);
  const { user, system } = process.cpuUsage(used);
  console.log(JSON.stringify([(performance.now() - start) / 1e3, (user + system) / 1e6]));
}
