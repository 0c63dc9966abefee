import type { NodeView } from "../../facts/view.ts";
import { NetError } from "../../lib/error.ts";
import { formatList } from "../../lib/log.ts";
import type { EncryptionSetting } from "../definition/kinds/encryption.ts";
import { listNatNodes, NAT_FEATURE } from "../nat/support.ts";
import type { JoinRequest, NatObstacle } from "./protocol.ts";

const MAX_NAMES_SHOWN = 5;

/** Explains why the cluster cannot admit the host if that host is behind NAT. */
export function findNatObstacle(
  { id, address }: JoinRequest,
  nodes: readonly NodeView[],
  encryption: EncryptionSetting | undefined,
): NatObstacle | undefined {
  const others = nodes.filter(({ fact }) => fact.owner !== id);
  const older = others.filter(({ fact }) => fact.body.features?.includes(NAT_FEATURE) !== true);
  if (older.length > 0) {
    return {
      cause: `these nodes run a release or a mode that cannot reach hosts behind NAT: ${formatNames(older)}`,
      remedy: "upgrade dcos-net on those nodes, or connect the hosts with a VPN and join through the VPN",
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

/** Rejects a host that could not reach the cluster's nodes behind NAT. */
export function rejectHostWithoutNat({ features = [] }: JoinRequest, nodes: readonly NodeView[]): void {
  const natNodes = features.includes(NAT_FEATURE) ? [] : listNatNodes(nodes);
  if (natNodes.length === 0) return;
  throw new NetError("unsupported", {
    tried: "add the host to the cluster",
    said: `the host's release of dcos-net cannot reach the nodes behind NAT (${formatNames(natNodes)})`,
    remedy: "upgrade dcos-net on the new host",
  });
}

function formatNames(nodes: readonly NodeView[]): string {
  return formatList(nodes.map(({ fact }) => fact.body.name).sort(), MAX_NAMES_SHOWN);
}
