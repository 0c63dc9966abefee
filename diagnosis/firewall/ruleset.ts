import type { RuleReference } from "../../kernel/trace/events.ts";
/** An object in nft's JSON output (libnftables-json(5)), limited to the keys that this module reads. */
export type NftObject = {
  readonly [name in
    | ("chain" | "rule" | "family" | "table" | "name" | "handle" | "hook" | "prio" | "policy" | "type" | "expr")
    | ("op" | "left" | "right" | "meta" | "payload" | "ct" | "key" | "protocol" | "field" | "data" | "target")
    | ("set" | "prefix" | "range" | "addr" | "len")]?: unknown;
};

export interface Ruleset {
  readonly chains: readonly Chain[];
}

export interface Chain {
  readonly family: string;
  readonly table: string;
  readonly name: string;
  /** Only base chains have a hook, a priority and a drop policy. */
  readonly hook?: string;
  readonly priority?: number;
  readonly drops?: boolean;
  readonly rules: readonly Rule[];
}

export interface Rule {
  readonly handle: number;
  readonly statements: readonly unknown[];
  /** The rule in `nft list` syntax. */
  readonly text: string;
}

/** A unicast packet of a connection that NAT does not translate. Omitted fields are unknown. */
export interface Flow {
  readonly hook: "input" | "forward" | "output";
  readonly incoming?: string;
  readonly outgoing?: string;
  readonly from?: string;
  /** Determines the address family, which defaults to IPv4. */
  readonly to?: string;
  readonly protocol: "tcp" | "udp";
  readonly port?: number;
  readonly sourcePort?: number;
  /** The connection tracking state. Defaults to `new`, because almost all firewalls accept established connections. */
  readonly state?: "new" | "established" | "untracked";
}

/** A rule or chain policy that drops a packet. */
export interface DropRule extends RuleReference {
  readonly text: string;
}
