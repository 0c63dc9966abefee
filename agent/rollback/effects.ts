import type { OverlayNetwork } from "../../cluster/allocation/network.ts";
import type { DefinitionReader } from "../../cluster/definition/record-set.ts";
import type { Overlay } from "../../cluster/networks/cluster.ts";
import type { Log } from "../../lib/log.ts";
import type { Release } from "../../lib/releases.ts";
import type { Host } from "../cleanup/host.ts";
import type { ManagedResource } from "../cleanup/resource.ts";
import type { Config } from "../config/config.ts";
import type { Contributors } from "../extension-point.ts";
import type { PlannedEdit } from "./documents.ts";

/** A host's stored state. `config` holds the values in effect, including cluster-wide settings and the appointed role. */
export interface RollbackContext extends Host {
  readonly features: Contributors;
  /** The release that the host returns to. */
  readonly release: Release;
  readonly configFile: string;
  /** Empty in a static cluster. */
  readonly definition: DefinitionReader;
  /** The configuration that the leader allocates from. Absent in a static cluster. */
  readonly network?: OverlayNetwork | undefined;
  readonly overlays: readonly Overlay[];
  readonly log: Log;
}

/** One consequence of returning to a release that lacks a feature. */
export interface RollbackEffect {
  /** A protection or function that is in use and ends. The operator must confirm it. */
  readonly loss?: string;
  /** A reason that the host or its containers would be cut off, with the remedy. */
  readonly blocker?: string;
  /** Settings and files that give the earlier release the state that it cannot read from the cluster definition. */
  readonly settings?: Partial<Config>;
  readonly edit?: PlannedEdit;
  /** A part of a resource that the earlier release cannot handle, although it needs the rest. */
  readonly resource?: ManagedResource;
  /** Set if the running agent must move traffic first (see marker.ts). Returns true once it has done so. */
  readonly isDrained?: () => boolean;
}
