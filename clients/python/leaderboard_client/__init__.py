"""Client of the leaderboard service. `docs/clients.md` is its manual."""

from ._asyncio import AsyncLeaderboard as AsyncLeaderboard
from ._client import Leaderboard as Leaderboard
from ._schema import *  # noqa: F403 (The list of names is generated.)
from ._types import LeaderboardError as LeaderboardError
from ._types import LiveList as LiveList
from ._types import Score as Score
