import type { NodeView } from "../../facts/view.ts";
import { formatList } from "../../lib/log.ts";
import type { EncryptionSetting } from "../definition/kinds/encryption.ts";
import { isInDcosMode } from "../membership/protocol.ts";
import type { JoinRequest, NatObstacle } from "./protocol.ts";

const MAX_NAMES_SHOWN = 5;

/** Explains why the cluster cannot admit the host if that host is behind NAT. */
export function findNatObstacle(
  { id, address }: JoinRequest,
  nodes: readonly NodeView[],
  encryption: EncryptionSetting | undefined,
): NatObstacle | undefined {
  const others = nodes.filter(({ fact }) => fact.owner !== id);
  const inDcosMode = others.filter(({ fact }) => isInDcosMode(fact.body)).map(({ fact }) => fact.body.name);
  if (inDcosMode.length > 0) {
    return {
      cause: `these nodes are in the DC/OS mode, which cannot reach hosts behind NAT: ${formatList(inDcosMode.sort(), MAX_NAMES_SHOWN)}`,
      remedy: "switch those nodes to the full mode, or connect the hosts with a VPN and join through the VPN",
    };
  }
  if (encryption?.mode !== "required") {
    return {
      cause: "a cluster accepts hosts behind NAT only if it requires encryption",
      remedy:
        "run `dcos-net encryption set required` on a node and repeat this command, or connect the hosts with a VPN and join through the VPN",
    };
  }
  const holder = others.find(({ fact, liveness }) => liveness === "alive" && fact.body.addresses[0] === address);
  if (holder === undefined) return undefined;
  return {
    cause: `node ${holder.fact.body.name} also has the address ${address}, and each node needs its own`,
    remedy: "give this host another address in its network",
  };
}
