import { readBridgeConfig } from "../../cni/bridge-config.ts";
import { configureInterface, joinBridge, notifyNeighbors } from "../../cni/container-link.ts";
import { readRuntimeRequest } from "../../cni/request.ts";
import { EMPTY_RESULT } from "../../cni/result.ts";
import { containerMac, hostMac } from "../../firewall/mac.ts";
import type { Kernel, Netns } from "../../kernel/kernel.ts";
import { addEarlyQdisc } from "../../kernel/links/early-qdisc.ts";
import { inNewNetns, openCurrentNetns } from "../../kernel/netns/netns.ts";
import { formatIp, type Ip, type Prefix, parsePrefix } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";
import { asObject } from "../../lib/formats/go-json.ts";
import { removeLink } from "./remove-link.ts";

/** The name of the link inside the namespace. */
export const INTERFACE = "eth0";
const DEFAULT_ROUTE = { 4: parsePrefix("0.0.0.0/0"), 6: parsePrefix("::/0") } as const;

export interface NamespaceLink {
  /** The name and alias of the host's end. */
  readonly link: string;
  readonly network: string;
  readonly bridge: string;
  readonly mtu: number;
  readonly ips: readonly { readonly address: Prefix; readonly gateway: Ip }[];
  /** Gives the host's end a clsact qdisc for the flow cache. */
  readonly clsact?: boolean;
}

/**
 * A network namespace that is attached to a bridge with the steps of a CNI ADD. Only the agent's descriptors keep the
 * namespace alive, so the kernel removes it and its link when the agent exits for any reason.
 */
export class ProbeNamespace {
  readonly netns = inNewNetns(openCurrentNetns);
  readonly kernel: Kernel;
  readonly #host: Kernel;
  readonly #spec: NamespaceLink;

  /** Replaces a leftover link. Throws a NetError after rolling back. */
  constructor(host: Kernel, spec: NamespaceLink) {
    this.#host = host;
    this.#spec = spec;
    this.kernel = host.within(this.netns);
    try {
      removeLink(host, spec.link);
      connectNamespace(host, this.kernel, this.netns, spec);
    } catch (error) {
      this.close();
      throw error;
    }
  }

  /** Returns true if the link is up and a port of the bridge. */
  isIntact(): boolean {
    const port = this.#host.link(this.#spec.link);
    return port?.up === true && port.master !== undefined && port.master === this.#host.link(this.#spec.bridge)?.index;
  }

  /** The namespace is released even if this method throws. */
  close(): void {
    try {
      removeLink(this.#host, this.#spec.link);
    } finally {
      this.kernel.close();
      this.netns.close();
    }
  }
}

function connectNamespace(host: Kernel, inner: Kernel, netns: Netns, spec: NamespaceLink): void {
  const { link, network, bridge: name, mtu, ips } = spec;
  const bridge = host.link(name);
  if (bridge === undefined)
    throw new NetError("not-found", { tried: `attach ${link}`, reason: `bridge ${name} does not exist` });
  const plugin = asObject({ bridge: name, hairpinMode: true }, "");
  const config = readBridgeConfig(plugin, readRuntimeRequest(plugin), "");
  // A stable MAC address keeps the host's neighbor entry valid across restarts.
  const mac = containerMac(`${link} ${ips[0] && formatIp(ips[0].address.ip)}`);
  const peer = { name: INTERFACE, mtu, mac, netns };
  host.apply([{ do: "link.add", link: { kind: "veth", name: link, mac: hostMac(link), mtu, peer } }]);
  if (spec.clsact) addEarlyQdisc(host, link);
  joinBridge(host, link, { network, containerId: link, ifname: INTERFACE }, bridge, config, link);
  inner.apply([{ do: "link.set", dev: "lo", set: { up: true } }]);
  const routes = ips.map(({ gateway }) => ({ dst: DEFAULT_ROUTE[gateway.family] }));
  configureInterface(inner, INTERFACE, { ...EMPTY_RESULT, ips, routes }, config);
  notifyNeighbors(inner, INTERFACE, mac);
}
