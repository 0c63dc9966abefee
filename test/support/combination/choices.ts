import { existsSync } from "node:fs";
import { type Choices, ENCRYPTION_MODES, UPLINKS } from "./draw.ts";
import { buildLinkScript } from "./host-scripts.ts";

/** Returns the choices that the running kernel supports, with both runtimes and layer 7. */
export function findChoices(): Choices {
  const uplinks = UPLINKS.filter((uplink) => {
    const script = `ip link add name eth0 type veth peer name switch\n${buildLinkScript(uplink)}`;
    return Bun.spawnSync(["unshare", "--net", "sh", "-ec", script]).success;
  });
  return {
    runtimes: ["cni", "docker"],
    dataPlanes: ["nftables", "socket", ...(existsSync("/proc/net/ip_vs") ? (["ipvs"] as const) : [])],
    uplinks,
    // Direct routing works only without encryption.
    initialModes: ["off", ...ENCRYPTION_MODES],
    hasLayer7: true,
  };
}
