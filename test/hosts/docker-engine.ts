import { copyFileSync } from "node:fs";
import { DOCKER, type DockerEngine, findEngineProgram } from "../support/machine/docker-engines.ts";
import type { PrepareDisk, SystemdLan } from "./systemd-lan.ts";

/** Enables forwarding at boot, which the nftables backend leaves to the operator. */
export const FORWARDING_FILE = "/etc/sysctl.d/forwarding.conf";
const PROGRAMS = {
  "usr/sbin": ["dockerd", "docker-proxy", "runc"],
  "usr/bin": ["docker", "containerd", "containerd-shim-runc-v2"],
};

/** Installs `engine` over the Docker of a host's image. The Docker on PATH stands for the image's own. */
export function replaceDocker({ gateway }: SystemdLan, engine: DockerEngine): PrepareDisk {
  return async (root) => {
    if (engine === DOCKER) return;
    for (const [directory, programs] of Object.entries(PROGRAMS)) {
      for (const program of programs) {
        const path = findEngineProgram(engine, program);
        if (path !== null) copyFileSync(path, gateway.path(`${root}/${directory}/${program}`));
      }
    }
    const settings = {
      ...(engine.hasOldRunc && { features: { "time-namespaces": false } }),
      ...(engine.firewall === "nftables" && { "firewall-backend": "nftables" }),
    };
    await gateway.write(`${root}/etc/docker/daemon.json`, JSON.stringify(settings));
    if (engine.firewall === "nftables") await gateway.write(`${root}${FORWARDING_FILE}`, "net.ipv4.ip_forward=1\n");
  };
}
