"""The identity providers of the tests of single sign-on: their login pages, and how their administrators change the user carol."""

import json
import ssl
import urllib.request
from typing import Any
from urllib.parse import urlencode

from playwright.sync_api import Page, expect

PASSWORD = "a password of carol's"
LONG_SECONDS = 3600


class Provider:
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

    def control(self, **state: object) -> None:
        self.call("POST", "/control", json.dumps(state).encode(), {})

    def set_member(self, is_member: bool) -> None:
        self.control(groups=[self.group] * is_member)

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
