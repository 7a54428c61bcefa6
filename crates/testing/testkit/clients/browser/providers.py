"""The identity providers of the tests of single sign-on: their login pages, and how their administrators change the user carol."""

import json
import os
import signal
import socket
import ssl
import subprocess
import time
import urllib.request
import uuid
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Any
from urllib.parse import urlencode, urlsplit

from playwright.sync_api import Page, expect

PASSWORD = "a password of carol's"
LONG_SECONDS = 3600
# Entra ID puts up to 200 groups into a token, as UUIDs.
CROWD = [str(uuid.uuid4()) for _ in range(200)]


class Provider:
    # What a profile needs besides the issuer and the client id.
    profile = ""
    # A token of the command line that lasts this long can be renewed in time.
    brief_seconds = 8

    def __init__(self, issuer: str, ca: str) -> None:
        self.issuer = issuer
        self.origin = "/".join(issuer.split("/")[:3])
        self.link = "Log in with " + issuer.split("/")[2]
        trust = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=ca))
        self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), trust)

    def call(self, method: str, path: str, body: bytes | None, headers: dict[str, str]) -> Any:
        with self.opener.open(urllib.request.Request(self.origin + path, body, headers, method=method), timeout=60) as answer:
            return json.loads(answer.read() or "null")

    def sign_in(self, page: Page) -> None:
        page.get_by_role("button", name="Sign In").click()


class OidcProvider(Provider):
    """That of `clients/providers`."""

    group = "analysts"

    def control(self, **state: object) -> Any:
        """Returns the whole state."""
        return self.call("POST", "/control", json.dumps(state).encode(), {})

    def set_member(self, is_member: bool, others: Sequence[str] = ()) -> None:
        self.control(groups=[self.group] * is_member + [*others])

    def set_lifetime(self, seconds: int) -> None:
        self.control(lifetime=seconds)

    def confirm_device(self, page: Page, code: str) -> None:
        page.get_by_role("textbox").fill(code)
        for _ in ("the code", "its confirmation"):
            with page.expect_navigation():
                page.get_by_role("button", name="Continue").click()
        self.sign_in(page)
        expect(page.locator("body")).to_contain_text("logged in")


class Keycloak(Provider):
    """Only `prepare` and the changes need the administrator of the realm `master`."""

    group = "/company/analysts"
    password = PASSWORD

    def admin(self, method: str, path: str, body: object = None) -> Any:
        login = {"grant_type": "password", "client_id": "admin-cli", "username": "admin", "password": PASSWORD}
        token = self.call("POST", "/realms/master/protocol/openid-connect/token", urlencode(login).encode(), {})["access_token"]
        headers = {"Authorization": "Bearer " + token, "Content-Type": "application/json"}
        return self.call(method, "/admin/realms/master" + path, None if body is None else json.dumps(body).encode(), headers)

    def prepare(self, console: str, secret: str) -> None:
        def mapper(kind: str, config: dict[str, str]) -> dict[str, object]:
            return {"name": kind, "protocol": "openid-connect", "protocolMapper": kind, "config": config | {"access.token.claim": "true"}}

        mappers = [
            mapper("oidc-audience-mapper", {"included.custom.audience": "thalweg"}),
            mapper("oidc-group-membership-mapper", {"claim.name": "groups", "full.path": "true"}),
        ]
        attributes = {"pkce.code.challenge.method": "S256", "oauth2.device.authorization.grant.enabled": "true"}
        for name, own in (("console", {"secret": secret, "redirectUris": [console + "/login/callback"]}), ("cli", {"publicClient": True})):
            self.admin("POST", "/clients", {"id": name, "clientId": name, "protocolMappers": mappers, "attributes": attributes} | own)
        self.admin("PUT", "", {"revokeRefreshToken": True})
        self.admin("POST", "/groups", {"name": "company"})
        self.admin("POST", f"/groups/{self.admin('GET', '/group-by-path/company')['id']}/children", {"name": "analysts"})
        self.admin("POST", "/users", {"username": "carol", "enabled": True, "credentials": [{"type": "password", "value": PASSWORD}]})

    def set_member(self, is_member: bool) -> None:
        user, group = self.admin("GET", "/users?username=carol")[0], self.admin("GET", "/group-by-path" + self.group)
        self.admin("PUT" if is_member else "DELETE", f"/users/{user['id']}/groups/{group['id']}")

    def set_lifetime(self, seconds: int) -> None:
        for client in ("console", "cli"):
            self.admin("PUT", f"/clients/{client}", {"attributes": {"access.token.lifespan": str(seconds)}})

    def rotate_keys(self) -> None:
        kind = "org.keycloak.keys.KeyProvider"
        old = [it for it in self.admin("GET", f"/components?type={kind}") if it["providerId"] == "rsa-generated"]
        self.admin("POST", "/components", {"name": "new", "providerId": "rsa-generated", "providerType": kind, "config": {"priority": ["200"]}})
        for key in old:
            self.admin("DELETE", f"/components/{key['id']}")

    def sign_in(self, page: Page) -> None:
        page.locator("#username").fill("carol")
        page.locator("#password").fill(self.password)
        super().sign_in(page)

    def confirm_device(self, page: Page, code: str) -> None:
        page.get_by_role("textbox").fill(code)
        page.get_by_role("button", name="Submit").click()
        self.sign_in(page)
        page.get_by_role("button", name="Yes").click()
        expect(page.locator("body")).to_contain_text("Device Login Successful")


class Dex(Provider):
    """It reads its users and lifetimes at its start, so each change restarts it. Its keys and sessions are in a file."""

    group = "analysts"
    # It makes a device's tokens at the confirmation, up to five seconds before they are fetched.
    brief_seconds = 24

    def take_over(self, pid: int, secrets: str, processes: ExitStack) -> None:
        self.pid, self.processes, self.config = pid, processes, Path(secrets, "dex.json")
        self.program = os.readlink(f"/proc/{pid}/exe")
        self.profile = f'scopes = ["profile", "groups", "offline_access"]\nclient_secret_file = "{secrets}/client.secret"\n'

    def restart(self, config: object) -> None:
        self.config.write_text(json.dumps(config))
        os.kill(self.pid, signal.SIGKILL)
        self.await_port(is_open=False)
        variables = {"DEX_SESSIONS_ENABLED": "true", "DEX_EXPAND_ENV": "false"}
        process = self.processes.enter_context(subprocess.Popen([self.program, "serve", self.config], env=variables))
        self.processes.callback(process.kill)
        self.pid = process.pid
        self.await_port(is_open=True)

    def await_port(self, is_open: bool) -> None:
        address, end = urlsplit(self.issuer), time.monotonic() + 60
        while time.monotonic() < end:
            with socket.socket() as probe:
                if (probe.connect_ex((address.hostname, address.port)) == 0) == is_open:
                    return
            time.sleep(0.05)
        raise TimeoutError("Dex does not restart")

    def set_member(self, is_member: bool, others: Sequence[str] = ()) -> None:
        """A session at Dex keeps the groups of its login."""
        config = json.loads(self.config.read_text())
        config["staticPasswords"][0]["groups"] = [self.group] * is_member + [*others]
        self.restart(config)

    def set_lifetime(self, seconds: int) -> None:
        self.restart(json.loads(self.config.read_text()) | {"expiry": {"idTokens": f"{seconds}s"}})

    def sign_in(self, page: Page) -> None:
        page.locator("#login").fill("carol@example.com")
        page.locator("#password").fill(PASSWORD)
        page.get_by_role("button", name="Login").click()

    def confirm_device(self, page: Page, code: str) -> None:
        page.get_by_role("textbox").fill(code)
        page.get_by_role("button", name="Submit").click()
        self.sign_in(page)
        expect(page.locator("body")).to_contain_text("Login Successful")
