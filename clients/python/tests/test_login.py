"""The example game's login, as "The login" of docs/one-machine.md describes it."""

import base64
import json
import tempfile
import threading
import unittest
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

from server import Handler, Server, guest_id, sign

OLD, NEW = "Old_-" * 8, "n" * 32
OWN = {"Host": "game.example", "Origin": "https://game.example"}
# Devices keep their guests under this name.
NAME = "guest-dedc99f5c08476e4"


class QuietHandler(Handler):
    def log_message(self, *_: object) -> None:
        pass


class LoginTest(unittest.TestCase):
    def setUp(self) -> None:
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.server = server = Server(("127.0.0.1", 0), QuietHandler)
        server.service, server.board, server.token_keys = "", "dots", Path(directory.name, "token-keys")
        server.token_keys.write_text("old HS256 first\n")
        threading.Thread(target=server.serve_forever, args=[0.02]).start()
        self.addCleanup(server.server_close)
        self.addCleanup(server.shutdown)

    def log_in(self, headers: dict[str, str], **body: object) -> tuple[dict[str, Any], str | None]:
        """The answer, and its `Set-Cookie`."""
        with closing(HTTPConnection("127.0.0.1", self.server.server_port)) as connection:
            connection.request("POST", "/login", json.dumps(body), headers)
            answer = connection.getresponse()
            return json.load(answer), answer.headers["Set-Cookie"]

    def test_login_after_loss_of_storage_returns_guest_and_renews_cookie(self) -> None:
        _, cookie = self.log_in(OWN, secret=OLD)
        own = f"__Host-{NAME}={OLD}"
        self.assertEqual(cookie, f"{own}; Path=/; Max-Age=34560000; HttpOnly; SameSite=Strict; Secure")
        self.server.board = "renamed"
        for sent in (own, f"other=1; {own}", f"{NAME}={NEW}; {own}; guest={NEW}"):
            login, renewed = self.log_in(OWN | {"Cookie": sent}, secret=NEW)
            self.assertEqual((login["player"], login["secret"], renewed), (guest_id(OLD), OLD, cookie))

    def test_login_under_https_ignores_cookie_that_another_host_can_set(self) -> None:
        for name in ("guest", NAME, f"x__Host-{NAME}"):
            login, _ = self.log_in(OWN | {"Cookie": f"{name}={OLD}"}, secret=NEW)
            self.assertEqual((login["player"], login.get("secret")), (guest_id(NEW), None))

    def test_login_with_stored_secret_replaces_cookie(self) -> None:
        login, cookie = self.log_in(OWN | {"Cookie": f"__Host-{NAME}={OLD}"}, secret=NEW, stored=True)
        self.assertEqual((login["player"], login.get("secret")), (guest_id(NEW), None))
        self.assertRegex(cookie or "", f"^__Host-{NAME}={NEW};")

    def test_logins_at_other_ports_and_paths_keep_their_own_guests(self) -> None:
        logins = [
            (OWN, "/login"),
            (OWN, "/snake/login"),
            ({"Host": "game.example:3000", "Origin": "http://game.example:3000"}, "/login"),
            ({"Host": "game.example:3001", "Origin": "http://game.example:3001"}, "/login"),
        ]
        jar: list[str] = []
        for is_storage_lost in (False, True):
            for number, (headers, path) in enumerate(logins):
                secret = str(number) * 32
                posted = NEW if is_storage_lost else secret
                login, cookie = self.log_in(headers | {"Cookie": "; ".join(jar)}, secret=posted, path=path)
                self.assertEqual(login["player"], guest_id(secret))
                jar.append(str(cookie).partition(";")[0])

    def test_login_sets_cookie_only_for_own_origin(self) -> None:
        for headers, has_cookie in [
            ({"Host": "localhost:3000", "Origin": "http://localhost:3000"}, True),
            ({"Host": "127.0.0.1", "Origin": "http://game.example", "Sec-Fetch-Site": "same-origin"}, True),
            (OWN | {"Origin": "https://portal.example", "Sec-Fetch-Site": "cross-site"}, False),
            (OWN | {"Origin": "https://game.example:8443"}, False),
            (OWN | {"Origin": "null"}, False),
            ({}, False),
        ]:
            with self.subTest(headers):
                login, cookie = self.log_in(headers, secret=NEW)
                self.assertEqual((login["player"], cookie is not None), (guest_id(NEW), has_cookie))
                self.assertNotRegex(cookie or "", "Secure|__Host-")

    def test_login_with_invalid_secret_sets_no_cookie(self) -> None:
        login, cookie = self.log_in(OWN, secret=f"{NEW}; Domain=example")
        self.assertEqual((list(login), cookie), (["detail"], None))

    def test_login_signs_with_newest_secret_and_outlasts_unusable_file(self) -> None:
        def assert_signs_with(secret: str) -> None:
            token = self.log_in({}, secret=NEW)[0]["token"]
            claims = json.loads(base64.urlsafe_b64decode(token.split(".")[1] + "=="))
            self.assertEqual(token, sign(claims, secret))

        assert_signs_with("first")
        for text in ("old HS256 first\nnew HS256 second\n", "new HS256 second\n", ""):
            self.server.token_keys.write_text(text)
            assert_signs_with("second")
        self.server.token_keys.unlink()
        assert_signs_with("second")
