"""`thalweg dev` in a container. Copy this file into your tests."""

from typing import Self

from testcontainers.core.container import DockerContainer
from testcontainers.core.wait_strategies import LogMessageWaitStrategy

HOST_KAFKA_PORT = 9092
NETWORK_KAFKA_PORT = 9093
HTTP_PORT = 8080
CONFIG_FILE = "/tmp/thalweg.toml"


class ThalwegContainer(DockerContainer):
    """The test reaches it on random ports, and containers in the same network as `alias`."""

    def __init__(self, image: str, alias: str = "thalweg") -> None:
        super().__init__(image, ports=[HOST_KAFKA_PORT, HTTP_PORT], network_aliases=[alias])
        self.with_command(["dev", "--wait-for-config", CONFIG_FILE])
        self.network_kafka = f"{alias}:{NETWORK_KAFKA_PORT}"

    @property
    def kafka(self) -> str:
        return f"{self.get_container_host_ip()}:{self.get_exposed_port(HOST_KAFKA_PORT)}"

    @property
    def http(self) -> str:
        return f"http://{self.get_container_host_ip()}:{self.get_exposed_port(HTTP_PORT)}"

    @property
    def registry(self) -> str:
        return f"{self.http}/registry"

    def start(self) -> Self:
        super().start()
        # Docker has chosen the port only now, and the server must advertise it.
        config = f"""\
[broker.kafka]
advertised_host = "{self.get_container_host_ip()}"
advertised_port = {self.get_exposed_port(HOST_KAFKA_PORT)}
listeners = "network=PLAINTEXT://0.0.0.0:{NETWORK_KAFKA_PORT}@{self.network_kafka}"
# end
"""
        self.copy_into_container(config.encode(), CONFIG_FILE)
        ready = LogMessageWaitStrategy("thalweg dev is ready").with_poll_interval(0.05)
        ready.wait_until_ready(self)
        return self
