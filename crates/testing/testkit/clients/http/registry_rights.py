"""The schema registry of a server that enforces rules. ADMIN is `NAME:PASSWORD`."""

import os
import time
import unittest

from api import basic, call
from subjects import Subjects, ask, record, register

ALICE = basic("alice", "alice's password")


class Rights(Subjects):
    login = basic(*os.environ["ADMIN"].split(":"))

    def allow(self, operation: str, topic: str) -> None:
        rule = {"principal": "User:alice", "operation": f"OPERATION_{operation}", "resourceType": "RESOURCE_TYPE_TOPIC", "name": topic}
        self.ok(call("Security/AddRules", {"rules": [rule]}, self.login))

    def test_a_subject_goes_by_the_rules_of_its_topic(self) -> None:
        self.ok(call("Security/SetPassword", {"name": "alice", "password": "alice's password"}, self.login))
        self.fails(ask("GET", "/subjects"), 40101)
        own = self.add("a")
        secret = self.ok(register("secret-value", record("Secret", "salary"), self.login))
        shared = self.ok(register("shared", record("Shared"), self.login))
        self.assertEqual(self.ok(ask("GET", "/subjects", login=ALICE)), ["shared"])
        self.assertEqual([it["id"] for it in self.ok(ask("GET", "/schemas", login=ALICE))], [shared["id"]])
        self.assertEqual(self.ok(ask("GET", "/associations/resources/-/a", login=ALICE)), [])
        self.fails(register(self.subject, self.schema("a"), ALICE), 40301, "Write")

        self.allow("READ", self.topic)
        self.assertEqual(self.ok(register(self.subject, self.schema("a"), ALICE)), own, "what the subject has is a read")
        self.fails(register(self.subject, self.schema(), ALICE), 40301, "Write")
        self.fails(ask("GET", f"/schemas/ids/{secret['id']}", login=ALICE), 40403)
        self.fails(ask("GET", f"/schemas/guids/{secret['guid']}", login=ALICE), 40403)

        self.allow("WRITE", self.topic)
        self.ok(register(self.subject, self.schema(), ALICE))
        self.fails(register("shared", record("Shared", "a?"), ALICE), 40301, "__schemas")
        references = [{"name": "Secret", "subject": "secret-value", "version": 1}]
        self.fails(register(f"{self.topic}-key", '"Secret"', ALICE, references=references), 40301, "secret")

        # A record of her own must not show her a schema that she may not read.
        self.create()
        self.ok(self.post(b"\0" + secret["id"].to_bytes(4, "big") + b"\2", ALICE))
        self.assertEqual(self.values("decode=true"), [{"salary": 1}])
        self.assertNotIn(b"salary", self.get("decode=true", ALICE).body)
        search = {"topic": self.topic, "decode": True}
        self.assertEqual([b"salary" in call("Consumer/Search", search, it).body for it in (self.login, ALICE)], [True, False])

        # Nor must a shared subject that refers to it.
        public = self.ok(register("public", '["null","Secret"]', self.login, references=references))
        self.ok(self.post(b"\0" + public["id"].to_bytes(4, "big") + b"\2\2", ALICE))
        self.assertEqual([self.get("decode=true", it).body.count(b"salary") for it in (self.login, ALICE)], [2, 0])
        self.assertNotIn(b"salary", call("Registry/EncodeJson", {"subject": "public", "json": ["{}"]}, ALICE).body)
        self.fails(ask("POST", "/compatibility/subjects/public/versions", {"schema": '"int"'}, ALICE), 42201, "may not read")
        indirect = [{"name": "public", "subject": "public", "version": 1}]
        self.fails(register(f"{self.topic}-key", '"Secret"', ALICE, references=indirect), 42201, "may not read")

        self.allow("ALTER_CONFIGS", self.topic)
        self.ok(ask("PUT", f"/mode/{self.subject}?force=true", {"mode": "IMPORT"}, ALICE))
        self.fails(register(self.subject, self.schema("z"), ALICE, id=2**31 - 1), 40301, "__schemas")

        deadline, wanted = time.monotonic() + 30, {("register-schema", f"{self.subject}: version 2, id 4"), ("alter-schema-settings", f"{self.subject}: mode=IMPORT")}
        request = {"pageSize": 1000, "principal": "User:alice"}
        while not wanted <= {(it["action"], it["detail"]) for it in call("Security/ListAuditEvents", request, self.login).json["events"]}:
            self.assertLess(time.monotonic(), deadline, "the audit log lacks the changes")
            time.sleep(0.2)


if __name__ == "__main__":
    unittest.main()
