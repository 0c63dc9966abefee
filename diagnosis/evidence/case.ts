import type { SeenEvent, TracedProtocol } from "../../kernel/trace/events.ts";
import type { ConditionEvent, Evidence } from "./model.ts";
import { type Located, ofType } from "./route.ts";
import type { Conclusion } from "./wording.ts";

/** An endpoint of the node's DNS server. */
export interface DnsServer {
  readonly address: string;
  readonly port: number;
}

/** The input of the functions that explain a capture. */
export interface Case {
  readonly evidence: Evidence;
  readonly protocol: TracedProtocol;
  /** Ordered by stage. */
  readonly events: readonly Located[];
  readonly servers: readonly string[];
  readonly dnsServers: readonly DnsServer[];
}

/** A conclusion, and the place where its command must run. */
export type Verdict = readonly [at: Located, conclusion: Conclusion];
export type Found = Verdict | undefined;

export function isDelivery({ family, hook, position, packet }: SeenEvent): boolean {
  return family !== "bridge" && hook === "input" && position === "end" && !packet.isTunnel;
}

export function listConditions({ events }: Case, ...names: ConditionEvent["condition"][]): Located<ConditionEvent>[] {
  return ofType(events, "condition").filter(({ event }) => names.includes(event.condition));
}
