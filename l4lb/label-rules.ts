import type { NodeBody } from "../facts/fact.ts";
import type { Snapshot, ViewDelta } from "../facts/view.ts";
import { contains, formatIp, formatPrefix, type Ip, type Prefix } from "../lib/address.ts";
import type { Bindings } from "../lib/net/bindings.ts";
import { Occupancy } from "./occupancy.ts";
import { ReservedAddresses, type ReservedRange } from "./reserved.ts";
import { TaskAddresses } from "./task-addresses.ts";

export interface LabelRulesOptions {
  readonly snapshot: () => Snapshot;
  /** A binding allows the addresses of other hosts. */
  readonly bindings: () => Bindings;
  /** The ranges of the overlays and the tunnel. */
  readonly overlayRanges: () => readonly ReservedRange[];
  /** Returns true if the previous agent left a virtual IP at this address in the kernel. */
  readonly wasServed?: (address: string) => boolean;
  readonly isComplete?: () => boolean;
  /** Called when an address is checked for the first time since the revision changed. */
  readonly onClaim?: () => void;
}

export interface Refusal {
  /**
   * `reserved`: the cluster or another host has the address. `displaced`: another host turned out to have the address
   * of a virtual IP in service. `forbidden`: by the operator. `unverified`: a probe result is missing.
   */
  readonly kind: "reserved" | "displaced" | "forbidden" | "unverified";
  readonly reason: string;
}

const BINDING_HINT = "an operator can allow the address with `dcos-net binding add`";

/**
 * Decides which addresses a VIP label may use, whoever owns it. The address indexes are built when the first label
 * with a literal address appears, so a cluster that uses only names does not pay for them.
 */
export class LabelRules {
  readonly #options: LabelRulesOptions;
  #allowedRanges: readonly Prefix[] = [];
  #reserved: ReservedAddresses | undefined;
  #overlayRanges: readonly ReservedRange[] = [];
  #tasks: TaskAddresses | undefined;
  /** The addresses that have been checked since the revision last changed. */
  readonly #checked = new Set<string>();
  #revision = 0;
  #occupancy: Occupancy | undefined;
  /** The last decision about each address that needed no binding. */
  readonly #history = new Map<string, "served" | "displaced" | "reserved">();

  constructor(options: LabelRulesOptions) {
    this.#options = options;
  }

  get bindings(): Bindings {
    return this.#options.bindings();
  }

  /** Changes whenever the result for a literal address may have changed for another reason than a binding. */
  get revision(): number {
    return this.#revision;
  }

  /** Limits literal addresses to these ranges. An empty list removes the limit. */
  setAllowedRanges(ranges: readonly Prefix[]): void {
    if (Bun.deepEquals(ranges, this.#allowedRanges)) return;
    this.#allowedRanges = ranges;
    this.invalidate();
  }

  /** Call with every delta, before the delta reaches a table. */
  change(delta: ViewDelta): void {
    if (this.#tasks?.change(delta).some((address) => this.#checked.has(address))) this.invalidate();
    if (this.#reserved === undefined || !this.#affectsReserved(delta)) return;
    this.#reserved = undefined;
    this.#occupancy = undefined;
    this.invalidate();
  }

  /** Returns true if the address is in service without a binding. */
  isServed(address: string): boolean {
    const last = this.#history.get(address);
    return last === undefined ? this.#options.wasServed?.(address) === true : last === "served";
  }

  /** Forgets the addresses that labels no longer claim, so that a new label needs a new probe. */
  retain(claimed: ReadonlySet<string>): void {
    for (const known of [this.#history, this.#checked])
      for (const address of known.keys()) if (!claimed.has(address)) known.delete(address);
  }

  /** Returns true if only a probe can decide whether labels may use the address. */
  needsProbe(ip: Ip): boolean {
    this.#reserved ??= this.#buildReserved();
    const network = this.#reserved.findBindable(ip);
    return network !== undefined && !this.#isBound(ip, network) && this.#reserved.findOwner(ip) === undefined;
  }

  checkAddress(ip: Ip): Refusal | undefined {
    const address = formatIp(ip);
    if (!this.#checked.has(address)) this.#options.onClaim?.();
    this.#checked.add(address);
    this.#tasks ??= new TaskAddresses(this.#options.snapshot());
    this.#reserved ??= this.#buildReserved();
    const owner = this.#reserved.findOwner(ip) ?? this.#tasks.describe(address, this.#options.snapshot().inventory);
    if (owner !== undefined) return { kind: "reserved", reason: `${address} is ${owner}` };
    if (this.#allowedRanges.length > 0 && !this.#allowedRanges.some((range) => contains(range, ip)))
      return {
        kind: "forbidden",
        reason: `${address} is outside l4lb_label_ranges (${this.#allowedRanges.map(formatPrefix).join(", ")})`,
      };
    const network = this.#reserved.findBindable(ip);
    return this.#isBound(ip, network) ? undefined : this.#checkOccupancy(ip, network);
  }

  /** A wider binding, such as 10.0.0.0/8, does not show that the operator meant this network. */
  #isBound(ip: Ip, network: ReservedRange | undefined): boolean {
    return (this.bindings.findForAddress(ip)?.range.length ?? -1) >= (network?.prefix.length ?? 0);
  }

  /** A new virtual IP waits for the probes. One in service does not, so that restarts and joins cannot interrupt it. */
  #checkOccupancy(ip: Ip, network: ReservedRange | undefined): Refusal | undefined {
    const address = formatIp(ip);
    this.#occupancy ??= new Occupancy(this.#options.snapshot().nodes.values());
    const user = this.#occupancy.findUser(ip);
    if (user !== undefined) {
      const kind = this.isServed(address) || this.#history.get(address) === "displaced" ? "displaced" : "reserved";
      this.#history.set(address, kind);
      return { kind, reason: `${address} is ${user}; ${BINDING_HINT}` };
    }
    if (network !== undefined && !this.isServed(address) && !this.#occupancy.isUnused(ip))
      return {
        kind: "unverified",
        reason: `${address} is ${network.by} and not yet known to be unused; ${BINDING_HINT}`,
      };
    // An incomplete view can lack the node that has the network or the upstream.
    if (network !== undefined || this.#options.isComplete?.() !== false) this.#history.set(address, "served");
    return undefined;
  }

  #buildReserved(): ReservedAddresses {
    const nodes = [...this.#options.snapshot().nodes.values()].map(({ fact }) => fact);
    this.#overlayRanges = this.#options.overlayRanges();
    return new ReservedAddresses(nodes, this.#overlayRanges);
  }

  #affectsReserved({ nodes, assignments }: ViewDelta): boolean {
    if (nodes.added.length + nodes.removed.length > 0) return true;
    const isMoved = nodes.changed.some(
      ({ before, after }) =>
        before.liveness !== after.liveness ||
        !Bun.deepEquals(selectAddresses(before.fact.body), selectAddresses(after.fact.body)),
    );
    const hasAssignments = assignments.added.length + assignments.changed.length + assignments.removed.length > 0;
    return isMoved || (hasAssignments && !Bun.deepEquals(this.#overlayRanges, this.#options.overlayRanges()));
  }

  /** Makes the tables check all literal labels again. */
  invalidate(): void {
    this.#checked.clear();
    this.#revision += 1;
  }
}

function selectAddresses({ name, addresses, publicAddresses, reserved }: NodeBody): unknown {
  return [name, addresses, publicAddresses, reserved];
}
