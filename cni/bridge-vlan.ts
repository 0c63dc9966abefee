import type { Kernel } from "../kernel/kernel.ts";
import { hasErrno, NetError } from "../lib/error.ts";
import type { BridgeConfig } from "./bridge-config.ts";
import { prepareGatewayLink } from "./bridge-device.ts";
import { attachmentNumber, buildVlanOperations } from "./container-link.ts";

const NAME_BYTES = 15;

/** Returns the gateway interface: the bridge, or `<bridge>.<vlan>` for a VLAN, as in the reference plugin. */
export function gatewayLinkName({ bridge, vlan }: BridgeConfig): string {
  return vlan === 0 ? bridge : `${bridge}.${vlan}`;
}

/**
 * Connects the host to the VLAN through a veth pair and returns the host interface's name. Every call repeats all
 * steps, so it completes the work of an interrupted call.
 */
export function ensureVlanGateway(host: Kernel, config: BridgeConfig): string {
  const name = gatewayLinkName(config);
  if (name.length > NAME_BYTES) {
    const reason = `interface names are limited to ${NAME_BYTES} characters`;
    throw new NetError("invalid", {
      tried: `create gateway interface ${name}`,
      reason,
      remedy: "give the bridge a shorter name",
    });
  }
  const port = `vlan${attachmentNumber({ network: "", containerId: "", ifname: name }).toString(16)}`;
  const mtu = config.mtu ?? host.link(config.bridge)?.mtu ?? 1500;
  const [error] = host.attempt([{ do: "link.add", link: { kind: "veth", name, mtu, peer: { name: port, mtu } } }]);
  if (error !== undefined && !hasErrno(error, "EEXIST")) throw error;
  // If the peer with the expected name is missing, the reference plugin or the operator created the gateway interface.
  // Leave that interface unchanged.
  if (host.link(port) === undefined) return name;
  prepareGatewayLink(host, name);
  host.apply([{ do: "link.set", dev: port, set: { master: config.bridge, up: true, alias: "dcos-net-gateway" } }]);
  host.apply([...buildVlanOperations(host, port, config), { do: "link.set", dev: name, set: { up: true } }]);
  return name;
}
