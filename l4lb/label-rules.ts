import type { NodeBody } from "../facts/fact.ts";
import { isPoolTask, type Task } from "../facts/task.ts";
import type { Snapshot, ViewDelta } from "../facts/view.ts";
import { contains, formatIp, formatPrefix, type Ip, type Prefix } from "../lib/address.ts";
import { type Bindings, describeBinding, excludes } from "../lib/bindings.ts";
import type { VipHost } from "./label.ts";
import { ReservedAddresses, type ReservedRange } from "./reserved.ts";
import { TaskAddresses } from "./task-addresses.ts";

export interface LabelRulesOptions {
  readonly snapshot: () => Snapshot;
  readonly bindings: () => Bindings;
  /** The ranges of the overlays and the tunnel. */
  readonly overlayRanges: () => readonly ReservedRange[];
}

/**
 * Decides which addresses and names a VIP label may use. The address indexes are built when the first label with a
 * literal address appears, so a cluster that uses only names does not pay for them.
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
    this.#invalidate();
  }

  /** Call with every delta, before the delta reaches a table. */
  change(delta: ViewDelta): void {
    if (this.#tasks?.change(delta).some((address) => this.#checked.has(address))) this.#invalidate();
    if (this.#reserved === undefined || !this.#affectsReserved(delta)) return;
    this.#reserved = undefined;
    this.#invalidate();
  }

  /** Returns the reason why the task may not use the host part of a label, or undefined if it may. */
  check(host: VipHost, task: Task): string | undefined {
    if (host.kind === "ip") return this.#checkAddress(host.ip, task.framework.name);
    const binding = this.bindings.findForVipName(host.name);
    const isRefused = binding !== undefined && excludes(binding, task.framework.name) && !isPoolTask(task);
    return isRefused ? describeBinding(binding) : undefined;
  }

  #checkAddress(ip: Ip, framework: string): string | undefined {
    const address = formatIp(ip);
    this.#checked.add(address);
    this.#tasks ??= new TaskAddresses(this.#options.snapshot());
    this.#reserved ??= this.#buildReserved();
    const owner = this.#reserved.findOwner(ip) ?? this.#tasks.describe(address);
    if (owner !== undefined) return `${address} is ${owner}`;
    if (this.#allowedRanges.length > 0 && !this.#allowedRanges.some((range) => contains(range, ip)))
      return `${address} is outside l4lb_label_ranges (${this.#allowedRanges.map(formatPrefix).join(", ")})`;
    const binding = this.bindings.findForAddress(ip);
    if (binding !== undefined && excludes(binding, framework)) return describeBinding(binding);
    const network = this.#reserved.findBindable(ip);
    // A wider binding, such as 10.0.0.0/8, does not show that the operator meant this network.
    if (network === undefined || (binding?.range.length ?? -1) >= network.prefix.length) return undefined;
    return `${address} is ${network.by}; an operator can allow the address with \`dcos-net binding add\``;
  }

  #buildReserved(): ReservedAddresses {
    const nodes = [...this.#options.snapshot().nodes.values()].map(({ fact }) => fact);
    this.#overlayRanges = this.#options.overlayRanges();
    return new ReservedAddresses(nodes, this.#overlayRanges);
  }

  #affectsReserved({ nodes, assignments }: ViewDelta): boolean {
    if (nodes.added.length + nodes.removed.length > 0) return true;
    const isMoved = nodes.changed.some(
      ({ before, after }) => !Bun.deepEquals(selectAddresses(before.fact.body), selectAddresses(after.fact.body)),
    );
    const hasAssignments = assignments.added.length + assignments.changed.length + assignments.removed.length > 0;
    return isMoved || (hasAssignments && !Bun.deepEquals(this.#overlayRanges, this.#options.overlayRanges()));
  }

  #invalidate(): void {
    this.#checked.clear();
    this.#revision += 1;
  }
}

function selectAddresses({ name, addresses, publicAddresses, reserved }: NodeBody): unknown {
  return [name, addresses, publicAddresses, reserved];
}
