import type { Host } from "../../../agent/cleanup/host.ts";
import type { Snapshot } from "../../../facts/view.ts";

/** A host that runs or last ran an earlier release. `config` has the values that the new agent will use. */
export interface UpgradeContext extends Host {
  /** The version of the old agent. */
  readonly release: string;
  /** The settings that the old agent does not take from its defaults, including retired ones. */
  readonly oldValues: ReadonlyMap<string, { readonly value: unknown; readonly origin: string }>;
  /** This node's ID in the view. */
  readonly node: string;
  /** Returns the facts of the running agent, or else its saved facts. Rejects if neither is available. */
  view(): Promise<Snapshot>;
  /** Sends a GET request to the old agent. Returns undefined if the agent is stopped or its API is disabled. */
  query(path: string): Promise<unknown>;
}

/** A search for the objects that one change of behavior affects. */
export interface UpgradeCheck {
  /** The kind of object. */
  readonly name: string;
  /** The behavior after the upgrade. */
  readonly change: string;
  /** True if an affected object stops working. `preflight` then exits with status 1. */
  readonly stopsService: boolean;
  readonly remedy: string;
  /** Returns one line for each affected object. Must not change the host. */
  find(context: UpgradeContext): Promise<readonly string[]>;
}
