import type { LinkLookup } from "../../kernel/kernel.ts";
import type { Cancel } from "../../lib/clock.ts";
import { StateSlot } from "../http/state-slot.ts";

/** The containers that an engine has attached to overlays through its driver, and that have no CNI record. */
export interface EngineContainers {
  attachments(links?: LinkLookup): readonly { readonly endpointId: string; readonly addresses: readonly string[] }[];
  proxiedPorts(): readonly EngineProxyPort[];
}

/** A host port on which the engine's proxy accepts IPv6 clients for the container at the IPv4 `address`. */
export interface EngineProxyPort {
  readonly protocol: "tcp" | "udp" | "sctp";
  readonly hostPort: number;
  readonly hostIp?: string;
  readonly containerPort: number;
  readonly address: string;
}

export const ENGINE_CONTAINERS = new StateSlot<EngineContainers>("engine containers");

/**
 * Identifies the running containers at once, and calls `onPublished` when all of them are in a complete inventory. Until
 * the result is called, starting containers are identified as early as possible. Absent in the DC/OS mode.
 */
export const AWAIT_ATTACHMENTS = new StateSlot<(onPublished: () => void) => Cancel>("await attachments");

/** The input of the finding about Mesos executors. Each feature that can refuse an executor observes one field. */
export interface MesosContainerObservations {
  /** The Mesos agent's address and port, if isolation recently refused a connection to it. */
  readonly blockedMesosAgent?: string | undefined;
  /** The local tasks whose connections to the Mesos agent a policy recently refused. */
  readonly deniedExecutors?: readonly string[] | undefined;
  /** The policies that refuse `deniedExecutors`. */
  readonly executorPolicies?: readonly string[] | undefined;
}
