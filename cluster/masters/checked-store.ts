import { profileOf } from "../../lib/dcos/profile.ts";
import { messageOf, NetError } from "../../lib/error.ts";
import { startTimer } from "../../lib/scheduling/controller.ts";
import { planImport } from "../allocation/adopt.ts";
import { readStoredEpoch } from "../allocation/file-store.ts";
import { archiveFileStore, openUncheckedStore, storePath } from "../allocation/open-store.ts";
import type { LeaderStore, Term } from "../allocation/store.ts";
import { withChanges } from "../allocation/stored.ts";
import { allocationKind } from "../definition/kinds/allocation.ts";
import { ENCRYPTION_KEY, ENCRYPTION_OFF, encryptionKind } from "../definition/kinds/encryption.ts";
import { anonymousRecord } from "../definition/record.ts";
import { savedEncryptionPath } from "../encryption/saved-mode.ts";
import type { Appointments } from "./appointments.ts";
import { ChangeLog } from "./change-log.ts";
import {
  findNodes,
  leadersWithAssignments,
  type MastersContext,
  nodeEpoch,
  nodeFact,
  type StoreContext,
} from "./context.ts";
import { recordAssignments } from "./recorder.ts";
import { activeNetwork, allocationsFromDefinition, type StoredAllocations, sortRoutedFirst } from "./records.ts";

/** Interval at which a master that started a new cluster checks for an existing cluster. */
const EXISTING_CLUSTER_POLL_MS = 1000;
const MAX_NAMES_SHOWN = 10;

export function openStoreAt({ config, member, files, clock, dcos }: StoreContext, store: string): LeaderStore {
  const dcosMasters = dcos?.masters.addresses;
  return openUncheckedStore({ store, path: storePath(config.state_dir), self: member.id, files, clock, dcosMasters });
}

/**
 * Opens the cluster's store, with safety checks. A master never leads from an empty or outdated store while allocations
 * exist, because it would reallocate subnets that are in use. `onLog` receives the changes of each term that is about
 * to start.
 */
export function openCheckedStore(
  context: MastersContext,
  appointments: Appointments,
  onLog: (log: ChangeLog | undefined) => void,
): LeaderStore {
  return {
    async lead(signal, onWaiting) {
      const store = await appointments.resolveStore();
      if (store === "file" && appointments.current() === undefined) await claimFileStore(context, appointments);
      const term = await openStoreAt(context, store).lead(signal, onWaiting, () => appointments.highestEpoch());
      try {
        const prepared = await prepareTerm(context, appointments, term);
        const log = term.log && new ChangeLog(term.log, context.definition);
        await log?.verify();
        onLog(log);
        return prepared;
      } catch (error) {
        await term.resign();
        throw error;
      }
    },
  };
}

async function prepareTerm(context: MastersContext, appointments: Appointments, term: Term): Promise<Term> {
  const isFile = appointments.store() === "file";
  const isEmpty = term.stored.network === undefined;
  const appointment = appointments.current();
  recordAssignments(context);
  const allocations = allocationsFromDefinition(context.definition);
  // A DC/OS cluster existed before its first migrated master, and its hosts may be unable to encrypt.
  await recordFirstMode(context, isEmpty && allocations === undefined && !profileOf(context.config).hasDcosCluster);
  if (allocations === undefined) {
    if (isEmpty && isFile) watchForExistingCluster(context, term);
    return term;
  }
  // The import is repeated until a leader has published under the appointment, so an interrupted import is harmless.
  const isOutdated = appointment !== undefined && allocations.epoch <= appointment.epoch;
  if (!isEmpty && !isOutdated) return term;
  if (!isFile && appointment === undefined) throw emptyStoreError(allocations);
  const imported = await importAllocations(context, term, allocations);
  context.log.info("allocations learned from the other nodes", { nodes: imported.stored.records.length });
  return imported;
}

/**
 * Replaces a store's content. Keeps the records of nodes that are not in the cluster definition, such as records that
 * were restored from a backup.
 */
export async function importAllocations(
  { definition, member }: StoreContext,
  term: Term,
  { network, records }: StoredAllocations,
): Promise<Term> {
  const ordered = sortRoutedFirst(records, member.view.snapshot());
  const unknown = term.stored.records.filter(({ id }) => definition.record(allocationKind, id) === undefined);
  const changes = planImport(term.stored, network, [...ordered, ...unknown]);
  await term.commit(changes);
  return {
    epoch: term.epoch,
    stored: withChanges(term.stored, changes),
    lost: term.lost,
    commit: (later) => term.commit(later),
    resign: () => term.resign(),
  };
}

/**
 * A master that finds no peers assumes that the cluster is new. If another leader's allocations appear before this
 * master has served any other node, this master archives its store and starts again from those allocations.
 */
function watchForExistingCluster(context: MastersContext, term: Term): void {
  const { member, definition, clock, log } = context;
  const cancel = startTimer(clock, "existing-cluster", EXISTING_CLUSTER_POLL_MS, () => {
    const leader =
      leadersWithAssignments(member).find(({ key }) => key !== member.id)?.key ?? activeNetwork(definition)?.leader;
    if (leader === undefined) return;
    if (leader === member.id) return cancel();
    try {
      archiveFileStore(context.files, context.config.state_dir);
    } catch (error) {
      log.error("can't lead the overlay", { problem: messageOf(error) });
      return;
    }
    void term.resign();
    log.warn("this master isn't the first of its cluster: it begins again with what the others remember");
  });
  void term.lost.then(cancel);
}

function emptyStoreError({ records }: StoredAllocations): NetError {
  return new NetError("conflict", {
    tried: "become the overlay leader",
    reason: `the store is empty, but ${records.length} nodes have assignments from an earlier store`,
    remedy: "set overlay_store to the previous store, or fill the new store: `dcos-net store move URL`",
  });
}

/**
 * Throws if another master exists, because two file stores would allocate the same addresses. An unreachable master is
 * ignored in two cases: this store has a later epoch, or that master had this node's address (a reinstalled host).
 */
async function claimFileStore(context: MastersContext, appointments: Appointments): Promise<void> {
  const { member, definition, files, config } = context;
  const ownAddress = nodeFact(member, member.id)?.body.addresses[0];
  const epoch = readStoredEpoch(files, storePath(config.state_dir));
  const others = findNodes(member, (node) => {
    if (node.key === member.id || node.body.role !== "master") return false;
    return member.isAlive(node.key) || (nodeEpoch(node) >= Math.max(1, epoch) && node.body.addresses[0] !== ownAddress);
  }).map(({ key }) => key);
  if (others.length > 0) {
    throw new NetError("conflict", {
      tried: "become the overlay leader using a file store",
      reason: `a file store supports only one master, but the cluster has other masters: ${others.slice(0, MAX_NAMES_SHOWN).join(", ")}`,
      remedy: others.some((id) => member.isAlive(id))
        ? "select one master with `dcos-net node promote NODE`, or share etcd or ZooKeeper with `dcos-net store move URL`"
        : "restart those masters; if they are lost, run `dcos-net node promote` on this node",
    });
  }
  // An appointment makes the previous leader step down if it returns.
  const previous = activeNetwork(definition)?.leader ?? leadersWithAssignments(member)[0]?.key ?? member.id;
  if (previous !== member.id) await appointments.appointSelf("file");
}

/**
 * Records the mode of a cluster for which no command has chosen one. A new cluster requires encryption, and an existing
 * one stays as it is. The mode is durable before the leader allocates the first subnet.
 */
async function recordFirstMode({ definition, files, config }: MastersContext, isNewCluster: boolean): Promise<void> {
  if (definition.record(encryptionKind, ENCRYPTION_KEY) !== undefined) return;
  if (files.stat(savedEncryptionPath(config.state_dir)) !== undefined) return;
  const record = anonymousRecord(encryptionKind, ENCRYPTION_KEY, ENCRYPTION_OFF);
  // A master that has lost its state can start a cluster before it finds its own, whose mode must then win.
  definition.merge([isNewCluster ? { ...record, rank: [-1], value: { ...ENCRYPTION_OFF, mode: "required" } } : record]);
  if (isNewCluster) await definition.flush();
}
