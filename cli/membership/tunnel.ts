import type { Config } from "../../agent/config/config.ts";
import { requestApi } from "../../agent/http/client.ts";
import type { NodeEntry } from "../../agent/http/nodes.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { probe } from "../../kernel/sockets/probe.ts";
import { parsePrefix } from "../../lib/address.ts";
import { systemClock } from "../../lib/clock.ts";
import { NetError } from "../../lib/error.ts";
import { type ClusterPorts, firewallRemedy } from "./reach.ts";

const MAX_ATTEMPTS = 10;
const TUNNEL_LIMIT_MS = 1000;

/** Tests the overlay tunnel by connecting to the node whose ID is `member`. Throws a NetError on timeout. */
export async function checkTunnel(kernel: Kernel, config: Config, member: string, ports: ClusterPorts): Promise<void> {
  if (config.api_address === "") return;
  const api = { address: config.api_address, port: config.api_port };
  for (let tries = 0; tries < MAX_ATTEMPTS; tries++) {
    const nodes = (await requestApi(api, "/v1/nodes")) as readonly NodeEntry[];
    const endpoint = nodes.find(({ id }) => id === member)?.vtep?.[0];
    if (endpoint === undefined) {
      await Bun.sleep(TUNNEL_LIMIT_MS);
      continue;
    }
    const from = { kernel, clock: systemClock };
    const { result } = await probe(from, parsePrefix(endpoint).ip, ports.gossip, TUNNEL_LIMIT_MS);
    // A refused connection also proves that the tunnel works.
    if (result === "connected" || result === "ECONNREFUSED") return;
  }
  throw new NetError("timeout", {
    tried: `reach ${member} through the tunnel`,
    reason: `this host has joined, but UDP port ${ports.vxlan} is blocked, so containers cannot reach other nodes`,
    remedy: firewallRemedy(`${member} and on this host`, ports),
  });
}
