import type { EndpointFact } from "../../facts/fact.ts";
import { createClientNames } from "../client-names.ts";
import type { DnsServer } from "../server.ts";
import { type EndpointTables, ShortNames } from "../short-names.ts";
import { SANDBOX_TABLES, type SandboxEndpoint, SandboxResolver } from "./resolver.ts";
import type { SandboxEnvironment } from "./sandbox.ts";

/** The state that the standby responder needs to answer inside containers. It is encoded as JSON. */
export interface SandboxHandover {
  /** This node's ID. */
  readonly self: string;
  readonly closedOverlays: readonly string[];
  readonly endpoints: readonly SandboxEndpoint[];
  /** The runtime's root directory, if the runtime has its own mount namespace. */
  readonly runtimeRoot?: string | undefined;
  readonly facts: EndpointTables<readonly EndpointFact[]>;
}

/** Serves the last known short names in the containers of a stopping agent. */
export async function startStandbyResolver(
  { self, closedOverlays, endpoints, runtimeRoot, facts }: SandboxHandover,
  environment: Pick<SandboxEnvironment, "kernel" | "clock" | "log"> & { readonly cluster: DnsServer },
): Promise<SandboxResolver> {
  const closed = new Set(closedOverlays);
  const shortNames = new ShortNames({ self, isClosed: (overlay) => closed.has(overlay) }, facts);
  environment.cluster.setClientNames(createClientNames({ shortNames, isLoading: () => false, isLive: false }));
  const resolver = new SandboxResolver({
    ...environment,
    table: SANDBOX_TABLES.standby,
    shortNames,
    isLoading: () => false,
    isRunning: () => false,
    findRuntimeRoot: () => runtimeRoot,
    onProblem(problem) {
      if (problem !== undefined) environment.log.warn("cannot resolve short names yet", { problem });
    },
  });
  await resolver.attachAll(endpoints);
  return resolver;
}
