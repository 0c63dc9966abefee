import { formatIp } from "../../lib/address.ts";
import type { Cancel, Clock } from "../../lib/clock.ts";
import type { Files } from "../../lib/files.ts";
import type { Log } from "../../lib/log.ts";
import type { Retries } from "../../lib/retries.ts";
import { isDcosNodeId } from "../../overlay/leader/dcos-id.ts";
import type { ClusterDefinition } from "../definition/definition.ts";
import { heldAllocations } from "../masters/records.ts";
import type { ClusterMember } from "../member.ts";
import { createMesosCaller } from "../mesos-sources.ts";
import type { MemberSettings } from "../settings.ts";
import { startDiscovery } from "./discovery.ts";
import { AllocationFollower } from "./follower.ts";
import type { DcosMasterList } from "./master-list.ts";
import { MesosLeaderClient } from "./mesos-client.ts";

export interface DcosClusterOptions {
  readonly config: MemberSettings;
  readonly masters: DcosMasterList;
  readonly member: ClusterMember;
  readonly definition: ClusterDefinition;
  readonly files: Files;
  readonly clock: Clock;
  readonly log: Log;
  readonly retries: Retries;
}

/** Connects a migrated host to the rest of its DC/OS cluster, in which other hosts may still run the DC/OS daemon. */
export class DcosCluster {
  readonly masters: DcosMasterList;
  readonly mesos: MesosLeaderClient;
  /** Undefined if DC/OS has no overlay. */
  readonly follower: AllocationFollower | undefined;
  readonly #options: DcosClusterOptions;
  readonly #cancels: Cancel[] = [];

  /** Starts no background work. */
  constructor(options: DcosClusterOptions) {
    const { config, masters, files, clock } = options;
    this.#options = options;
    this.masters = masters;
    this.mesos = new MesosLeaderClient(config, createMesosCaller(config, files, clock), () => masters.addresses);
    this.follower =
      config.dcos_overlay === "on" ? new AllocationFollower({ ...options, mesos: this.mesos }) : undefined;
  }

  start(): void {
    const { config, member, definition, masters, clock, retries } = this.#options;
    const isMaster = config.role === "master";
    // Masters also search for agents, because an agent of an older release looks for the masters on only one port.
    const otherHosts = (): string[] =>
      isMaster
        ? heldAllocations(definition).flatMap(({ id, address }) => (isDcosNodeId(id) ? formatIp(address) : []))
        : [];
    this.#cancels.push(
      startDiscovery({ member, masters: () => masters.addresses, otherHosts, mayBeFirst: isMaster, clock, retries }),
    );
  }

  async stop(): Promise<void> {
    for (const cancel of this.#cancels) cancel();
    await this.masters.stop();
  }
}
