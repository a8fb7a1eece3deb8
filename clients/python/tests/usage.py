"""For mypy only. In strict mode, it fails if a line with `type: ignore` has no such error."""

from typing import Any

from leaderboard_client import AsyncLeaderboard, Leaderboard, LeaderboardError, Page, Row, Score


def correct(client: Leaderboard, error: LeaderboardError) -> tuple[Page, Row, bool]:
    client.update_board("race", {"bounds": {"min": 0}}, if_match=client.board("race")["etag"])
    client.submit_many("race", [Score(player="ann", score=1)])[0]["score"]
    return client.top("race"), client.player("race", "ann"), error.code == "unknown_player"


def allowed_by_release_0_1_1(client: Leaderboard, code: str, cached: Page) -> list[dict[str, Any]]:
    error = LeaderboardError(code, "detail")
    error.code = code
    page = client.top("race")
    page = cached
    page = {"board": "race", "season": "all", "of": 0, "rows": page["rows"]}
    results = client.submit_many("race", [{"player": "ann", "score": 1}])
    reasons: list[dict[str, str]] = [it["error"] for it in results if "error" in it]
    results[0]["own"] = results[0]["rank"] + len(results[0]["player"])
    results.append({"own": reasons})
    return results


def misspelt(client: Leaderboard, error: LeaderboardError) -> bool:
    client.friends("race", ["ann"])["players"][0]["rank_amng"]  # type: ignore[typeddict-item]
    for result in client.submit_many("race", []):
        result["eror"]  # type: ignore[call-overload]
        result["error"]["cod"]  # type: ignore[call-overload]
        result["score"].upper()  # type: ignore[union-attr]
    client.standings(board=["race"])["boards"][0]["rws"]  # type: ignore[typeddict-item]
    client.around("race", "ann", abov=1)  # type: ignore[call-arg]
    client.create_board("race", {"window": ["week"]})  # type: ignore[typeddict-unknown-key]
    client.create_board("race", {"windows": ["weak"]})  # type: ignore[list-item]
    return error.code == "unknown_plyer"  # type: ignore[comparison-overlap]


async def misspelt_with_asyncio(client: AsyncLeaderboard) -> None:
    await client.submit("race", "ann", 1, seson="spring")  # type: ignore[call-arg]
    (await client.top("race"))["nxt"]  # type: ignore[typeddict-item]
    async for top in client.follow("race"):
        top["rws"]  # type: ignore[misc]
