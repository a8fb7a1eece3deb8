"""The calls of our Python client."""

import sys

from leaderboard_client import Leaderboard

from . import serve


def main(url: str, board: str) -> None:
    client = Leaderboard(url)
    serve(
        {
            "rank": lambda players: client.player(board, players[0]),
            "around": lambda players: client.around(board, players[0], above=5, below=5),
            "top": lambda _: client.top(board, n=100),
            "score": lambda players: client.submit(board, players[0], 1),
            "friends": lambda players: client.friends(board, players),
            "scores": lambda players: client.submit_many(board, [{"player": it, "score": 1} for it in players]),
        }
    )


if __name__ == "__main__":
    main(*sys.argv[1:])
