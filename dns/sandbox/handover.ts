import type { EndpointFact } from "../../facts/fact.ts";
import { ShortNames } from "../short-names.ts";
import { SANDBOX_TABLES, type SandboxEndpoint, SandboxResolver } from "./resolver.ts";
import type { SandboxEnvironment } from "./sandbox.ts";

/** The state that the standby responder needs to answer inside containers. It is encoded as JSON. */
export interface SandboxHandover {
  /** This node's ID. */
  readonly self: string;
  readonly closedOverlays: readonly string[];
  readonly endpoints: readonly SandboxEndpoint[];
  readonly facts: readonly EndpointFact[];
}

/** Serves the last known short names in the containers of a stopping agent. */
export async function startStandbyResolver(
  { self, closedOverlays, endpoints, facts }: SandboxHandover,
  environment: Pick<SandboxEnvironment, "kernel" | "clock" | "log" | "cluster">,
): Promise<SandboxResolver> {
  const closed = new Set(closedOverlays);
  const resolver = new SandboxResolver({
    ...environment,
    table: SANDBOX_TABLES.standby,
    shortNames: new ShortNames({ self, isClosed: (overlay) => closed.has(overlay) }, facts),
    isLoading: () => false,
    isRunning: () => false,
    onProblem(problem) {
      if (problem !== undefined) environment.log.warn("cannot resolve short names yet", { problem });
    },
  });
  await resolver.attachAll(endpoints);
  return resolver;
}
