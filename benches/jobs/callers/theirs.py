"""The same calls with Valkey's Python client."""

import sys
from typing import cast

from valkey import Valkey

from . import serve


def main(host: str, port: str, board: str) -> None:
    client = Valkey(host, int(port))

    def around(players: list[str]) -> object:
        rank = cast(int, client.zrevrank(board, players[0]))
        return client.zrevrange(board, max(0, rank - 5), rank + 5, withscores=True)

    def friends(players: list[str]) -> object:
        pipeline = client.pipeline(transaction=False)
        for player in players:
            pipeline.zrevrank(board, player, withscore=True)
        return pipeline.execute()  # type: ignore[no-untyped-call]

    def scores(players: list[str]) -> object:
        pipeline = client.pipeline(transaction=False)
        for player in players:
            pipeline.zincrby(board, 1, player)
        return pipeline.execute()  # type: ignore[no-untyped-call]

    serve(
        {
            "rank": lambda players: client.zrevrank(board, players[0], withscore=True),
            "around": around,
            "top": lambda _: client.zrevrange(board, 0, 99, withscores=True),
            "score": lambda players: client.zincrby(board, 1, players[0]),
            "friends": friends,
            "scores": scores,
        }
    )


if __name__ == "__main__":
    main(*sys.argv[1:])
