import { DCOS_NETWORK } from "../../../cluster/allocation/network.ts";

interface Overlay {
  readonly name: string;
  /** A /8 with /24 subnets. */
  readonly subnet: string;
}

/**
 * Builds a response of `/overlay-master/state`. `hosts` maps each address to the number of the host's tunnel endpoint
 * and subnets. Like the Mesos module, the response omits `agents` if it lists no host.
 */
export function overlayState(
  hosts: Readonly<Record<string, number>>,
  overlays: readonly Overlay[] = [{ name: "dcos", subnet: "9.0.0.0/8" }],
): object {
  const infos = overlays.map((overlay) => ({ ...overlay, prefix: 24 }));
  const { vtep_subnet, vtep_mac_oui } = DCOS_NETWORK;
  const agents = Object.entries(hosts).map(([ip, number]) => {
    const mac = `70:b3:d5:80:00:${(number + 1).toString(16).padStart(2, "0")}`;
    const backend = { vxlan: { vni: 1024, vtep_ip: `44.128.0.${number + 1}/20`, vtep_mac: mac } };
    const entries = infos.map((info) => {
      return { info, backend, subnet: info.subnet.replace("0.0/8", `${number}.0/24`), mesos_bridge: {} };
    });
    return { ip, overlays: entries };
  });
  return { network: { vtep_subnet, vtep_mac_oui, overlays: infos }, ...(agents.length > 0 && { agents }) };
}
