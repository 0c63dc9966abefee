import { DCOS_NETWORK, type OverlayNetwork, parseOverlayNetwork } from "../../../../cluster/allocation/network.ts";
import type { Change, NodeRecord } from "../../../../cluster/allocation/registry.ts";
import type { LeaderStore, Term } from "../../../../cluster/allocation/store.ts";
import { type StoredState, withChanges } from "../../../../cluster/allocation/stored.ts";
import { defaultAllocationRequest, type NodeRequest } from "../../../../cluster/allocation/types.ts";
import { type Ip, parseIp } from "../../../../lib/address.ts";
import { NetError } from "../../../../lib/error.ts";
import type { Log } from "../../../../lib/log.ts";

export const silentLog: Log = { debug() {}, info() {}, warn() {}, error() {} };

/** The default network of DC/OS with some keys changed. */
export function network(changes: object = {}): OverlayNetwork {
  return parseOverlayNetwork({ ...DCOS_NETWORK, ...changes });
}

/** A node that requests subnets and both bridges. */
export function node(id: string, address: string, changes: Partial<NodeRequest> = {}): NodeRequest {
  return {
    id,
    address: parseIp(address),
    address6: undefined,
    allocationRequest: defaultAllocationRequest("agent"),
    ...changes,
  };
}

/** The NetError that `action` throws. */
export function refusalOf(action: () => unknown): NetError {
  try {
    action();
  } catch (error) {
    if (error instanceof NetError) return error;
    throw error;
  }
  throw new Error("expected a rejection");
}

/** The NetError with which `promise` rejects. */
export async function rejectionOf(promise: Promise<unknown>): Promise<NetError> {
  const error = await promise.then(
    () => new Error("expected a rejection"),
    (reason: unknown) => reason,
  );
  if (error instanceof NetError) return error;
  throw error;
}

/** The simulated outcome of a write. */
export type WriteOutcome = "ok" | "fail-before" | "fail-after" | "fail-half" | "hang-before" | "hang-after";

/** An in-memory LeaderStore with fault injection. Candidates share it, and each term fences earlier ones. */
export class MemoryStore implements LeaderStore {
  state: StoredState = { network: undefined, records: [] };
  epoch = 0;
  /** Every state that was ever stored. */
  readonly history: StoredState[] = [];
  /** Outcomes of upcoming writes, excluding the start of a term. */
  outcomes: WriteOutcome[] = [];

  async lead(): Promise<MemoryTerm> {
    this.epoch += 1;
    return new MemoryTerm(this, this.epoch, this.state);
  }

  write(changes: readonly Change[]): void {
    // A store may commit any prefix of the list, so record each one in the history.
    for (const change of changes) {
      this.state = withChanges(this.state, [change]);
      this.history.push(this.state);
    }
  }
}

export class MemoryTerm implements Term {
  readonly lost: Promise<NetError>;
  readonly lose: (reason: NetError) => void;
  resigned = false;

  constructor(
    readonly store: MemoryStore,
    readonly epoch: number,
    readonly stored: StoredState,
  ) {
    const { promise, resolve } = Promise.withResolvers<NetError>();
    this.lost = promise;
    this.lose = resolve;
  }

  async commit(changes: readonly Change[]): Promise<void> {
    await Promise.resolve();
    if (this.epoch !== this.store.epoch) throw failure("conflict", "another leader has begun");
    const outcome = this.store.outcomes.shift() ?? "ok";
    if (outcome === "fail-half") this.store.write(changes.slice(0, Math.ceil(changes.length / 2)));
    else if (!outcome.endsWith("before")) this.store.write(changes);
    if (outcome.startsWith("hang")) await new Promise<void>(() => {});
    if (outcome.startsWith("fail")) throw failure("unavailable", "the store broke");
  }

  async resign(): Promise<void> {
    this.resigned = true;
    this.lose(failure("conflict", "given up"));
  }
}

export function failure(code: "conflict" | "unavailable", message: string): NetError {
  return new NetError(code, { tried: "store", reason: message });
}

/** Returns a record's exclusive resources. */
export function piecesOf({ vtep, subnets }: Pick<NodeRecord, "vtep" | "subnets">): string[] {
  const shown = (ip: Ip) => `${ip.family}:${ip.value.toString(16)}`;
  return [
    vtep.mac,
    shown(vtep.ip),
    ...(vtep.ip6 === undefined ? [] : [shown(vtep.ip6)]),
    ...[...subnets.values()].flatMap(({ v4, v6 }) =>
      [v4, v6].flatMap((subnet) => (subnet === undefined ? [] : [`${shown(subnet.ip)}/${subnet.length}`])),
    ),
  ];
}
