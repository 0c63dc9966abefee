import { findPeerNamespaces, listAllNetns } from "../../agent/host/peer-namespaces.ts";
import type { Kernel, Link } from "../../kernel/kernel.ts";
import { messageOf } from "../../lib/error.ts";
import type { Log } from "../../lib/log.ts";
import { type MtuChange, planPortMtus } from "../ports.ts";

/** The search for a namespace reads all processes, so it must not repeat forever. */
const MAX_ATTEMPTS = 5;

/**
 * Gives running containers the MTU of their bridge. A bridge port and a veth both drop larger frames without an ICMP
 * error, so both ends of the pair must change. Bridge netfilter also drops fragments that exceed the bridge's MTU.
 */
export class ContainerMtus {
  readonly #kernel: Kernel;
  readonly #log: Log;
  /** The number of attempts, by port index and target MTU. */
  #attempts: ReadonlyMap<string, number> = new Map();

  constructor(kernel: Kernel, log: Log) {
    this.#kernel = kernel;
    this.#log = log;
  }

  /** `links` is the host's current list of links. Failures are logged, and the next call tries again. */
  adjust(links: readonly Link[]): void {
    const keyOf = ({ port, mtu }: MtuChange) => `${port.index} ${mtu}`;
    const changes = planPortMtus(links);
    this.#attempts = new Map(changes.map((each) => [keyOf(each), (this.#attempts.get(keyOf(each)) ?? 0) + 1]));
    const due = changes.filter((each) => (this.#attempts.get(keyOf(each)) ?? 0) <= MAX_ATTEMPTS);
    if (due.length === 0) return;
    this.#attempt({}, () => {
      const ports = due.map(({ port }) => port);
      const namespaces = findPeerNamespaces(this.#kernel, ports, listAllNetns());
      for (const each of due)
        this.#attempt({ port: each.port.name }, () => this.#adjustPair(each, namespaces.get(each.port.name)));
    });
  }

  /** The host end changes last, so that an interrupted change is found again. */
  #adjustPair({ port, mtu }: MtuChange, path: string | undefined): void {
    const netns = path === undefined ? undefined : this.#kernel.openNetns(path);
    if (netns === undefined) throw new Error("the container's network namespace was not found; restart the container");
    const container = this.#kernel.within(netns);
    try {
      const link = container.links().find(({ index, peer }) => index === port.peer && peer === port.index);
      // Another MTU is the choice of the container or of a chained plugin.
      if (link?.mtu === port.mtu) container.apply([{ do: "link.set", dev: link.name, set: { mtu } }]);
      else if (link !== undefined && mtu < port.mtu && mtu < link.mtu) return;
    } finally {
      container.close();
      netns.close();
    }
    this.#kernel.apply([{ do: "link.set", dev: port.name, set: { mtu } }]);
    this.#log.info(mtu > port.mtu ? "container MTU raised" : "container MTU lowered", { port: port.name, mtu });
  }

  #attempt(fields: { readonly port?: string }, action: () => void): void {
    try {
      action();
    } catch (error) {
      this.#log.warn("cannot raise the MTU of a container", { ...fields, problem: messageOf(error) });
    }
  }
}
