import type { Link } from "../../../kernel/kernel.ts";
import type { Prefix } from "../../../lib/address.ts";
import type { Steps } from "../../../lib/scheduling/steps.ts";
import { ICMP_PROTOCOL, PROTOCOL } from "../kernel/headers.ts";
import { evaluateRule, type Packets } from "./expressions.ts";
import type { ForeignChain, ForeignRuleset, Verdict } from "./ruleset.ts";

/** Constants from linux/netfilter.h and linux/netfilter/nf_tables.h. */
const HOOK = { prerouting: 0, forward: 2, postrouting: 4, ingress: 5 } as const;
const VERDICT = { drop: 0, accept: 1, continue: -1, jump: -3, goto: -4, return: -5 } as const;
const IP_FAMILY = { 4: "ip", 6: "ip6" } as const;

type LinkName = Pick<Link, "index" | "name">;

/** The links and the addresses of one network on this node. */
export interface NetworkPath {
  readonly ranges: readonly Prefix[];
  readonly tunnels: readonly LinkName[];
  readonly bridges: readonly LinkName[];
  readonly ports: readonly LinkName[];
}

/**
 * Finds a chain that could do anything but accept a packet between two containers of the network. The answer is
 * undefined only if skipping all the rules certainly changes nothing but their counters.
 */
export function* findConcernedChain(ruleset: ForeignRuleset, path: NetworkPath): Steps<ForeignChain | undefined> {
  for (const chain of ruleset.baseChains) {
    for (const packets of listWays(chain, path).flatMap((way) => listClasses(chain, way, path.ranges))) {
      const found = new Walk(ruleset, packets, "accept").start(chain);
      if (found !== undefined) return found;
      yield;
    }
  }
  return undefined;
}

/** Returns true if a rule could do more than give a verdict to an open connection on the network's links. */
export function* hasSideEffects(ruleset: ForeignRuleset, path: NetworkPath): Steps<boolean> {
  // A NAT chain sees only a connection's first packet.
  for (const chain of ruleset.baseChains.filter(({ type }) => type !== "nat")) {
    for (const way of listWays(chain, path)) {
      if (new Walk(ruleset, way, "any").start(chain) !== undefined) return true;
      yield;
    }
  }
  return false;
}

/** Lists the pairs of the network's links between which a base chain can see packets. */
function listWays({ family, hook, devices }: ForeignChain, { tunnels, bridges, ports }: NetworkPath): Packets[] {
  if (family === "arp") return [];
  if (family === "netdev" || (family === "inet" && hook === HOOK.ingress)) {
    const names = new Set([...tunnels, ...bridges, ...ports].map(({ name }) => name));
    return devices.some((name) => name === undefined || names.has(name)) ? [{}] : [];
  }
  if (family !== "inet" && family !== "ip" && family !== "ip6") return [{}];
  if (hook !== HOOK.prerouting && hook !== HOOK.forward && hook !== HOOK.postrouting) return [];
  const links = [...tunnels, ...bridges];
  return links.flatMap((incoming) =>
    hook === HOOK.prerouting
      ? { incoming }
      : (tunnels.includes(incoming) ? bridges : links).map((outgoing) => ({ incoming, outgoing })),
  );
}

/** The ICMP errors of a flow skip the rules too. */
function listClasses({ family }: ForeignChain, way: Packets, ranges: readonly Prefix[]): Packets[] {
  if (way.incoming === undefined) return [way];
  return ranges
    .filter(({ ip }) => family === "inet" || family === IP_FAMILY[ip.family])
    .flatMap((range) =>
      [...Object.values(PROTOCOL), ICMP_PROTOCOL[range.ip.family]].map((protocol) => ({ ...way, range, protocol })),
    );
}

/** Follows one class of packets through every rule that some of them can reach. */
class Walk {
  readonly #ruleset: ForeignRuleset;
  readonly #packets: Packets;
  readonly #visited = new Map<ForeignChain, boolean>();
  readonly #toleratesDrops: boolean;
  #concerned: ForeignChain | undefined;

  constructor(ruleset: ForeignRuleset, packets: Packets, verdicts: "accept" | "any") {
    this.#toleratesDrops = verdicts === "any";
    this.#ruleset = ruleset;
    this.#packets = packets;
  }

  start(base: ForeignChain): ForeignChain | undefined {
    const mayReachPolicy = this.#mayReturn(base);
    return this.#concerned ?? (mayReachPolicy && base.dropsByDefault && !this.#toleratesDrops ? base : undefined);
  }

  /** Returns true if a packet can leave the chain without being accepted. The kernel allows no loops. */
  #mayReturn(chain: ForeignChain): boolean {
    return this.#visited.getOrInsertComputed(chain, () => this.#runRules(chain));
  }

  #runRules(chain: ForeignChain): boolean {
    let mayReturn = false;
    for (const rule of this.#ruleset.listRules(chain)) {
      const effect = evaluateRule(rule, this.#packets, (set) => this.#ruleset.listElements(chain, set));
      if (effect === undefined) this.#concerned ??= chain;
      const steps = effect?.verdicts.map((verdict) => this.#follow(chain, verdict)) ?? [];
      mayReturn ||= steps.includes("return");
      if (this.#concerned !== undefined || (effect?.isCertain && !steps.includes("continue"))) return mayReturn;
    }
    return true;
  }

  /** Returns the step that some of the packets take next in the verdict's chain. */
  #follow(chain: ForeignChain, { code, chain: name }: Verdict): "continue" | "return" | "none" {
    const target = this.#ruleset.findChain(chain, name);
    if (code === VERDICT.continue) return "continue";
    if (code === VERDICT.return) return "return";
    if (code === VERDICT.jump && target) return this.#mayReturn(target) ? "continue" : "none";
    if (code === VERDICT.goto && target) return this.#mayReturn(target) ? "return" : "none";
    if (code !== VERDICT.accept && !(code === VERDICT.drop && this.#toleratesDrops)) this.#concerned ??= chain;
    return "none";
  }
}
