import type { EndpointFact } from "../../facts/fact.ts";
import { SETTINGS_KEY, type ServerSettings, type Update } from "../process/tables.ts";
import type { DnsRecord } from "../record.ts";
import type { SandboxEndpoint } from "../sandbox/resolver.ts";
import type { Zone } from "../zone.ts";

// When an agent of release 0.3.0 or earlier stops, it passes a handover to `dns linger` in the installed executable.
// The first line of JSON is the configuration, and each further line is a record.

interface Configuration extends Pick<ServerSettings, "aliases" | "listen" | "forwardZones" | "cacheBytes" | "workers"> {
  readonly zones: readonly Zone[];
  /** True if the agent had not loaded all records. */
  readonly isPartial?: boolean;
  readonly sandboxes?: {
    readonly self: string;
    readonly closedOverlays: readonly string[];
    readonly endpoints: readonly SandboxEndpoint[];
    readonly runtimeRoot?: string;
    readonly facts: Readonly<Record<"endpoints" | "lostEndpoints", readonly EndpointFact[]>>;
  };
}

export interface Handover {
  readonly updates: readonly Update[];
  readonly isComplete: boolean;
  /** Docker's root directory, if the engine has its own mount namespace. */
  readonly runtimeRoot: string | undefined;
}

/** Converts a handover to the tables of a DNS process. Throws on malformed input. */
export function parseHandover(text: string, own: Pick<ServerSettings, "failover" | "logLevel">): Handover {
  const [first, ...lines] = text.split("\n").filter((line) => line !== "");
  if (first === undefined) throw new Error("the DNS handover is empty");
  const { zones, isPartial, sandboxes, ...server }: Configuration = JSON.parse(first);
  const shortNames = sandboxes && { closedOverlays: sandboxes.closedOverlays, dockerSocket: "" };
  const listEndpoints = (facts: readonly EndpointFact[] = [], isLost: boolean): Update[] =>
    facts.map((fact) => ({ table: "endpoints", key: fact.key, entry: { fact, isLost } }));
  const records = lines.map((line): DnsRecord => JSON.parse(line));
  return {
    updates: [
      ...(sandboxes?.endpoints ?? []).map((entry): Update => ({ table: "containers", key: entry.endpointId, entry })),
      ...listEndpoints(sandboxes?.facts.endpoints, false),
      ...listEndpoints(sandboxes?.facts.lostEndpoints, true),
      { table: "records", key: "handover", entry: records },
      ...zones.map((entry): Update => ({ table: "zones", key: entry.name, entry })),
      { table: "settings", key: SETTINGS_KEY, entry: { ...server, ...own, node: sandboxes?.self ?? "", shortNames } },
    ],
    isComplete: isPartial !== true,
    runtimeRoot: sandboxes?.runtimeRoot,
  };
}
