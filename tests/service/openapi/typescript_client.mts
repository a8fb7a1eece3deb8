// Uses the types that openapi-typescript generates. `clients` type-checks and runs this file beside them.

import assert from "node:assert/strict";
import { test } from "node:test";
import createClient from "openapi-fetch";
import type { paths } from "./generated.mjs";

type Rules = paths["/v1/boards/{board}"]["put"]["requestBody"]["content"]["application/json"];

const client = createClient<paths>({ baseUrl: process.env.LEADERBOARD_URL });

/** Returns the data of a success. */
async function ok<T>(request: Promise<{ data?: T; error?: unknown }>): Promise<T> {
  const { data, error } = await request;
  assert.ok(data !== undefined, JSON.stringify(error));
  return data;
}

test("board_with_every_rule_takes_scores_and_is_read", async () => {
  const rules: Omit<Required<Rules>, "time_zone" | "reinterpret_scores"> = {
    operator: "sum",
    order: "asc",
    ranking: "dense",
    capacity: 100,
    bounds: { min: 0, max: 1_000_000 },
    metadata_bytes_max: 64,
    windows: ["day", "week", "month"],
    season: "spring",
    seasons_kept: 3,
    named_seasons_kept: 30,
    utc_offset_minutes: 540,
    week_start: "sunday",
    season_until_ms: 9_000_000_000_000,
    seal_after_seconds: 3600,
    submission_bounds: { min: 1, max: 100_000 },
    format: "time",
    decimals: 3,
  };
  const path = { board: "ts/race" };
  const params = { path };
  await ok(client.PUT("/v1/boards/{board}", { params: { path, header: { "If-None-Match": "*" } }, body: rules }));
  const { boards } = await ok(client.GET("/v1/boards"));
  const board = boards.find((it) => it.board === path.board);
  assert.deepEqual({ ...board, ...rules }, board);

  const body = { player: "ann", score: 71_255, metadata: { car: "red" } };
  await ok(client.POST("/v1/boards/{board}/scores", { params, body }));
  await ok(client.POST("/v1/boards/{board}/seasons/{season}:end", { params: { path: { ...path, season: "spring" } } }));
  const { seasons } = await ok(client.GET("/v1/boards/{board}/seasons", { params }));
  assert.equal(seasons.find((it) => it.season === "spring")?.open, false);
  const { rows } = await ok(client.GET("/v1/boards/{board}/top", { params: { path, query: { season: "spring" } } }));
  assert.ok(rows[0]?.time_ms);
  assert.deepEqual(rows, [{ rank: 1, ...body, time_ms: rows[0].time_ms }]);

  const imported = client.POST("/v1/boards/{board}/import", {
    params: { path, query: { add: true, scale: "1" } },
    body: "player,score\nbob,70000\n",
    bodySerializer: (file) => file,
    headers: { "Content-Type": "text/csv" },
  });
  assert.equal((await ok(imported)).counted, 1);
  await ok(client.DELETE("/v1/boards/{board}", { params }));
});

test("refusal_is_a_problem", async () => {
  const { error } = await client.GET("/v1/boards/{board}", { params: { path: { board: "ts-missing" } } });
  assert.deepEqual([error?.code, error?.retry], ["unknown_board", "never"]);
});

test("transfer_without_a_body_succeeds", async () => {
  const { members } = await ok(client.GET("/v1/cluster"));
  const { leader } = await ok(client.POST("/v1/cluster/leader:transfer"));
  assert.ok(members.some((it) => it.id === leader));
});
