"""A page of another site runs the guide's scripts against a secured server.

follow_logged_in.py SITE_PORT ADDRESS USER PASSWORD TOKEN SCRIPT
"""

import shutil
import sys

from playwright.sync_api import sync_playwright

from follow import start_site

WRITE = "([url, authorization]) => fetch(url, {method: 'POST', headers: {authorization}, body: 'hello'}).then((it) => it.status)"


def main(site_port: str, address: str, user: str, password: str, token: str, script: str) -> None:
    records = f"https://{address}/v1/topics/visits/records"
    with sync_playwright() as playwright:
        # The browser can reach nothing but this machine.
        flags = ["--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"]
        browser = playwright.chromium.launch(executable_path=shutil.which("chromium-headless-shell"), args=flags)
        page = browser.new_context(ignore_https_errors=True).new_page()
        page.goto(start_site(int(site_port)))
        given = {"records": records, "user": user, "password": password, "token": token}
        prelude = "window.seen = []; const show = (record) => seen.push(record.value);"
        page.evaluate(f"({{records, user, password, token}}) => {{ {prelude} {script} }}", given)
        login = page.evaluate("([user, password]) => 'Basic ' + btoa(`${user}:${password}`)", [user, password])
        for count in (2, 4):
            assert page.evaluate(WRITE, [records, login]) == 200
            page.wait_for_function(f"seen.length >= {count}", timeout=60_000)
        assert page.evaluate("seen") == ["hello"] * 4


if __name__ == "__main__":
    main(*sys.argv[1:])
