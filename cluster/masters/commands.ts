import { formatPrefix } from "../../lib/address.ts";
import { redactPasswords } from "../../lib/clients/ensemble-url.ts";
import type { Cancel } from "../../lib/clock.ts";
import { NetError } from "../../lib/error.ts";
import { pollUntil, sleep } from "../../lib/scheduling/poll.ts";
import { isDcosNodeId } from "../allocation/dcos-id.ts";
import { aliveError, type OverlayLeader } from "../allocation/leader.ts";
import { validateStore } from "../allocation/open-store.ts";
import type { MasterOperations, StoreStatus } from "../allocation/operations.ts";
import type { OperatorChange } from "../definition/changes/operator-change.ts";
import { contactKind } from "../definition/kinds/contact.ts";
import { roleKind } from "../definition/kinds/leadership.ts";
import { REMOVAL_NOTICE } from "../trust/commands.ts";
import { type Appointments, GET_STORE } from "./appointments.ts";
import { liveMasters, type MastersContext, nodeFact, nodeName } from "./context.ts";
import { FORGET, MOVE_STORE, PAUSE, PROMOTE, RENUMBER, STATUS } from "./methods.ts";
import { recordAssignments } from "./recorder.ts";
import { activeNetwork, findConflicts, heldAllocations, isReleased, storeRelease } from "./records.ts";
import { prepareEngine } from "./store-probe.ts";

const POLL_MS = 100;
/**
 * Maximum time that a command waits. It is longer than both the initial sync of an isolated node and the detection of a
 * dead master.
 */
const WAIT_MS = 20_000;
const PAUSE_MS = 15_000;

/** This node's candidacy for overlay leader. */
export interface Candidacy {
  readonly isReady: boolean;
  leader(): OverlayLeader | undefined;
  leaderId(): string | undefined;
  problem(): string | undefined;
  reconcile(): Promise<void>;
  pause(limitMs: number): Promise<void>;
}

/** Forwards each operator command to the node that must run it, and serves the commands of other nodes. */
export class MasterCommands implements MasterOperations {
  readonly #context: MastersContext;
  readonly #appointments: Appointments;
  readonly #candidacy: Candidacy;
  readonly #cancels: Cancel[];
  #isStopped = false;

  constructor(context: MastersContext, appointments: Appointments, candidacy: Candidacy) {
    const { rpc } = context;
    this.#context = context;
    this.#appointments = appointments;
    this.#candidacy = candidacy;
    this.#cancels = [
      rpc.handle(STATUS, () => this.#localStatus()),
      rpc.handle(GET_STORE, ({ epoch }) =>
        epoch === appointments.current()?.epoch ? { store: appointments.localStore() } : {},
      ),
      rpc.handle(PAUSE, () => candidacy.pause(PAUSE_MS).then(() => ({}))),
      rpc.handle(PROMOTE, () => this.#promoteSelf()),
      rpc.handle(MOVE_STORE, ({ store }) => this.#moveStoreHere(store)),
      rpc.handle(FORGET, ({ nodes }) => this.#forgetHere(nodes).then(() => ({}))),
      rpc.handle(RENUMBER, ({ node }) => this.#renumberHere(node)),
    ];
  }

  async status(): Promise<StoreStatus> {
    return this.#context.rpc.call(this.#coordinator(), STATUS, {});
  }

  async promote(node: string): Promise<StoreStatus> {
    const { member, rpc } = this.#context;
    const tried = `promote ${nodeName(member, node)}`;
    await this.#awaitReady(tried);
    if (!member.isAlive(node)) {
      throw new NetError("unavailable", {
        tried,
        reason: "the node is not reachable",
        remedy: "choose a node that `dcos-net node ls` lists as alive",
      });
    }
    const status = await rpc.call(node, PROMOTE, {});
    await this.#waitFor(
      tried,
      "the promotion has not reached this node",
      () => nodeFact(member, node)?.body.role === "master" && this.#candidacy.leaderId() !== undefined,
    );
    return status;
  }

  async demote(node: string): Promise<StoreStatus> {
    const { member, definition } = this.#context;
    const tried = `demote ${nodeName(member, node)}`;
    await this.#awaitReady(tried);
    const { store, masters, leader } = await this.status();
    const isOnlyMaster = masters.every((id) => id === node) || (store === "file" && leader === node);
    if (isOnlyMaster && nodeFact(member, node)?.body.role === "master") {
      throw new NetError("conflict", {
        tried,
        reason: "no other master can take over",
        remedy: "promote another node first: `dcos-net node promote NODE`",
      });
    }
    definition.requireWritable(tried);
    const change = this.#openChange(tried);
    await change.storeRecords(() => definition.put(roleKind, node, { role: "agent" } as const));
    await change.confirm();
    await this.#waitFor(tried, "the node has not stepped down", () => !this.#masterIds().includes(node));
    if (leader === node) await this.#awaitLeader(tried);
    return this.status();
  }

  async moveStore(store: string): Promise<StoreStatus> {
    const tried = "move the allocation store";
    validateStore(store, tried);
    await this.#awaitReady(tried);
    return this.#context.rpc.call(this.#coordinator(), MOVE_STORE, { store });
  }

  /** Releases the allocations of departed nodes and removes the nodes from gossip. Rejects with `busy` for a live node. */
  async forget(nodes: readonly string[]): Promise<void> {
    const { member, rpc } = this.#context;
    await this.#awaitReady("forget nodes");
    await rpc.call(this.#coordinator(), FORGET, { nodes: [...nodes] });
    for (const id of nodes) member.forget(id);
  }

  async renumber(node: string): Promise<{ readonly subnets: readonly string[] }> {
    return this.#context.rpc.call(this.#coordinator(), RENUMBER, { node });
  }

  stop(): void {
    this.#isStopped = true;
    for (const cancel of this.#cancels) cancel();
  }

  async #promoteSelf(): Promise<StoreStatus> {
    const { member, definition } = this.#context;
    const tried = `promote ${nodeName(member, member.id)}`;
    await this.#awaitReady(tried);
    const isOnlyMaster = this.#masterIds().every((id) => id === member.id);
    if (isOnlyMaster && this.#candidacy.leader() !== undefined) return this.#localStatus();
    definition.requireWritable(tried);
    const store = await this.#discoverStore();
    if (store === "file") return this.#takeOver(store, tried);
    await prepareEngine(this.#context, store, store);
    if (this.#appointments.localStore() !== store) return this.#takeOver(store, tried);
    const change = this.#openChange(tried);
    await change.storeRecords(() => this.#appointments.storeRole("master"));
    await change.confirm();
    await this.#candidacy.reconcile();
    await this.#awaitLeader(tried);
    return this.#localStatus();
  }

  /** Finds the cluster's allocation store. Until the first appointment, only the masters' settings name the store. */
  async #discoverStore(): Promise<string> {
    if (this.#appointments.current() !== undefined) return this.#appointments.resolveStore();
    const { rpc, config } = this.#context;
    const master = this.#coordinator();
    const response = await this.#unlessDead(master, () => rpc.call(master, GET_STORE, {}));
    if (response === undefined) return this.#discoverStore();
    return response.store ?? config.overlay_store;
  }

  async #moveStoreHere(store: string): Promise<StoreStatus> {
    const tried = "move the allocation store";
    await this.#awaitReady(tried);
    if (store === this.#appointments.localStore() && this.#candidacy.leader() !== undefined) return this.#localStatus();
    this.#context.definition.requireWritable(tried);
    recordAssignments(this.#context);
    if (store !== "file") await prepareEngine(this.#context, store, this.#appointments.store());
    return this.#takeOver(store, tried);
  }

  /**
   * Pauses the current masters and appoints this node. Storing the appointment commits the change. If the appointment
   * is never stored, the paused masters resume. Once it is stored, all masters follow it.
   */
  async #takeOver(store: string, tried: string): Promise<StoreStatus> {
    const { member, definition, rpc } = this.#context;
    await Promise.all(this.#masterIds().map((id) => this.#unlessDead(id, () => rpc.call(id, PAUSE, {}))));
    await definition.replicate();
    recordAssignments(this.#context);
    if (activeNetwork(definition) === undefined && this.#context.initialNetwork === undefined) {
      const remedy = "run the command on a node that has a subnet";
      throw new NetError("unavailable", {
        tried,
        reason: "the node has not received the cluster's allocations",
        remedy,
      });
    }
    const change = this.#openChange(tried);
    await this.#appointments.appointSelf(store, change);
    await change.confirm();
    await this.#awaitLeader(tried);
    const winner = this.#appointments.current();
    if (winner?.store !== redactPasswords(store) || this.#appointments.role() !== "master") {
      const reason = `a simultaneous command on ${nodeName(member, winner?.master ?? "")} took precedence`;
      throw new NetError("conflict", { tried, reason, remedy: "check the result with `dcos-net store show`" });
    }
    return this.#localStatus();
  }

  /**
   * The allocations are first marked as released in the cluster definition, so that any leader can complete the
   * operation if this node fails or is not the leader.
   */
  async #forgetHere(nodes: readonly string[]): Promise<void> {
    const { member, definition } = this.#context;
    await this.#awaitReady("forget nodes");
    // The caller may be cut off from a node that this master still reaches.
    const alive = nodes.filter((id) => member.isAlive(id));
    if (alive.length > 0) throw aliveError(alive);
    definition.requireWritable("forget nodes");
    recordAssignments(this.#context);
    for (const id of nodes) {
      // A DC/OS host may still run the DC/OS daemon. The leader releases its allocation when Mesos does.
      if (this.#context.dcos?.follower !== undefined && isDcosNodeId(id)) definition.delete(contactKind, id);
      else storeRelease(definition, id);
    }
    await this.#candidacy.leader()?.forget(nodes.filter((id) => isReleased(definition, id)));
    await definition.replicate();
    for (const id of nodes) member.forget(id);
  }

  async #renumberHere(node: string): Promise<{ subnets: string[] }> {
    const { member, definition, log } = this.#context;
    const tried = `renumber ${nodeName(member, node)}`;
    const leader = this.#candidacy.leader();
    if (leader === undefined) {
      throw new NetError("unavailable", {
        tried,
        reason: "the cluster has no leader",
        remedy: "start a master, or run `dcos-net node promote`",
      });
    }
    if (isDcosNodeId(node)) {
      const remedy = "renumber the other node in the conflict";
      throw new NetError("conflict", { tried, reason: "DC/OS allocates the addresses of this node", remedy });
    }
    if (!member.isAlive(node)) {
      throw new NetError("unavailable", {
        tried,
        reason: "the node is not reachable",
        remedy: `start the node, or run \`dcos-net node forget ${node}\``,
      });
    }
    const hasConflict = findConflicts(heldAllocations(definition)).some(({ nodes }) => nodes.includes(node));
    if (!hasConflict && leader.registry.records.has(node)) {
      throw new NetError("conflict", {
        tried,
        reason: "there is no conflict to resolve, because no other node holds the same addresses",
        remedy: "nothing was changed",
      });
    }
    definition.requireWritable(tried);
    await leader.renumber(node);
    const record = leader.registry.records.get(node);
    if (record === undefined) {
      throw new NetError("exhausted", {
        tried,
        reason: "the leader could not allocate other addresses",
        remedy: "release unused subnets with `dcos-net node forget NODE`",
      });
    }
    await this.#candidacy.reconcile();
    await definition.replicate();
    const subnets = [...record.subnets.values()].flatMap(({ v4, v6 }) => [v4 ?? [], v6 ?? []].flat()).map(formatPrefix);
    log.warn("node renumbered", { node, subnets });
    return { subnets };
  }

  /** These commands recover from the loss of the majority, the leader or the engine, so they need none of them. */
  #openChange(tried: string): OperatorChange {
    return this.#context.definition.changes.open({ tried, force: true, bypassesEngine: true });
  }

  #localStatus(): StoreStatus & { masters: string[] } {
    const appointment = this.#appointments.current();
    const masters = this.#masterIds().filter((id) => appointment?.store !== "file" || id === appointment.master);
    const problem = this.#candidacy.problem();
    return {
      store: this.#appointments.store(),
      masters,
      leader: this.#candidacy.leaderId(),
      ...(problem && { problem }),
    };
  }

  #masterIds(): string[] {
    return liveMasters(this.#context.member).map(({ key }) => key);
  }

  /** Returns the leader, or else another live master, or else this node. */
  #coordinator(): string {
    return this.#candidacy.leaderId() ?? this.#masterIds()[0] ?? this.#context.member.id;
  }

  /** Retries a call to a master that may have just failed. Returns undefined once gossip reports the failure. */
  async #unlessDead<T>(id: string, call: () => Promise<T>): Promise<T | undefined> {
    const { member, clock } = this.#context;
    const deadline = clock.monotonic() + WAIT_MS;
    while (member.isAlive(id)) {
      try {
        return await call();
      } catch (error) {
        if (this.#isStopped || clock.monotonic() >= deadline) throw error;
        await sleep(clock, POLL_MS);
      }
    }
    return undefined;
  }

  async #awaitReady(tried: string): Promise<void> {
    if (this.#appointments.isRemoved()) throw new NetError("permission", { tried, ...REMOVAL_NOTICE });
    await this.#waitFor(tried, "the agent is still discovering other nodes", () => this.#candidacy.isReady);
  }

  #awaitLeader(tried: string): Promise<void> {
    return this.#waitFor(
      tried,
      "the change is stored, but no master has become the leader",
      () => this.#candidacy.leaderId() !== undefined,
    );
  }

  async #waitFor(tried: string, pending: string, isDone: () => boolean): Promise<void> {
    await pollUntil(this.#context.clock, WAIT_MS, () => this.#isStopped || isDone(), POLL_MS);
    if (isDone()) return;
    const problem = this.#candidacy.problem();
    const reason = problem === undefined ? pending : `${pending}: ${problem}`;
    throw new NetError("timeout", {
      tried,
      reason,
      remedy: "check `dcos-net status`, and then repeat the command",
    });
  }
}
