import { SETTINGS_KEY, type ServerSettings, type Update } from "../process/tables.ts";
import type { DnsRecord } from "../record.ts";
import type { SandboxEndpoint } from "../sandbox/resolver.ts";
import type { NamedContainer } from "../short-names.ts";
import type { Zone } from "../zone.ts";

// When an agent of release 0.3.0 or earlier stops, it passes a handover to `dns linger` in the installed executable.
// The first line of JSON is the configuration, and each further line is a record.

/** A whole batch of updates must fit in one message between the broker and the DNS process. */
const RECORDS_PER_UPDATE = 200;

type SavedContainer = NamedContainer & { readonly key: string };

interface Configuration extends Pick<ServerSettings, "aliases" | "listen" | "forwardZones" | "cacheBytes" | "workers"> {
  readonly zones: readonly Zone[];
  /** True if the agent had not loaded all records. */
  readonly isPartial?: boolean;
  readonly sandboxes?: {
    readonly self: string;
    readonly closedOverlays: readonly string[];
    readonly endpoints: readonly SandboxEndpoint[];
    readonly runtimeRoot?: string;
    readonly facts: Readonly<Record<"endpoints" | "lostEndpoints", readonly SavedContainer[]>>;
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
  const { endpoints = [], lostEndpoints = [] } = sandboxes?.facts ?? {};
  const facts = [...endpoints, ...lostEndpoints.map((fact): SavedContainer => ({ ...fact, reachable: false }))];
  const records = lines.map((line): DnsRecord => JSON.parse(line));
  const parts = Map.groupBy(records, (_, index) => Math.floor(index / RECORDS_PER_UPDATE));
  return {
    updates: [
      ...(sandboxes?.endpoints ?? []).map((entry): Update => ({ table: "containers", key: entry.endpointId, entry })),
      ...facts.map((entry): Update => ({ table: "endpoints", key: entry.key, entry })),
      ...parts.entries().map(([part, entry]): Update => ({ table: "records", key: `handover${part || ""}`, entry })),
      ...zones.map((entry): Update => ({ table: "zones", key: entry.name, entry })),
      { table: "settings", key: SETTINGS_KEY, entry: { ...server, ...own, node: sandboxes?.self ?? "", shortNames } },
    ],
    isComplete: isPartial !== true,
    runtimeRoot: sandboxes?.runtimeRoot,
  };
}
