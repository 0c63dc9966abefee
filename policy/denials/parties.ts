import { memoWeak } from "../../lib/collections/memo.ts";
import type { Direction } from "../model.ts";
import type { SubjectDelta, SubjectIndex } from "../subject-index.ts";
import type { IndexedSubject } from "../subjects.ts";
import type { Denial, DenialTraffic, Party } from "./denial.ts";

/** The key of a kernel counter. */
export interface CountedTraffic {
  readonly outcome: Denial["outcome"];
  readonly direction: Direction;
  readonly client: string;
  readonly server: string;
  /** The IP protocol number. */
  readonly protocol: number;
  readonly port: number;
}

export interface PartyOptions {
  readonly index: Pick<SubjectIndex, "at" | "onNode">;
  /** Returns the node that has an underlay, tunnel or gateway address. */
  readonly nodeAt: (address: string) => { readonly node: string; readonly name: string } | undefined;
  readonly isOverlayAddress: (address: string) => boolean;
}

const PROTOCOL_NAMES: Readonly<Record<number, string>> = { 1: "icmp", 6: "tcp", 17: "udp", 58: "icmp", 132: "sctp" };
/** Longer than the time between two readings of the counters. */
const HISTORY_MS = 600_000;
const MAX_HISTORY = 20_000;

const toParty = memoWeak(
  ({
    kind,
    service,
    serviceGroup,
    wasCni,
    framework,
    name,
    network,
    groups,
    labels,
    origin,
  }: IndexedSubject): Party => ({
    kind,
    service,
    serviceGroup,
    ...(wasCni && { wasCni }),
    framework,
    name,
    ...(network !== undefined && { network }),
    groups,
    labels,
    ...(origin && { origin }),
  }),
);

/** Names the ends of counted traffic. Remembers recent holders, because a short job ends before it is looked up. */
export class PartyResolver {
  readonly #options: PartyOptions;
  /** The previous holder of each address, oldest first. */
  readonly #history = new Map<string, { readonly workload: IndexedSubject; readonly until: number }>();

  constructor(options: PartyOptions) {
    this.#options = options;
  }

  /** `now` is Unix time in milliseconds. */
  remember({ addresses }: SubjectDelta, now: number): void {
    for (const { address, before, after } of addresses) {
      if (before === undefined || before.id === after?.id) continue;
      // A container that briefly has a fallback identity at its start or end is better known by its task.
      if (before.kind !== "task" && after?.kind === "task") continue;
      this.#history.delete(address);
      this.#history.set(address, { workload: before, until: now });
    }
    for (const [address, { until }] of this.#history) {
      if (now - until < HISTORY_MS && this.#history.size <= MAX_HISTORY) break;
      this.#history.delete(address);
    }
  }

  /** `at` is the time of the last packet. */
  resolve({ outcome, direction, client, server, ...counted }: CountedTraffic, at: number): DenialTraffic {
    const protocol = PROTOCOL_NAMES[counted.protocol] ?? String(counted.protocol);
    const published = this.#findHostPort(server, protocol, counted.port);
    const serving = published?.workload ?? this.holderAt(server, at);
    const port = published?.port ?? counted.port;
    const own = serving?.ports.find((each) => each.protocol === protocol && each.container === port);
    const isPublished = serving?.ports.some(
      (each) => each.protocol === protocol && each.container === port && each.host,
    );
    const declared = own && {
      ...(own.name !== undefined && { name: own.name }),
      isDynamic: own.host === port,
      ...(isPublished && { isPublished }),
    };
    return {
      outcome,
      direction,
      client: this.#describe(client, this.holderAt(client, at)),
      server: this.#describe(server, serving),
      protocol,
      port,
      ...(declared !== undefined && { declared }),
      clientAddress: client,
      serverAddress: server,
    };
  }

  /** Returns the workload that had an address at a time, or else its previous holder if that ended recently. */
  holderAt(address: string, at: number): IndexedSubject | undefined {
    const current = this.#options.index.at(address);
    const previous = this.#history.get(address);
    if (previous === undefined || at - previous.until > HISTORY_MS) return current;
    return at <= previous.until ? previous.workload : (current ?? previous.workload);
  }

  /** The client's node sees a host port of another node before its translation. */
  #findHostPort(address: string, protocol: string, hostPort: number) {
    const node = this.#options.nodeAt(address)?.node;
    for (const workload of node === undefined ? [] : this.#options.index.onNode(node)) {
      const mapped = workload.ports.find((each) => each.protocol === protocol && each.host === hostPort);
      if (mapped !== undefined) return { workload, port: mapped.container };
    }
    return undefined;
  }

  #describe(address: string, workload: IndexedSubject | undefined): Party {
    if (workload !== undefined) return toParty(workload);
    const node = this.#options.nodeAt(address);
    if (node !== undefined) return { kind: "node", ...node };
    return { kind: this.#options.isOverlayAddress(address) ? "unknown" : "external", address };
  }
}
