import * as v from "valibot";
import { formatIp } from "../../lib/address.ts";
import { redactPasswords } from "../../lib/clients/ensemble-url.ts";
import { NetError } from "../../lib/error.ts";
import type { Files } from "../../lib/storage/files.ts";
import { StateFile } from "../../lib/storage/state-file.ts";
import { readStoredEpoch } from "../allocation/file-store.ts";
import { type EngineName, engineOf, restoreMarkerPath, storePath } from "../allocation/open-store.ts";
import type { OperatorChange } from "../definition/changes/operator-change.ts";
import { identityKind } from "../definition/kinds/identity.ts";
import {
  APPOINTMENT_KEY,
  type Appointment,
  appointmentKind,
  type Role,
  roleKind,
  storeSchema,
} from "../definition/kinds/leadership.ts";
import type { DefinitionReader } from "../definition/record-set.ts";
import { defineMethod } from "../rpc/rpc.ts";
import { claimedEpoch } from "../view/facts-cluster.ts";
import { liveMasters, type MastersContext, nodeEpoch, nodeFact } from "./context.ts";
import { activeNetwork, heldAllocation } from "./records.ts";

/**
 * A new appointment raises the epoch by this amount. Each restart raises a master's epoch by one, so the gap keeps a
 * replaced master's epoch lower even if that master restarts while it is disconnected.
 */
const EPOCH_GAP = 100;

/** The file also keeps the previous URL, because the file is written before the new appointment takes effect. */
const urlFileSchema = v.array(v.object({ epoch: v.number(), url: storeSchema }));
const URL_FORMAT = { schema: urlFileSchema, maxBytes: 65_536, mode: 0o600 };

/** Returns the store that a master uses under the given appointment, including the password. */
export const GET_STORE = defineMethod({
  name: "masters.get-store",
  request: v.object({ epoch: v.optional(v.number()) }),
  response: v.object({ store: v.optional(storeSchema) }),
  timeoutMs: 3000,
});

export function storeUrlPath(stateDir: string): string {
  return `${stateDir}/overlay.store.url`;
}

/**
 * Determines this node's role and the allocation store from the cluster definition and the local settings. An engine's
 * password stays out of the definition: masters fetch it from each other and keep it in a private file.
 */
export class Appointments {
  readonly #context: MastersContext;

  constructor(context: MastersContext) {
    this.#context = context;
  }

  current(): Appointment | undefined {
    return this.#context.definition.get(appointmentKind, APPOINTMENT_KEY);
  }

  /** Returns `file` or a redacted URL. */
  store(): string {
    return this.current()?.store ?? this.#configuredStore();
  }

  isRemoved(): boolean {
    const { definition, member } = this.#context;
    return definition.get(identityKind, member.id)?.state === "revoked";
  }

  role(): Role {
    const { definition, member, config } = this.#context;
    // A removed node gives up the master role. Otherwise, a removed leader would keep its engine session, and no
    // remaining master could lead.
    if (this.isRemoved()) return "agent";
    return findRole(definition, member.id, config.role);
  }

  /** Stores this node's role only if it differs from the setting, so that a later edit of the setting takes effect. */
  storeRole(role: Role): void {
    const { definition, member, config } = this.#context;
    if (role === config.role) definition.delete(roleKind, member.id);
    else definition.put(roleKind, member.id, { role });
  }

  /** Returns the epoch that a new term must exceed. */
  highestEpoch(): number {
    const { definition, member } = this.#context;
    return Math.max(
      claimedEpoch(member.view.snapshot()),
      activeNetwork(definition)?.epoch ?? 0,
      this.current()?.epoch ?? 0,
    );
  }

  /** Returns the ID of another live master that has published the highest epoch, if there is one. */
  otherLeader(): string | undefined {
    const { member } = this.#context;
    const [latest] = liveMasters(member);
    const isLeading = nodeEpoch(latest) >= Math.max(1, this.highestEpoch()) && latest?.body.standby !== true;
    return isLeading && latest?.key !== member.id ? latest?.key : undefined;
  }

  /** Makes this node a master of `store`. All other masters switch to that store, or step down if it is a file. */
  async appointSelf(store: string, change?: OperatorChange): Promise<void> {
    const { definition, member } = this.#context;
    const epoch = this.highestEpoch() + EPOCH_GAP;
    const redacted = redactPasswords(store);
    if (redacted !== store) await this.#saveUrl(epoch, store);
    const appointment = { epoch, store: redacted, master: member.id, configuredStore: this.#configuredStore() };
    const write = (): void => {
      definition.put(appointmentKind, APPOINTMENT_KEY, appointment);
      this.storeRole("master");
    };
    return change === undefined ? write() : change.storeRecords(write);
  }

  /** Honors changes that an operator made while the agent was stopped: an edit of `overlay_store`, or a restore. */
  async applyOfflineChanges(): Promise<void> {
    const { config, member, files, log } = this.#context;
    await this.#completeRestore();
    const appointment = this.current();
    if (appointment === undefined) return;
    const { master, store, configuredStore, epoch } = appointment;
    const configured = this.#configuredStore();
    if (configured !== "file" && configured !== store) {
      if (master === member.id && configured !== configuredStore) await this.appointSelf(config.overlay_store);
      else log.warn("overlay_store is overridden by the cluster definition", { configured, store });
    } else if (this.#mayReplace(appointment) && readStoredEpoch(files, storePath(config.state_dir)) > epoch) {
      await this.appointSelf("file");
    }
    if (this.role() !== config.role)
      log.info("role is overridden by the cluster definition", { configured: config.role, role: this.role() });
  }

  /** A master that was reinstalled at the same address has a new node ID, and inherits the appointment. */
  async succeedReinstalledMaster(): Promise<void> {
    const { member, definition } = this.#context;
    const appointment = this.current();
    if (appointment === undefined || !this.#mayReplace(appointment)) return;
    const address = heldAllocation(definition, appointment.master)?.address;
    if (address && formatIp(address) === nodeFact(member, member.id)?.body.addresses[0]) await this.appointSelf("file");
  }

  /** Returns the store with its password, if this node knows it. */
  localStore(): string | undefined {
    return findLocalStore(this.#context.files, this.#context.config, this.current());
  }

  /** Returns the store with its password, which is fetched from another master if necessary. */
  async resolveStore(): Promise<string> {
    const { member, rpc, config } = this.#context;
    const local = this.localStore();
    if (local !== undefined) return local;
    const [epoch, redacted] = [this.current()?.epoch ?? 0, this.store()];
    for (const { key } of liveMasters(member)) {
      const { store } = await rpc.call(key, GET_STORE, { epoch }).catch(() => ({ store: undefined }));
      if (store === undefined || redactPasswords(store) !== redacted) continue;
      await this.#saveUrl(epoch, store);
      return store;
    }
    if (this.#configuredStore() === redacted) return config.overlay_store;
    throw new NetError("unavailable", {
      tried: `connect to ${redacted}`,
      reason: `no reachable master has the ${engineOf(redacted)} password`,
      remedy: "start another master, or supply the URL again: `dcos-net store move URL`",
    });
  }

  /**
   * A backup names no masters, and a promotion is not in the settings. A node that was restored offline therefore
   * becomes the master, unless another master is running or the cluster is known to elect one through an engine.
   */
  async #completeRestore(): Promise<void> {
    const { config, member, definition, files, log } = this.#context;
    const marker = restoreMarkerPath(config.state_dir);
    if (files.stat(marker) === undefined) return;
    const hasMaster = this.role() === "master" || liveMasters(member).length > 0;
    if (!hasMaster && !this.isRemoved() && (this.current()?.store ?? "file") === "file") {
      await this.appointSelf(config.overlay_store);
      await definition.flush();
      log.info("restored node appointed as master", { store: this.store() });
    }
    files.remove(marker);
    // A marker that survives a power failure could depose a master that is only restarting.
    await files.flush(config.state_dir);
  }

  #mayReplace({ store, master }: Appointment): boolean {
    const { config, member } = this.#context;
    return config.role === "master" && store === "file" && !member.isAlive(master);
  }

  #configuredStore(): string {
    return redactPasswords(this.#context.config.overlay_store);
  }

  async #saveUrl(epoch: number, url: string): Promise<void> {
    const { files, config } = this.#context;
    const current = readUrls(files, config.state_dir).filter(
      (saved) => saved.epoch !== epoch && saved.epoch === this.current()?.epoch,
    );
    await new StateFile(files, storeUrlPath(config.state_dir), URL_FORMAT).writeDurably([{ epoch, url }, ...current]);
  }
}

/** Works on every node, although only the masters' settings name the store until the first appointment. */
export function findEngine({
  definition,
  config,
}: Pick<MastersContext, "config"> & { readonly definition: DefinitionReader }): EngineName | undefined {
  const appointment = definition.get(appointmentKind, APPOINTMENT_KEY);
  if (appointment !== undefined) return engineOf(appointment.store);
  return config.role === "master" ? engineOf(config.overlay_store) : activeNetwork(definition)?.engine;
}

export function findRole(definition: DefinitionReader, node: string, configured: Role): Role {
  const appointment = definition.get(appointmentKind, APPOINTMENT_KEY);
  if (appointment?.store === "file") return appointment.master === node ? "master" : "agent";
  return definition.get(roleKind, node)?.role ?? configured;
}

/** Returns the appointed or configured store with its password, or undefined if this node lacks the password. */
export function findLocalStore(
  files: Files,
  config: Pick<MastersContext["config"], "state_dir" | "overlay_store">,
  appointment: Appointment | undefined,
): string | undefined {
  if (appointment === undefined) return config.overlay_store;
  const { store, epoch } = appointment;
  if (!store.includes("@")) return store;
  return readUrls(files, config.state_dir).find(
    (saved) => saved.epoch === epoch && redactPasswords(saved.url) === store,
  )?.url;
}

function readUrls(files: Files, stateDir: string): v.InferOutput<typeof urlFileSchema> {
  // Ignore a damaged file. The URL is then fetched from another master, and the file is rewritten.
  return new StateFile(files, storeUrlPath(stateDir), URL_FORMAT).readOr(() => []) ?? [];
}
