import { programInfoById } from "../../kernel/bpf/program.ts";
import type { Kernel, Link } from "../../kernel/kernel.ts";
import { readLinkFlags } from "../../kernel/links/state.ts";
import { LOCAL_TABLE } from "../../kernel/packet-path/identifiers.ts";
import { decideRoute, readFib } from "../../kernel/routing/fib.ts";
import { lookUpRoutes } from "../../kernel/routing/route-lookup.ts";
import { formatIp, type Ip, tryParseIp } from "../../lib/address.ts";
import { memoUntilChange } from "../../lib/collections/memo.ts";
import type { Observations } from "../observations.ts";

const LOOPBACK_INDEX = 1;

type Reception = Pick<Observations, "undeliveredAddresses" | "uplinkProgram">;

/** Finds kernel state that keeps the host from receiving packets on its uplink, before any firewall sees them. */
export class ReceptionCheck {
  readonly #kernel: Kernel;
  readonly #readRouting;
  #last:
    | { readonly link: number; readonly id: number | undefined; readonly program: Reception["uplinkProgram"] }
    | undefined;

  constructor(kernel: Kernel) {
    this.#kernel = kernel;
    this.#readRouting = memoUntilChange(kernel, (uplink: string | undefined, address: string) => {
      const [link, ip] = [uplink === undefined ? undefined : kernel.link(uplink), tryParseIp(address)];
      return link?.up && ip !== undefined ? { link, undelivered: this.#findUndelivered(link, ip) } : undefined;
    });
  }

  /** `address` is the node's address, and `now` is Unix time in milliseconds. */
  read(uplink: string | undefined, address: string, now: number): Reception {
    const routing = this.#readRouting(uplink, address);
    if (routing === undefined) return { undeliveredAddresses: [], uplinkProgram: undefined };
    // The kernel sends no notification for an XDP program that is attached through a BPF link.
    return { undeliveredAddresses: routing.undelivered, uplinkProgram: this.#readProgram(routing.link, now) };
  }

  /** Each address family has its own policy rules. */
  #findUndelivered(link: Link, own: Ip): NonNullable<Reception["undeliveredAddresses"]> {
    const other = this.#kernel
      .addresses(link.name)
      .find(({ scope, address }) => scope === "global" && address.ip.family !== own.family);
    const packets = [own, other?.address.ip ?? []].flat().map((to) => ({ to }));
    return this.#kernel.enter(() => {
      const results = lookUpRoutes(packets);
      return packets.flatMap(({ to }, index) => {
        if (results[index]?.link === LOOPBACK_INDEX) return [];
        const fib = readFib({ to, incoming: link.index });
        const { rule, route } = decideRoute(fib);
        // An address in a VRF, or one that is tentative or gone, has no route in the local table.
        const isAssigned = fib.routes.some(({ table, type }) => table === LOCAL_TABLE && type === "local");
        if (!isAssigned || route?.type === "local") return [];
        const hasRule = fib.rules.some(({ action, target }) => action === "lookup" && target === LOCAL_TABLE);
        return {
          address: formatIp(to),
          isNodeAddress: to === own,
          earlierRule: hasRule ? rule?.words.join(" ") : undefined,
        };
      });
    });
  }

  #readProgram(link: Link, now: number): Reception["uplinkProgram"] {
    const xdp = this.#kernel.enter(() => readLinkFlags(link.index))?.xdp;
    const last = this.#last?.link === link.index ? this.#last : undefined;
    if (last !== undefined && last.id === xdp?.id) return last.program;
    const program = xdp && { ...xdp, link: link.name, name: programInfoById(xdp.id)?.name, attachedAt: last && now };
    this.#last = { link: link.index, id: xdp?.id, program };
    return program;
  }
}
