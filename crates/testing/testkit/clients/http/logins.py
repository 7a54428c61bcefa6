"""The HTTP API of a server that enforces rules. ADMIN is `NAME:PASSWORD`, and SHORT_TOKEN is carol's, which expires soon."""

import os
import time
import unittest

from api import EVENTS, Case, basic, call

ALICE = basic("alice", "alice's password")


class Logins(Case):
    login = basic(*os.environ["ADMIN"].split(":"))

    def allow(self, user: str, operation: str) -> None:
        rule = {"principal": f"User:{user}", "operation": operation, "resourceType": "RESOURCE_TYPE_TOPIC", "name": self.topic}
        self.ok(call("Security/AddRules", {"rules": [rule]}, self.login))

    def test_a_stream_ends_with_its_token(self) -> None:
        self.create()
        self.allow("carol", "OPERATION_READ")
        token = os.environ["SHORT_TOKEN"]
        streams = [self.stream(headers={"Authorization": f"Bearer {token}"}), self.stream(f"access_token={token}")]
        self.assertEqual([self.get(f"access_token={token}").status, self.get("access_token=wrong", EVENTS).status], [401, 401])
        self.refused(self.get(f"access_token={token}", EVENTS | ALICE), 400, "either")
        for stream in streams:
            self.assertEqual([(kind, event["message"]) for kind, event in stream.events()], [("failure", "the token has expired")])

    def test_rules_and_the_audit_log_are_those_of_grpc(self) -> None:
        for headers in ({}, basic("alice", "wrong"), {"Cookie": "__Host-thalweg-session=any"}):
            answer = self.post("a", headers)
            self.assertEqual((answer.status, answer.json["code"]), (401, "unauthenticated"))
            self.assertIn("Basic", answer.headers["WWW-Authenticate"])
        self.ok(call("Security/SetPassword", {"name": "alice", "password": "alice's password"}, self.login))
        self.assertEqual(self.ok(call("Security/WhoAmI", {}, ALICE))["principal"], "User:alice")
        absent = self.get(headers=ALICE).body
        self.create()
        self.assertEqual(self.get(headers=ALICE).body, absent, "the refusal tells whether the topic exists")
        self.refused(self.post("a", ALICE), 403, "Write")
        self.allow("alice", "OPERATION_WRITE")
        self.ok(self.post("b", ALICE))
        self.refused(self.get(headers=ALICE), 403, "Read")
        self.refused(self.post("c", ALICE | {"Origin": "https://other.example"}), 403, "another site")
        self.assertEqual(self.values(), ["b"])
        deadline = time.monotonic() + 30
        while not any(
            all(word in str(event) for word in ("User:alice", self.topic, "'http'"))
            for event in call("Security/ListAuditEvents", {"pageSize": 1000}, self.login).json.get("events", [])
        ):
            self.assertLess(time.monotonic(), deadline, "the audit log lacks the refusal")
            time.sleep(0.2)


if __name__ == "__main__":
    unittest.main()
