"""The person in the trial of the guide to single sign-on: confirms the code of `thalweg login`, or visits the console directly and through the proxy."""

import re
import time
from pathlib import Path

from playwright.sync_api import expect

from providers import Keycloak
from visitor import visit


def main() -> None:
    with visit("--issuer", "--proxy", "--login-output") as person:
        provider = Keycloak(person.arguments.issuer, "secrets/ca.pem")
        provider.password = Path("carol.password").read_text().strip()
        person.origins += [provider.origin, person.arguments.proxy]
        if person.arguments.login_output:
            while not (found := re.search(r"Open (\S+) on any device, and enter the code (\S+)", Path(person.arguments.login_output).read_text())):
                time.sleep(0.2)
            person.page.goto(found[1])
            provider.confirm_device(person.page, found[2])
            person.open("/login")
            return
        person.open("/topics")
        person.follow(provider.link)
        provider.sign_in(person.page)
        expect(person.row("Topics", "orders")).to_be_visible()
        person.submit("Log out", {})

        person.page.context.clear_cookies()
        person.page.goto(person.arguments.proxy + "/topics")
        provider.sign_in(person.page)
        expect(person.page.get_by_role("banner")).to_contain_text("carol")
        expect(person.page.get_by_role("button", name="Log out")).to_have_count(0)
        admin = "--bootstrap $THALWEG_BOOTSTRAP --ca secrets/ca.pem --user admin --password-file secrets/admin.password"
        person.run(f"thalweg topic create live {admin}; thalweg acl allow carol write --topic live {admin}")
        expect(person.row("Topics", "live")).to_be_visible()
        person.page.goto(person.arguments.proxy + "/topic/write?topic=live")
        person.submit("Write the record", {"Value": "through the proxy"})
        person.notice("The record is written")


if __name__ == "__main__":
    main()
