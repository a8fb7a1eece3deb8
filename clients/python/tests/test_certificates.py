"""Endpoints whose certificates the client does not trust."""

import asyncio
import math
import os
import ssl
import tempfile
import unittest
from collections.abc import Callable
from unittest import mock

from cluster import CLUSTER, run
from leaderboard_client import AsyncLeaderboard, Leaderboard, LeaderboardError
from servers import Exchange, Proxy, Step, TlsProxy, refuse


class CertificateTest(unittest.TestCase):
    def certify(self, host: str = "127.0.0.1") -> tuple[ssl.SSLContext, str]:
        """A server's certificate from a new authority, and the file of that authority."""
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        run("certs", "--out", directory.name, "--http", host)
        certificate = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        certificate.load_cert_chain(f"{directory.name}/http.pem", f"{directory.name}/http.key")
        return certificate, f"{directory.name}/ca.pem"

    def proxy(self, certificate: ssl.SSLContext, *steps: Step) -> TlsProxy:
        proxy = TlsProxy(CLUSTER.balancer, steps, certificate)
        self.addCleanup(proxy.stop)
        return proxy

    def distrusts(self, call: Callable[[], object], outcome: str = "not_applied") -> LeaderboardError:
        with self.assertRaises(LeaderboardError) as raised:
            call()
        error = raised.exception
        self.assertEqual(
            (error.code, error.outcome, error.retry), ("untrusted_certificate", outcome, "never")
        )
        return error

    def test_certificates_all_untrusted_end_a_call_after_one_attempt_each(self) -> None:
        (strange, _), (other_host, ca) = self.certify(), self.certify("game.example")
        proxies = [self.proxy(it, Exchange.relay) for it in (strange, other_host)]
        urls, trust = [it.url for it in proxies], ssl.create_default_context(cafile=ca)
        client = Leaderboard(urls, timeout=math.inf, ssl_context=trust)

        self.distrusts(lambda: client.top("default"))
        self.distrusts(lambda: client.submit("default", "a", 1))
        self.distrusts(lambda: next(client.follow("default")))
        self.distrusts(lambda: client.submit("default", "a", 1, key="own"), outcome="unknown")
        self.distrusts(lambda: asyncio.run(AsyncLeaderboard(urls, ssl_context=trust).top("default")))
        self.assertEqual([it.handshakes for it in proxies], [5, 5])

    def test_certificate_trusted_as_the_error_says_lets_a_call_succeed(self) -> None:
        certificate, ca = self.certify()
        url = self.proxy(certificate, Exchange.relay).url
        error = self.distrusts(lambda: Leaderboard(url).request("GET", "/readyz"))
        self.assertIn("SSL_CERT_FILE=ca.pem", str(error))

        with mock.patch.dict(os.environ, SSL_CERT_FILE=ca):
            Leaderboard(url).request("GET", "/readyz")

    def test_certificate_untrusted_after_lost_answer_leaves_the_write_unknown(self) -> None:
        (known, ca), (strange, _) = self.certify(), self.certify()

        def replace_and_lose_answer(exchange: Exchange) -> None:
            proxy.certificate = strange
            exchange.lose_answer()

        proxy = self.proxy(known, replace_and_lose_answer)
        client = Leaderboard(
            proxy.url, token=CLUSTER.admin_key, ssl_context=ssl.create_default_context(cafile=ca)
        )
        error = self.distrusts(lambda: client.submit("default", "replaced", 5), outcome="unknown")

        CLUSTER.admin.submit("default", "replaced", 5, key=error.key, since=error.since)
        self.assertEqual(CLUSTER.admin.player("default", "replaced")["score"], 5)

    def test_certificate_untrusted_at_one_endpoint_lets_a_call_wait_for_the_other(self) -> None:
        busy = refuse(503, "no_leader", "safe")
        other = Proxy(CLUSTER.balancer, (busy, busy, Exchange.relay))
        self.addCleanup(other.stop)
        urls = [self.proxy(self.certify()[0], Exchange.relay).url, other.url]

        self.assertEqual(Leaderboard(urls, token=CLUSTER.admin_key).submit("default", "mixed", 5)["score"], 5)
        self.assertTrue(next(Leaderboard(urls, token=CLUSTER.admin_key).follow("default"))["live"])

    def test_certificate_untrusted_at_reconnection_lets_a_stream_wait(self) -> None:
        known, ca = self.certify()
        proxy = self.proxy(known, Exchange.freeze_after_snapshot, Exchange.relay)
        trust = ssl.create_default_context(cafile=ca)
        client = Leaderboard(proxy.url, token=CLUSTER.admin_key, silence_timeout=0.5, ssl_context=trust)
        lists = client.follow("default")
        self.assertTrue(next(lists)["live"])

        proxy.certificate, _ = self.certify()
        self.assertFalse(next(lists)["live"])

        before = proxy.handshakes

        def restore_after_three_attempts(_seconds: float) -> None:
            if proxy.handshakes >= before + 3:
                proxy.certificate = known

        with mock.patch("leaderboard_client._client.pause", restore_after_three_attempts):
            self.assertTrue(next(lists)["live"])
