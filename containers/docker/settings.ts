import { choice, path } from "../../agent/config/kinds.ts";

export const DOCKER_SETTINGS = {
  docker: choice(["off", "on"], "off", {
    doc:
      "Enable the `dcos` Docker network driver, and create a Docker network for each overlay. The packaged " +
      "systemd unit changes the default to `on`.",
    inDcosMode: { values: ["off"], reason: "Mesos manages the Docker networks" },
  }),
  docker_plugin_socket: path(
    "/run/docker/plugins/dcos.sock",
    "Plugin socket. Its file name determines the driver name.",
  ),
  docker_dir: path("/var/lib/dcos-net/docker", {
    doc: "Directory for Docker network and endpoint records.",
    hazard: "loses the records of Docker's networks and containers",
  }),
  docker_reported_ports: choice(["projects", "closed", "all"], "closed", {
    doc: "The cluster networks on which `docker ps` and Traefik see ports. An existing Docker network does not change.",
    scope: "cluster-default",
  }),
};

declare module "../../agent/config/schema.ts" {
  interface Schema extends Readonly<typeof DOCKER_SETTINGS> {}
}
