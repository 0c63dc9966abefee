import { choice, path, type Setting } from "../../agent/config/kinds.ts";
import { DEFAULT_DOCKER_SOCKET } from "../../lib/docker-presence.ts";

export const DOCKER_SETTINGS = {
  docker: choice(
    ["off", "on"],
    "off",
    "Enable the dcos Docker network driver, and create a Docker network for each overlay.",
  ),
  docker_tasks: choice(
    ["off", "on"],
    "off",
    "Register Docker containers that have dcos-net labels as tasks, and publish the short names of containers.",
  ),
  docker_internal_services: choice(
    ["on", "off"],
    "on",
    "Let containers on Docker networks that were created with `--internal` reach the DNS addresses and virtual IPs.",
  ),
  docker_address_order: choice(
    ["stable", "round-robin"],
    "stable",
    "Allocation order of `--ipam-driver dcos`. `stable` starts at the top and reuses addresses; `round-robin` counts upward.",
  ),
  docker_socket: path(DEFAULT_DOCKER_SOCKET, "Docker Engine API socket."),
  docker_plugin_socket: path(
    "/run/docker/plugins/dcos.sock",
    "Plugin socket. Its file name determines the driver name.",
  ),
  docker_dir: path("/var/lib/dcos-net/docker", "Directory for Docker network and endpoint records."),
} as const satisfies Readonly<Record<string, Setting>>;
