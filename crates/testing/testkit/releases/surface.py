#!/usr/bin/env python3
"""surface.py PROGRAM CHECKOUT HTTP-ADDRESS [KAFKA-ADDRESS]: what a build offers to other programs, a line each.

Commands with their arguments and flags, settings, public protobuf calls and fields, and the metrics, routes and Kafka calls of the idle
`thalweg standalone` at those addresses.
"""

import re
import subprocess
import sys
from collections.abc import Iterator
from http.client import HTTPConnection
from pathlib import Path

from calls import Server
from nodes import environment

ROUTES = ("/metrics", "/healthz", "/readyz")
# Each service, with the flags that it needs before it prints its settings.
SERVICES = {
    "standalone": ["--data-dir=data"],
    "controller": ["--data-dir=data", "--node-id=1", "--voters=1@127.0.0.1:9190"],
    "broker": ["--data-dir=data", "--controllers=127.0.0.1:9190"],
    "coordinator": ["--controllers=127.0.0.1:9190"],
    "gateway": ["--controllers=127.0.0.1:9190"],
    "edge": [],
}


def commands(program: str, path: tuple[str, ...] = ()) -> Iterator[str]:
    name, section = " ".join(path), ""
    # The commands come before the arguments and flags, under one heading or under several.
    lists_commands = True
    yield f"command {name}"
    for line in subprocess.check_output([program, *path, "--help"], text=True, env={**environment(), "COLUMNS": "200"}).splitlines():
        if re.match(r"\S.*:$", line):
            section = line[:-1]
            lists_commands &= section not in ("Arguments", "Options")
        elif lists_commands and (found := re.match(r"  ([a-z][a-z-]*)(\s|$)", line)):
            if found[1] != "help":
                yield from commands(program, (*path, found[1]))
        elif section == "Arguments" and (found := re.match(r"  (\S+)", line)):
            # An argument that may be repeated or left out also serves those who knew it as a single or a required one.
            for form in dict.fromkeys([found[1], found[1].removesuffix("...")]):
                yield f"argument {name} {form}"
                if form.startswith("["):
                    yield f"argument {name} <{form[1:].replace(']', '>')}"
        elif found := re.match(r"\s+(?:-\w, )?(--[a-z][a-z0-9-]*)", line):
            yield f"flag {name} {found[1]}"


def settings(checkout: Path) -> Iterator[str]:
    """From the reference, which a test of the settings holds against their catalogue."""
    reference = (checkout / "docs/reference/configuration.md").read_text(encoding="utf-8")
    for key in re.findall(r"^\| `([a-z][a-z0-9_.]+)` \|", reference, re.MULTILINE):
        yield f"setting {key}"


def settings_of_services(program: str) -> Iterator[str]:
    for service, flags in SERVICES.items():
        table = ""
        for line in subprocess.check_output([program, service, *flags, "--print-config"], text=True, env=environment()).splitlines():
            if found := re.match(r"\[(\S+)\]", line):
                table = found[1] + "."
            elif found := re.match(r"([a-z][a-z0-9_.]*) *=", line):
                yield f"setting {service} {table}{found[1]}"


def protobuf(file: Path) -> Iterator[str]:
    scope: list[str] = []
    for whole_line in file.read_text(encoding="utf-8").splitlines():
        line, owner = whole_line.split("//")[0].strip(), ".".join(filter(None, scope))
        if found := re.match(r"package (\S+);", line):
            scope = [found[1]]
        elif found := re.match(r"(message|enum|service|oneof) (\w+) \{$", line):
            scope.append("" if found[1] == "oneof" else found[2])
        elif found := re.match(r"rpc (\w+)\s*\((.*?)\)\s*returns\s*\((.*?)\)", line):
            yield f"call {owner}/{found[1]} ({found[2]}) {found[3]}"
            if line.endswith("{"):
                scope.append("")
        elif found := re.match(r"((?:repeated |optional )?(?:map<.*?>|[\w.]+)) (\w+) = (\d+)", line):
            yield f"field {owner}.{found[2]} = {found[3]} {found[1]}"
        elif found := re.match(r"(\w+) = (\d+)", line):
            yield f"value {owner}.{found[1]} = {found[2]}"
        elif line.startswith("}"):
            scope.pop()


def operations(address: str) -> Iterator[str]:
    for route in ROUTES:
        connection = HTTPConnection(address, timeout=30)
        connection.request("GET", route)
        answer = connection.getresponse()
        if answer.status == 200:
            yield f"route {route}"
        for name, kind in re.findall(r"^# TYPE (\S+) (\S+)", answer.read().decode(), re.MULTILINE):
            yield f"metric {name} {kind}"


def kafka_calls(address: str) -> Iterator[str]:
    for key, lowest, highest in Server(address).versions():
        for version in range(lowest, highest + 1):
            yield f"kafka-call {key} version {version}"


def main() -> None:
    program, checkout, address = sys.argv[1], Path(sys.argv[2]), sys.argv[3]
    lines = {*commands(program), *settings(checkout), *settings_of_services(program), *operations(address)}
    if len(sys.argv) > 4:
        lines.update(kafka_calls(sys.argv[4]))
    for file in (checkout / "proto").rglob("*.proto"):
        if "internal" not in file.relative_to(checkout).parts:
            lines.update(protobuf(file))
    print("\n".join(sorted(lines)))


if __name__ == "__main__":
    main()
