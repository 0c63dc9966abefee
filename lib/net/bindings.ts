import {
  contains,
  formatPrefix,
  hostPrefix,
  type Ip,
  isNetwork,
  networkPrefix,
  type Prefix,
  tryParseIp,
  tryParsePrefix,
} from "../address.ts";
import type { Cancel } from "../clock.ts";
import { TASK_ZONE, VIP_ZONE } from "../dcos/names.ts";
import { NetError } from "../error.ts";

/** An operator's decision that only these groups may claim an address range, a name, a route or a service port. */
export interface Binding {
  /** In the canonical form of {@link parseBindingTarget}, or the name of one route's claim, `HOSTNAME/PATH`. */
  readonly target: string;
  /** Exact names of groups or frameworks. */
  readonly frameworks: readonly string[];
}

/** The names under which a binding can admit a task. They differ for a Compose project. */
export interface BoundNames {
  readonly group: string;
  readonly framework: string;
}

export interface RangeBinding extends Binding {
  readonly range: Prefix;
}

/** Provides the cluster's bindings. `current` returns the same object until a binding changes. */
export interface BindingSource {
  current(): Bindings;
  subscribe(onChange: () => void): Cancel;
}

/** A hostname or a pool that several groups use in different ways, and that no binding covers. */
export interface SharedClaim {
  /** The binding target that would decide the claim. */
  readonly target: string;
  readonly cause: string;
}

const HOSTNAME = /^(?:\*|(?:\*\.)?[a-z0-9_-]{1,63}(?:\.[a-z0-9_-]{1,63})*)$/;
const MAX_HOSTNAME = 253;

/** Returns the canonical form of an address, subnet, hostname, wildcard or `:PORT`. Throws a NetError `invalid`. */
export function parseBindingTarget(text: string): string {
  const tried = `use ${JSON.stringify(text.slice(0, 100))} in a binding`;
  const ip = tryParseIp(text);
  const range = ip === undefined ? tryParsePrefix(text) : hostPrefix(ip);
  if (range !== undefined) {
    if (isNetwork(range)) return formatPrefix(range);
    const remedy = `use ${formatPrefix(networkPrefix(range))}, or omit the prefix length to bind one address`;
    throw new NetError("invalid", { tried, reason: "the subnet has host bits set", remedy });
  }
  if (/^:[1-9]\d{0,4}$/.test(text) && Number(text.slice(1)) <= 65_535) return text;
  const name = text.toLowerCase().replace(/\.$/, "");
  // A numeric last label is a mistyped address, such as 10.1.2 or 10.1.2.300.
  if (name.length <= MAX_HOSTNAME && HOSTNAME.test(name) && !/(?:^|\.)[\d-]+$/.test(name)) return name;
  throw new NetError("invalid", {
    tried,
    reason: "the value is not an address, a subnet, an ASCII hostname or a service port",
    remedy: "use a value such as 10.1.2.3, 10.1.2.0/24, shop.example.com, shop.example.com/api, *.example.com or :5432",
  });
}

/** An immutable index of bindings. The most specific binding decides. */
export class Bindings {
  /** Longest prefix first. */
  readonly #ranges: RangeBinding[] = [];
  readonly #names = new Map<string, Binding>();

  constructor(bindings: Iterable<Binding> = []) {
    for (const binding of [...bindings].sort((a, b) => (a.target < b.target ? -1 : 1))) {
      const range = tryParsePrefix(binding.target);
      if (range === undefined) this.#names.set(binding.target, binding);
      else this.#ranges.push({ ...binding, range });
    }
    this.#ranges.sort((a, b) => b.range.length - a.range.length);
  }

  get isEmpty(): boolean {
    return this.#ranges.length + this.#names.size === 0;
  }

  findForAddress(ip: Ip): RangeBinding | undefined {
    return this.#ranges.find(({ range }) => contains(range, ip));
  }

  findExact(target: string): Binding | undefined {
    return this.#names.get(target);
  }

  /** Only bindings inside the name's zone apply, so that `*` does not capture all virtual IPs and task names. */
  findForClusterName(name: string): Binding | undefined {
    const binding = this.findForHostname(name);
    return binding !== undefined && isClusterName(binding.target) ? binding : undefined;
  }

  /** `host` is lowercase and can be a wildcard. */
  findForHostname(host: string): Binding | undefined {
    let binding = this.#names.get(host);
    for (let dot = host.indexOf("."); binding === undefined && dot >= 0; dot = host.indexOf(".", dot + 1)) {
      binding = this.#names.get(`*${host.slice(dot)}`);
    }
    return binding ?? this.#names.get("*");
  }

  /**
   * Returns the binding that forbids a task to route a hostname. A wildcard receives the requests for every name
   * below it that has no route, so the bindings of those names apply too, unless the wildcard itself is bound.
   */
  findHostnameViolation(host: string, names: BoundNames): Binding | undefined {
    const binding = this.findForHostname(host);
    if (excludes(binding, names)) return binding;
    if (!host.startsWith("*") || binding?.target === host) return undefined;
    const isBelow = ({ target }: Binding): boolean =>
      target.endsWith(host.slice(1)) && !isClusterName(target) && !/^:|\//.test(target);
    return this.#names.values().find((each) => isBelow(each) && excludes(each, names));
  }
}

export const NO_BINDINGS = new Bindings();

export function excludes(binding: Binding | undefined, { group, framework }: BoundNames): boolean {
  return binding !== undefined && !binding.frameworks.includes(group) && !binding.frameworks.includes(framework);
}

/** For example, `10.1.2.0/24 is bound to group "red"`. */
export function describeBinding({ target, frameworks }: Binding): string {
  return `${target} is bound to ${formatGroups(frameworks)}`;
}

const MAX_GROUPS_SHOWN = 4;

/** Quotes the names, because two groups can differ only in case or punctuation. */
export function formatGroups(groups: readonly string[]): string {
  const shown = groups.slice(0, MAX_GROUPS_SHOWN).map((name) => JSON.stringify(name.slice(0, 100)));
  const more = groups.length > shown.length ? ` and ${groups.length - shown.length} more` : "";
  return `${groups.length === 1 ? "group" : "groups"} ${shown.join(", ")}${more}`;
}

/** Lists one user, such as a task, for each of the first few groups. */
export function formatClaimants(userByGroup: ReadonlyMap<string, string>): string {
  const all = [...userByGroup].sort(([a], [b]) => (a < b ? -1 : 1));
  const shown = all.slice(0, MAX_GROUPS_SHOWN).map(([name, user]) => `${user} of ${formatGroups([name])}`);
  return [...shown, ...(all.length > shown.length ? [`${all.length - shown.length} more groups`] : [])].join(", ");
}

export function isClusterName(target: string): boolean {
  return target.endsWith(`.${VIP_ZONE}`) || target.endsWith(`.${TASK_ZONE}`);
}
