import type { Overlay } from "../cluster/networks/cluster.ts";
import type { Nftables } from "../kernel/nft/nftables.ts";
import {
  ADDRESS_TYPE,
  addSet,
  changeKeys,
  type DirectSet,
  serviceType,
  toRawKeyChange,
  type Values,
} from "../kernel/packet-path/rules/sets.ts";
import type { Command } from "../kernel/packet-path/rules/syntax.ts";
import { FAMILIES, formatIp, type Ip } from "../lib/address.ts";
import { ISOLATION_TABLE, OVERLAY_TABLE } from "./filter-commands.ts";

/**
 * The sets of the isolation table whose elements change with the tasks. Each has an IPv4 and an IPv6 variant.
 * - `vips`: the services of this node's data plane.
 * - `shared`: the backends in isolated overlays that other networks can use.
 * - `direct`: the backends of the socket data plane, to which clients connect without NAT.
 * - `offered`: the backends that all internal networks can use.
 * - `related`: the backends that one internal network can use, each with the first address of that network.
 * - `routed`, `confined`: the local clients on internal networks that have, or lack, a network that is not internal.
 */
const KINDS = ["vips", "shared", "direct", "offered", "related", "routed", "confined"] as const;
export type ServiceSetKind = (typeof KINDS)[number];

interface Endpoint {
  readonly ip: Ip;
  readonly protocol: string;
  readonly port: number;
}

export type ServiceEntry =
  | (Endpoint & { readonly kind: "vips" | "shared" | "direct" | "offered" })
  | (Endpoint & { readonly kind: "related"; readonly network: Ip })
  | { readonly kind: "routed" | "confined"; readonly ip: Ip };

/** Supplies the elements. `start` runs in each pass that needs the table, and `stop` in the others. */
export interface ServiceSource {
  start(overlays: readonly Overlay[]): void;
  stop(): void;
}

const SPECS: readonly DirectSet[] = KINDS.flatMap((kind) =>
  FAMILIES.map((family): DirectSet => {
    const [name, address] = [`${kind}${family}`, ADDRESS_TYPE[family]];
    if (kind === "routed" || kind === "confined") return { name, key: [address] };
    return { name, key: kind === "related" ? [address, ...serviceType(family)] : serviceType(family) };
  }),
);
export const SERVICE_SETS = SPECS.map(({ name }) => name);

export function buildServiceSets(): Command[] {
  return SPECS.map((set) => addSet(OVERLAY_TABLE, set));
}

/**
 * Keeps the elements of the service sets, and writes changes incrementally. An element stays in its set while any owner
 * lists it. Internally, an element is the name of its set and the parts of its key, separated by spaces.
 */
export class ServiceSets {
  readonly #nftables: Nftables;
  readonly #source: ServiceSource;
  readonly #owners = new Map<string, readonly string[]>();
  readonly #counts = new Map<string, number>();
  /** The elements to add (true) or to delete (false). */
  readonly #pending = new Map<string, boolean>();
  #state: "unused" | "filling" | "written" | "failed" = "unused";
  #checkedGeneration: number | undefined;

  constructor(nftables: Nftables, source: ServiceSource) {
    this.#nftables = nftables;
    this.#source = source;
  }

  /** Replaces an owner's elements. Call {@link commit} to write the change. */
  put(owner: string, entries: readonly ServiceEntry[]): void {
    this.#replace(owner, entries.map(formatEntry));
  }

  has(entry: ServiceEntry): boolean {
    return this.#counts.has(formatEntry(entry));
  }

  /** Removes the elements of all owners whose name has the prefix. */
  removeOwners(prefix: string): void {
    for (const owner of this.#owners.keys()) if (owner.startsWith(prefix)) this.#replace(owner, []);
  }

  /** Releases the elements of a kind that the previous agent left in the table. */
  releaseInherited(kind: ServiceSetKind): void {
    this.#replace(`inherited ${kind}`, []);
  }

  /** Writes the pending changes. A failure counts as drift, so the next pass recreates the table or reports why. */
  commit(): void {
    if (this.#state !== "written" || this.#pending.size === 0) return;
    const encode = (verb: "create" | "delete") => {
      const elements = [...this.#pending].flatMap(([element, isAdded]) =>
        isAdded === (verb === "create") ? element : [],
      );
      return groupKeys(elements).map(({ set, keys }) => toRawKeyChange(verb, set, keys));
    };
    try {
      this.#nftables.changeElements("inet", ISOLATION_TABLE, [...encode("create"), ...encode("delete")]);
    } catch {
      this.#state = "failed";
    }
    this.#pending.clear();
  }

  /**
   * Returns the commands that fill the sets of a new table. They must run in the transaction that creates the table.
   * The first call inherits the elements in the kernel, because an agent that has just started does not know all tasks.
   */
  fill(overlays: readonly Overlay[]): Command[] {
    if (this.#state === "unused") for (const kind of KINDS) this.#replace(`inherited ${kind}`, this.#read(kind));
    this.#state = "filling";
    this.#source.start(overlays);
    this.#state = "written";
    this.#pending.clear();
    this.#checkedGeneration = undefined;
    return groupKeys([...this.#counts.keys()]).flatMap(({ set, keys }) => changeKeys("add", OVERLAY_TABLE, set, keys));
  }

  /** Updates the elements of an unchanged table. They also depend on keys, such as `project`, that no rule contains. */
  follow(overlays: readonly Overlay[]): void {
    if (this.#state !== "written") return;
    this.#source.start(overlays);
    this.commit();
  }

  /** Forgets all elements after the table was removed. */
  clear(): void {
    this.#source.stop();
    this.#state = "unused";
    for (const map of [this.#owners, this.#counts, this.#pending]) map.clear();
  }

  /**
   * Returns true if the sets in the kernel have other elements. Reads them only after a change of the ruleset, and only
   * if other programs can change the table.
   */
  hasDrift(isProtected: boolean): boolean {
    if (this.#state !== "written") return this.#state !== "unused";
    if (isProtected) return false;
    const generation = this.#nftables.generation();
    if (generation === this.#checkedGeneration) return false;
    const found = KINDS.flatMap((kind) => this.#read(kind));
    if (found.length !== this.#counts.size || found.some((element) => !this.#counts.has(element))) return true;
    this.#checkedGeneration = generation;
    return false;
  }

  #read(kind: ServiceSetKind): string[] {
    return FAMILIES.flatMap((family) => {
      const elements = this.#nftables.elements("inet", ISOLATION_TABLE, `${kind}${family}`) ?? [];
      return elements.map(({ key }) => `${kind}${family} ${key.join(" ")}`);
    });
  }

  #replace(owner: string, elements: readonly string[]): void {
    for (const element of elements) this.#count(element, 1);
    for (const element of this.#owners.get(owner) ?? []) this.#count(element, -1);
    if (elements.length === 0) this.#owners.delete(owner);
    else this.#owners.set(owner, elements);
  }

  #count(element: string, step: 1 | -1): void {
    const before = this.#counts.get(element) ?? 0;
    const after = before + step;
    if (after === 0) this.#counts.delete(element);
    else this.#counts.set(element, after);
    // An addition and a deletion of the same element cancel each other.
    if ((before === 0 || after === 0) && !this.#pending.delete(element)) this.#pending.set(element, after > 0);
  }
}

function formatEntry(entry: ServiceEntry): string {
  const network = entry.kind === "related" ? `${formatIp(entry.network)} ` : "";
  const service = "port" in entry ? ` ${entry.protocol} ${entry.port}` : "";
  return `${entry.kind}${entry.ip.family} ${network}${formatIp(entry.ip)}${service}`;
}

function groupKeys(elements: readonly string[]): { readonly set: DirectSet; readonly keys: Values[] }[] {
  const bySet = Map.groupBy(elements, (element) => element.slice(0, element.indexOf(" ")));
  return SPECS.flatMap((set) => {
    const keys = bySet.get(set.name)?.map((element) => element.split(" ").slice(1));
    return keys === undefined ? [] : { set, keys };
  });
}
