import type { FeatureContext } from "../../../agent/feature.ts";
import { bridgeName } from "../../../cluster/networks/subnet.ts";
import { isAttachmentIdle } from "../../../cni/attachment-lock.ts";
import { attachmentNumber } from "../../../cni/container-link.ts";
import { ADDRESS_BINDING, buildBindingEntry } from "../../../firewall/address-binding.ts";
import { isAgentPort } from "../../../firewall/agent-ports.ts";
import { addFirewall, removeFirewallWhere } from "../../../firewall/firewall.ts";
import { planBridgeOptions } from "../../../firewall/guard.ts";
import type { Owner } from "../../../firewall/owner.ts";
import { NetworkDirectory } from "../../../ipam/directory.ts";
import { leasesForInterface } from "../../../ipam/lease.ts";
import type { Link } from "../../../kernel/kernel.ts";
import { readPeerMac } from "../../../kernel/links/netns.ts";
import { formatList } from "../../../lib/log.ts";
import type { NetworkGuard } from "../../../lib/net/network-guard.ts";
import { isOverlayBridge } from "../bridges.ts";

const MAX_LISTED = 5;
/** Exists only while the br_netfilter module is loaded. */
export const BRIDGE_NETFILTER_SYSCTL = "net/bridge/bridge-nf-call-iptables";

type Dependencies = Pick<FeatureContext, "config" | "kernel" | "files" | "log" | "retries">;

/**
 * Applies a change of an overlay's guard to the containers that are already attached. The CNI plugin binds new
 * containers itself, and the Docker driver binds all of its containers.
 */
export class PortGuard {
  readonly #dependencies: Dependencies;
  /** True once a pass has found nothing to guard and has removed all leftovers. */
  #isIdle = false;

  constructor(dependencies: Dependencies) {
    this.#dependencies = dependencies;
  }

  /** `guards` is indexed by overlay name. Failures are reported and retried. */
  reconcile(guards: ReadonlyMap<string, NetworkGuard>): void {
    const { retries } = this.#dependencies;
    const byBridge = indexByBridge(guards);
    const isUnused = byBridge.size === 0;
    // A runtime with a cached configuration can still add a binding.
    if (isUnused && this.#isIdle && this.#readBindings().size === 0) return;
    this.#isIdle = false;
    void retries.attempt("guard the bridge ports of containers", () => {
      this.#reconcileBridges(byBridge);
      this.#reconcileBindings(new Set(byBridge.keys().filter((name) => byBridge.get(name)?.bindAddresses)));
      this.#isIdle = isUnused;
    });
  }

  /** Returns the owner comment of each bound port. */
  #readBindings(): Map<string, string | undefined> {
    const { family, name } = ADDRESS_BINDING;
    try {
      const elements = this.#dependencies.kernel.nftables.elements(family, name, "bound_ports") ?? [];
      return new Map(elements.map(({ key: [port = ""], comment }) => [port, comment]));
    } catch {
      // A host without nftables has no bindings. If it needs any, adding them reports the error.
      return new Map();
    }
  }

  #reconcileBindings(bridges: ReadonlySet<string>): void {
    const { kernel, files, retries } = this.#dependencies;
    // The bindings are read first, so that the links include the port of every binding that is not stale.
    const bindings = this.#readBindings();
    const links = kernel.links();
    const masters = new Set<number | undefined>(links.flatMap(({ name, index }) => (bridges.has(name) ? index : [])));
    const ports = links.filter((link) => masters.has(link.master) && !isAgentPort(link));
    // The overlay reattaches a detached port, which must then still be bound.
    const detached = bridges.size === 0 ? [] : links.filter(({ master }) => master === undefined);
    const kept = new Set([...ports, ...detached].map(({ name }) => name));
    const stale = new Set([...bindings].flatMap(([port, comment]) => (kept.has(port) ? [] : [comment])));
    if (stale.size > 0) removeFirewallWhere(kernel, files, [ADDRESS_BINDING], ({ comment }) => stale.has(comment));
    const unbound = ports.filter((port) => !bindings.has(port.name) && !this.#bind(port)).map(({ name }) => name);
    retries.note(
      "bind the addresses of running containers",
      unbound.length === 0
        ? undefined
        : `the addresses behind bridge port ${formatList(unbound, MAX_LISTED)} are unknown: restart those containers`,
      "those containers can use the addresses of their neighbors",
    );
  }

  /**
   * Binds a port to the addresses in its leases, which the container cannot influence. Returns false if the container
   * cannot be identified.
   */
  #bind({ name, index, alias }: Link): boolean {
    const { config, kernel, files, log } = this.#dependencies;
    // The Docker driver binds its own containers, unless it is disabled.
    if (alias?.startsWith("dcos-net-docker ") === true) return config.docker === "on";
    const owner = parseOwner(alias);
    if (owner === undefined) return false;
    // A plugin call is creating or deleting this port, which causes another pass.
    if (!isAttachmentIdle(files, attachmentNumber(owner))) return true;
    const directory = new NetworkDirectory(files, `${config.data_dir}/${owner.network}`);
    const held = directory.exists() ? directory.scan().held : [];
    const own = held.filter(({ holder }) => holder.id === owner.containerId);
    const addresses = leasesForInterface(own, owner.ifname).map(({ ip }) => ip);
    const mac = kernel.enter(() => readPeerMac(index));
    if (mac === undefined || addresses.length === 0) return kernel.linkAt(index) === undefined;
    addFirewall(kernel, files, [buildBindingEntry(owner, name, mac, addresses)]);
    log.info("container addresses bound", { port: name, network: owner.network, container: owner.containerId });
    return true;
  }

  #reconcileBridges(guards: ReadonlyMap<string, NetworkGuard>): void {
    const { kernel, retries } = this.#dependencies;
    const bridges = kernel.links().filter(isOverlayBridge);
    kernel.apply(bridges.flatMap((link) => planBridgeOptions(link, guards.get(link.name))));
    const isFiltering = guards.values().some(({ bridgeNetfilter }) => bridgeNetfilter);
    retries.note(
      "filter traffic within bridges",
      isFiltering && kernel.sysctl(BRIDGE_NETFILTER_SYSCTL) === undefined
        ? "the kernel module br_netfilter is not loaded: run `modprobe br_netfilter` and list it in /etc/modules-load.d"
        : undefined,
      "traffic between containers on the same bridge is not filtered",
    );
  }
}

/** Returns the guards that affect bridges, by bridge name. */
function indexByBridge(guards: ReadonlyMap<string, NetworkGuard>): Map<string, NetworkGuard> {
  const byBridge = new Map<string, NetworkGuard>();
  for (const [name, guard] of guards) {
    if (!guard.bindAddresses && !guard.bridgeNetfilter) continue;
    byBridge.set(bridgeName("m", name), guard).set(bridgeName("d", name), guard);
  }
  return byBridge;
}

/** Parses the alias that the CNI plugin gives a host-side veth. */
function parseOwner(alias: string | undefined): Owner | undefined {
  const [, network, containerId, ifname] = /^dcos-net (\w[\w.-]*) (\S+) (\S+)$/.exec(alias ?? "") ?? [];
  return network && containerId && ifname ? { network, containerId, ifname } : undefined;
}
