// Uses the client that openapi-generator writes as `typescript-fetch`. `clients` compiles and runs this file beside it.

import assert from "node:assert/strict";
import { test } from "node:test";
import { BoardsApi, Configuration, VotesApi } from "./fetch";

const basePath = process.env.LEADERBOARD_URL;
const boards = new BoardsApi(new Configuration({ basePath }));
const votes = new VotesApi(new Configuration({ basePath }));

test("submitted_scores_count_once_and_are_read", async () => {
  const board = "fetch/race";
  await boards.setBoard({ board, rules: { operator: "sum", submissionBounds: { max: 100 } } });

  const one = { board, idempotencyKey: "fetch-1", submitScoresRequest: { player: "ann", score: 10 } };
  await boards.submitScores(one);
  const receipt = await boards.submitScores(one);
  assert.ok("rank" in receipt);
  assert.deepEqual([receipt.score, receipt.rank], [10, 1]);

  const scores = [
    { player: "bob", score: 7 },
    { player: "eve", score: 101 },
  ];
  const several = await boards.submitScores({ board, submitScoresRequest: { scores } });
  assert.ok("results" in several);
  const outcomes = several.results.map((result) => ("error" in result ? result.error.code : result.rank));
  assert.deepEqual(outcomes, [2, "score_out_of_bounds"]);

  const { rows } = await boards.top({ board });
  const ranking = rows.map((row) => `${row.player} ${row.score}`);
  assert.deepEqual(ranking, ["ann 10", "bob 7"]);
  await boards.deleteBoard({ board });
});

test("vote_counts", async () => {
  const { score } = await votes.addVote({ newVote: { player: "fetch-voter", score: 3 } });
  assert.equal(score, 3);

  const standing = await votes.playerRankings({ player: "fetch-voter" });
  assert.ok("score" in standing);
  assert.equal(standing.score, 3);
});

test("consistency_as_parameter_or_header_sets_the_level", async () => {
  const withHeader = new BoardsApi(new Configuration({ basePath, headers: { Consistency: "stale" } }));
  const responses = [
    await boards.topRaw({ board: "default" }),
    await boards.topRaw({ board: "default", consistency: "stale" }),
    await withHeader.topRaw({ board: "default" }),
  ];
  const levels = responses.map((response) => response.raw.headers.get("Consistency"));
  assert.deepEqual(levels, ["linearizable", "stale", "stale"]);
});
