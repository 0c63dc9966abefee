import { ContainerCounter } from "../../../cluster/allocation/containers.ts";
import { defaultAllocationRequest } from "../../../cluster/allocation/types.ts";
import { hasLeft } from "../../../cluster/definition/contacts.ts";
import { ClusterDefinition } from "../../../cluster/definition/definition.ts";
import { contactKind } from "../../../cluster/definition/kinds/contact.ts";
import { Replicator } from "../../../cluster/definition/replicator.ts";
import { InitialSync } from "../../../cluster/membership/initial-sync.ts";
import { ClusterMember } from "../../../cluster/membership/member.ts";
import { PROTOCOL, requireCurrentPeer } from "../../../cluster/membership/protocol.ts";
import { OwnFacts } from "../../../cluster/view/own-facts.ts";
import { deriveClusterKey, type KeyRing } from "../../../gossip/key.ts";
import type { NodeState } from "../../../gossip/state.ts";
import { startTimer } from "../../../lib/scheduling/controller.ts";
import { SILENT_LOG } from "../../support/cluster/definition.ts";
import { type Host, HostProcess, type Network } from "./network.ts";

export const STATE_DIR = "/state";
export const FIRST_SECRET = "the secret of the simulated cluster";
const FIRST_KEYS: KeyRing = { primary: deriveClusterKey(Buffer.from(FIRST_SECRET), undefined), others: [] };

export interface ReplicaOptions {
  readonly seeds: readonly Host[];
  readonly keys?: KeyRing;
  /** The gossip snapshot of the previous run. */
  readonly state?: NodeState | undefined;
  /** Simulates a node that announces no protocol and no capabilities, and still tries to replicate. */
  readonly isOutdated?: boolean;
}

export interface Replica {
  readonly host: Host;
  readonly process: HostProcess;
  readonly member: ClusterMember;
  readonly ownFacts: OwnFacts;
  readonly definition: ClusterDefinition;
  readonly initialSync: InitialSync;
  /** Called after members or facts change, and when the initial sync completes. */
  readonly listeners: (() => void)[];
}

/** Starts gossip and the cluster definition on a host, connected as in cluster/cluster-mode.ts. */
export async function startReplica(network: Network, host: Host, options: ReplicaOptions): Promise<Replica> {
  const { seeds, state, keys = FIRST_KEYS, isOutdated = false } = options;
  const process = new HostProcess(network, host);
  const { clock, rpc } = process;
  const environment = { clock, random: network.random, log: SILENT_LOG, files: host.disk.files() };
  const definition = new ClusterDefinition({ ...environment, self: host.id, stateDir: STATE_DIR });
  const listeners: (() => void)[] = [];
  let isScheduled = false;
  const onChange = (): void => {
    if (isScheduled) return;
    isScheduled = true;
    clock.schedule(20, () => {
      isScheduled = false;
      for (const listener of listeners) listener();
    });
  };
  const member = await ClusterMember.start(
    {
      ...environment,
      id: host.id,
      address: host.endpoint,
      listen: host.endpoint,
      seeds: seeds.map(({ endpoint }) => endpoint),
      contacts: () => definition.list(contactKind),
      hasLeft: (node) => hasLeft(definition, node),
      keys,
      state,
      onChange,
    },
    (transportOptions) => process.startTransport(transportOptions),
  );
  const ownFacts = new OwnFacts(
    member,
    {
      name: host.hostname ?? host.id,
      role: "agent",
      addresses: [host.ip],
      allocationRequest: defaultAllocationRequest("agent"),
      versions: {},
      ...(!isOutdated && { protocol: PROTOCOL }),
    },
    new ContainerCounter(environment.files, "/leases"),
  );
  const initialSync = new InitialSync(clock);
  const stopPolling = startTimer(clock, "poll", 50, () => {
    const { hasCaughtUp, isCatchingUp, isLoading } = member.gossip;
    const peers = { hasHadContact: member.hasHadContact(), expectsOthers: member.expectsOthers() };
    if (!initialSync.update({ ...peers, hasCaughtUp, isCatchingUp, isLoading })) return;
    stopPolling();
    member.flush();
    onChange();
  });
  if (!isOutdated) process.checkPeer = (node, tried) => requireCurrentPeer(member, node, tried);
  const isMembershipSettled = (): boolean => initialSync.isSettled;
  const replicator = new Replicator({ ...environment, definition, rpc, member, isMembershipSettled });
  listeners.push(() => replicator.update());
  return { host, process, member, ownFacts, definition, initialSync, listeners };
}
