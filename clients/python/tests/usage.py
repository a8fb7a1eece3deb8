"""For mypy only. In strict mode, it fails if a line with `type: ignore` has no such error."""

from leaderboard_client import AsyncLeaderboard, Leaderboard, LeaderboardError, Page, Row, Score


def correct(client: Leaderboard, error: LeaderboardError) -> tuple[Page, Row, bool]:
    client.update_board("race", {"bounds": {"min": 0}}, if_match=client.board("race")["etag"])
    client.submit_many("race", [Score(player="ann", score=1)])[0]["score"]
    return client.top("race"), client.player("race", "ann"), error.code == "unknown_player"


def misspelt(client: Leaderboard, error: LeaderboardError) -> bool:
    client.friends("race", ["ann"])["players"][0]["rank_amng"]  # type: ignore[typeddict-item]
    client.around("race", "ann", abov=1)  # type: ignore[call-arg]
    client.create_board("race", {"window": ["week"]})  # type: ignore[typeddict-unknown-key]
    client.create_board("race", {"windows": ["weak"]})  # type: ignore[list-item]
    return error.code == "unknown_plyer"  # type: ignore[comparison-overlap]


async def misspelt_with_asyncio(client: AsyncLeaderboard) -> None:
    await client.submit("race", "ann", 1, seson="spring")  # type: ignore[call-arg]
    (await client.top("race"))["nxt"]  # type: ignore[typeddict-item]
    async for top in client.follow("race"):
        top["rws"]  # type: ignore[misc]
