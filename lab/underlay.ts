import type { Kernel } from "../kernel/kernel.ts";
import { delayPackets } from "../kernel/links/qdisc.ts";
import { OTHER_HOOKS } from "../kernel/packet-path/hooks.ts";
import { addTable, applyCommands, buildChain } from "../kernel/packet-path/rules/commands.ts";
import { SOURCE } from "../kernel/packet-path/rules/fields.ts";
import { is, masquerade } from "../kernel/packet-path/rules/statements.ts";
import { parseIp, parsePrefix } from "../lib/address.ts";
import { linkHostLocks } from "./host-locks.ts";
import { inNamespace, type LabContext } from "./lab.ts";
import { type LabLayout, nodeLayout } from "./layout.ts";
import { type LabNode, NAT_HOST_ADDRESS, UNDERLAY_PREFIX } from "./topology.ts";

export const UNDERLAY_BRIDGE = "underlay";
/** The addresses of the optional NAT router. */
const ROUTER = { outside: "10.77.0.253", inside: "10.78.0.1" };

/** Simulated impairments of the underlay. */
export interface Impairments {
  /** Packets larger than this many bytes are silently dropped. */
  readonly mtu?: number | undefined;
  /** One-way delay in milliseconds. */
  readonly delay?: number | undefined;
}

/** Creates the underlay bridge in its own namespace, and one namespace per host with `eth0` attached to the bridge. */
export async function createUnderlay(
  context: LabContext,
  layout: LabLayout,
  nodes: readonly LabNode[],
  { mtu, delay }: Impairments,
  signal: AbortSignal,
): Promise<void> {
  context.kernel.createNetns(layout.underlay);
  await inNamespace(context.kernel, layout.underlay, async (underlay) => {
    underlay.apply([{ do: "link.add", link: { kind: "bridge", name: UNDERLAY_BRIDGE, up: true } }]);
    for (const node of nodes) {
      // Yield so that signal handlers can run.
      await Bun.sleep(0);
      signal.throwIfAborted();
      await createHost(context, layout, node, underlay);
      if (node.address === NAT_HOST_ADDRESS) await putBehindRouter(context, layout, node, underlay);
      if (mtu !== undefined) underlay.apply([{ do: "link.set", dev: node.name, set: { mtu } }]);
      if (delay !== undefined) delayPackets(underlay, node.name, delay);
    }
  });
}

async function createHost(context: LabContext, layout: LabLayout, node: LabNode, underlay: Kernel): Promise<void> {
  const { kernel, files } = context;
  const paths = nodeLayout(layout, node.name);
  files.makeDirectory(paths.containers);
  files.makeDirectory(paths.cniDir);
  files.makeDirectory(paths.tasks);
  kernel.createNetns(paths.netns);
  const netns = kernel.openNetns(paths.netns);
  if (netns === undefined) throw new Error(`${paths.netns} disappeared after creation`);
  try {
    linkHostLocks(files, paths, netns.id);
    underlay.apply([
      { do: "link.add", link: { kind: "veth", name: node.name, up: true, peer: { name: "eth0", netns } } },
      { do: "link.set", dev: node.name, set: { master: UNDERLAY_BRIDGE } },
    ]);
  } finally {
    netns.close();
  }
  await inNamespace(kernel, paths.netns, (host) => {
    host.apply([
      { do: "link.set", dev: "lo", set: { up: true } },
      { do: "link.set", dev: "eth0", set: { up: true } },
    ]);
    host.apply(underlayAddresses(node).map((address) => ({ do: "address.add", address })));
  });
}

function underlayAddresses({ address, address6 }: LabNode) {
  return [address, address6].flatMap((text) => {
    if (text === undefined) return [];
    const family = parseIp(text).family;
    const prefix = { dev: "eth0", address: parsePrefix(`${text}/${UNDERLAY_PREFIX[family]}`) };
    // The lab assigns all addresses, so duplicate address detection is unnecessary.
    return family === 4 ? prefix : { ...prefix, noDad: true };
  });
}

/** Makes the underlay namespace act as the host's NAT router. */
async function putBehindRouter(context: LabContext, layout: LabLayout, node: LabNode, underlay: Kernel): Promise<void> {
  underlay.apply([
    { do: "link.set", dev: node.name, set: { master: null } },
    { do: "address.add", address: { dev: node.name, address: parsePrefix(`${ROUTER.inside}/24`) } },
    { do: "address.add", address: { dev: UNDERLAY_BRIDGE, address: parsePrefix(`${ROUTER.outside}/24`) } },
  ]);
  underlay.setSysctl("net/ipv4/ip_forward", "1");
  const table = { family: "ip", name: "router" } as const;
  const rules = [[is(SOURCE[4], parseIp(node.address)), masquerade]];
  applyCommands(underlay.nftables, [addTable(table), ...buildChain(table, "outgoing", rules, OTHER_HOOKS.labRouter)]);
  const route = { dst: parsePrefix("10.77.0.0/24"), gateway: parseIp(ROUTER.inside) };
  const { netns } = nodeLayout(layout, node.name);
  await inNamespace(context.kernel, netns, (host) => host.apply([{ do: "route.add", route }]));
}
