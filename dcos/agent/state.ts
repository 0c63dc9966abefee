import { StateSlot } from "../../agent/http/state-slot.ts";
import type { MigrationOperations } from "../api/migration.ts";
import type { MigrationReport, PublisherReport } from "./findings.ts";

export interface HostMetadataState {
  /** The DC/OS cluster's public key in z-base-32, if known. */
  readonly clusterId: () => string | undefined;
  /** The hosts that the publisher knows, migrated or not. Never rejects. */
  readonly daemonHosts: () => Promise<readonly DaemonHost[]>;
}

/** An entry of the DC/OS daemon's `GET /v1/nodes`. */
export interface DaemonHost {
  readonly private_ip: string;
  readonly public_ips: readonly string[];
  readonly hostname: string;
  readonly updated: string;
}

export const HOST_METADATA_STATE = new StateSlot<HostMetadataState>("host-metadata");
export const DCOS_CLUSTER_STATE = new StateSlot<MigrationOperations>("dcos-cluster");
/** The DC/OS daemon that publishes this host's tasks. */
export const PUBLISHER_STATE = new StateSlot<PublisherReport>("dcos_units");
export const MIGRATION_STATE = new StateSlot<MigrationReport>("dcos_units");
