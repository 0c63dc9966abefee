import type { OverlayRequest } from "../../facts/fact.ts";
import type { Cancel } from "../../lib/clock.ts";
import { hasNoChanges } from "../../lib/collections/delta.ts";
import { memoLast } from "../../lib/collections/memo.ts";
import { messageOf } from "../../lib/error.ts";
import { ProblemRegistry } from "../../lib/scheduling/problems.ts";
import { subscribeToDesiredNetwork } from "../allocation/desired-network.ts";
import { assignmentFromBody } from "../allocation/fact-body.ts";
import type { OverlayLeader } from "../allocation/leader.ts";
import { archiveFileStore, engineOf } from "../allocation/open-store.ts";
import type { MasterControl, MastersReport } from "../allocation/operations.ts";
import type { NodeRecord } from "../allocation/registry.ts";
import { readNetwork } from "../allocation/stored.ts";
import { defaultAllocationRequest } from "../allocation/types.ts";
import { activeNetworkKind, allocationKind } from "../definition/kinds/allocation.ts";
import { identityKind } from "../definition/kinds/identity.ts";
import { type Appointment, appointmentKind, type Role, roleKind } from "../definition/kinds/leadership.ts";
import { allocationRequestFor } from "../prepare.ts";
import type { MasterReport } from "../source.ts";
import { claimedEpoch, hasCompleteAssignments } from "../view/facts-cluster.ts";
import { findLane } from "./allocation-order.ts";
import { Appointments, findEngine, storeUrlPath } from "./appointments.ts";
import { AssignmentPublisher } from "./assignment-publisher.ts";
import type { ChangeLog } from "./change-log.ts";
import { ChangeOrder } from "./change-order.ts";
import { openCheckedStore } from "./checked-store.ts";
import { MasterCommands } from "./commands.ts";
import { liveMasters, type MastersContext, nodeName } from "./context.ts";
import { Leadership } from "./leadership.ts";
import { isRecorder, recordAssignments } from "./recorder.ts";
import { activeNetwork, findConflicts, heldAllocations, toNodeRecord } from "./records.ts";
import { buildReport } from "./report.ts";
import { showStoredAssignments } from "./stored-assignments.ts";

/** Changes are batched for longer in a large cluster, because a pass visits every node. */
const MIN_BATCH_MS = 10;
const BATCH_MS_PER_NODE = 0.25;
const RETRY_MS = 2000;
/** An election that takes longer than this is reported as a problem. A failover is several times faster. */
const MAX_ELECTION_MS = 20_000;

/**
 * Runs on every node. Keeps the stored allocations available, and starts or stops this node's candidacy whenever its
 * role or the store changes.
 */
export class Masters implements MasterControl {
  readonly commands: MasterCommands;
  readonly #context: MastersContext;
  readonly #appointments: Appointments;
  readonly #publisher: AssignmentPublisher;
  readonly #onChange: () => void;
  readonly #cancels: Cancel[];
  readonly #allocatedNodes = memoLast(
    (_stored: unknown) => new Map(heldAllocations(this.#context.definition).map((record) => [record.id, record])),
  );
  readonly #conflicts = memoLast((records: ReadonlyMap<string, NodeRecord>) => findConflicts([...records.values()]));
  readonly #changeOrder: ChangeOrder;
  #leadership: Leadership | undefined;
  #changeLog: ChangeLog | undefined;
  /** The appointment under which `#leadership` was started. */
  #appointment: Appointment | undefined;
  #state: "created" | "starting" | "running" | "stopped" = "created";
  #lastPass: Promise<void> = Promise.resolve();
  #cancelPass: Cancel | undefined;
  readonly #passProblem = new ProblemRegistry();
  #cancelPause: Cancel | undefined;
  /** Monotonic time since which this master has been waiting for election while no live node is the leader. */
  #leaderlessSince: number | undefined;

  /** `onChange` is called whenever the view, this node's role or its leadership may have changed. */
  constructor(context: MastersContext, onChange: () => void = () => {}) {
    const { member, definition } = context;
    this.#context = context;
    this.#onChange = onChange;
    this.#appointments = new Appointments(context);
    this.#publisher = new AssignmentPublisher(context);
    this.commands = new MasterCommands(context, this.#appointments, this);
    this.#changeOrder = new ChangeOrder(context, this);
    const schedule = (): void => this.schedule();
    this.#cancels = [
      ...[allocationKind, activeNetworkKind, appointmentKind, roleKind].map((kind) =>
        definition.subscribe(kind, schedule),
      ),
      definition.subscribe(identityKind, (nodes) => {
        if (nodes.includes(member.id)) schedule();
      }),
      subscribeToDesiredNetwork(definition, schedule),
      definition.onSyncState(schedule),
      member.view.subscribe(({ nodes, assignments }) => {
        if (!hasNoChanges(nodes) || !hasNoChanges(assignments)) schedule();
      }),
    ];
    this.#publishState();
  }

  get role(): Role {
    return this.#appointments.role();
  }

  /** True once both gossip and the cluster definition have completed their initial sync. */
  get isReady(): boolean {
    return this.#state === "running";
  }

  /** Call after the initial gossip sync. */
  start(): void {
    this.#state = "starting";
    this.schedule();
  }

  leader(): OverlayLeader | undefined {
    const isCurrent = Bun.deepEquals(this.#appointment, this.#appointments.current());
    return isCurrent && this.#leadership?.competingLeader() === undefined ? this.#leadership?.leader() : undefined;
  }

  leaderId(): string | undefined {
    return this.leader() === undefined ? this.#appointments.otherLeader() : this.#context.member.id;
  }

  changeLog(): ChangeLog | undefined {
    return this.leader() && this.#changeLog;
  }

  problem(): string | undefined {
    const competingLeader = this.#leadership?.competingLeader();
    if (competingLeader === undefined)
      return this.#leadership?.problem() ?? this.#passProblem.get() ?? this.#electionProblem();
    return `${nodeName(this.#context.member, competingLeader)} has also acted as the leader; if this persists, select one master with \`dcos-net node promote NODE\``;
  }

  /** Returns undefined unless this node is a master. */
  master(): MasterReport | undefined {
    const { definition, initialNetwork } = this.#context;
    if (this.role !== "master") return undefined;
    const leader = this.leader();
    const active = activeNetwork(definition);
    const network = leader?.registry.network ?? (active ? readNetwork(active.network) : initialNetwork);
    const tunnel = this.#leadership?.tunnel;
    const leading = leader && tunnel && { epoch: leader.epoch, registry: leader.registry, tunnel };
    return network && { network, leading, problem: this.problem(), lane: () => findLane(this.#context) };
  }

  report(): MastersReport {
    const conflicts = this.#conflicts(this.allocatedNodes());
    const engine = findEngine(this.#context);
    return { ...buildReport(this.#context.member, conflicts), ...(engine && { engine }) };
  }

  allocatedNodes(): ReadonlyMap<string, NodeRecord> {
    return this.#allocatedNodes(this.#context.definition.list(allocationKind));
  }

  /** Requests a pass. Call when a member's status changes, which the view does not always reflect. */
  schedule(delayMs = MIN_BATCH_MS + BATCH_MS_PER_NODE * this.#context.member.view.snapshot().nodes.size): void {
    if (this.#state === "stopped") return;
    this.#cancelPass ??= this.#context.clock.schedule(delayMs, () => {
      this.#cancelPass = undefined;
      // Publish the state before the pass, because a pass can wait for a slow store.
      this.#publishState();
      this.reconcile().catch(() => this.schedule(RETRY_MS));
    });
  }

  /** Runs a pass after any pass that is in progress. */
  reconcile(): Promise<void> {
    const pass = this.#lastPass.then(() => this.#runPass());
    this.#lastPass = pass
      .then(() => undefined, messageOf)
      .then((problem) => {
        if (this.#passProblem.note(problem)) this.#context.log.error("allocations not synchronized", { problem });
        if (this.#state !== "stopped") this.#onChange();
      });
    return pass;
  }

  /** Stops allocating until the appointment changes. The time limit ends the pause if a handover is interrupted. */
  async pause(limitMs: number): Promise<void> {
    this.#cancelPause?.();
    this.#cancelPause = this.#context.clock.schedule(limitMs, () => {
      this.#cancelPause = undefined;
      this.schedule();
    });
    await this.reconcile();
    recordAssignments(this.#context);
  }

  async stop(): Promise<void> {
    this.#state = "stopped";
    for (const cancel of [...this.#cancels, this.#cancelPass, this.#cancelPause]) cancel?.();
    this.commands.stop();
    this.#changeOrder.stop();
    await this.#stopLeadership();
    await this.#lastPass;
  }

  async #runPass(): Promise<void> {
    const { member, definition } = this.#context;
    if (this.#state === "starting" && definition.syncState !== "pending") {
      this.#state = "running";
      await this.#appointments.applyOfflineChanges();
    }
    if (!this.isReady) return;
    await this.#appointments.succeedReinstalledMaster();
    await this.#updateCandidacy();
    await this.#leadership?.reconcile();
    if (this.#cancelPause !== undefined) await this.#stopLeadership();
    if (!this.isReady) return;
    this.#trackElection();
    const view = member.view.snapshot();
    if (this.#leadership?.leader() === undefined && hasCompleteAssignments(view)) {
      if (isRecorder(this.#context)) recordAssignments(this.#context);
      this.#publisher.yieldTo(claimedEpoch(view));
    }
    this.#publishState();
  }

  #trackElection(): void {
    const leadership = this.#leadership;
    const isWaiting = leadership !== undefined && (leadership.leader() ?? leadership.problem()) === undefined;
    const isLeaderless = isWaiting && this.#appointments.otherLeader() === undefined;
    this.#leaderlessSince = isLeaderless ? (this.#leaderlessSince ?? this.#context.clock.monotonic()) : undefined;
  }

  #electionProblem(): string | undefined {
    const since = this.#leaderlessSince;
    if (since === undefined || this.#context.clock.monotonic() - since < MAX_ELECTION_MS) return undefined;
    return `an unreachable or removed host holds the leadership in ${engineOf(this.#appointments.store()) ?? "the store"}, so new nodes and overlays get no subnets; reconnect that host or stop its agent`;
  }

  async #updateCandidacy(): Promise<void> {
    if (await this.#mustSupersedeCompetingLeader()) await this.#stopLeadership();
    const appointment = this.#appointments.current();
    const hasChanged = !Bun.deepEquals(appointment, this.#appointment);
    if (hasChanged || (this.role !== "master" && this.#leadership !== undefined)) {
      this.#cancelPause?.();
      this.#cancelPause = undefined;
      await this.#stopLeadership();
      this.#discardUnusedFiles(appointment);
      this.#appointment = appointment;
      this.#context.log.info("role and store applied", { role: this.role, store: this.#appointments.store() });
    }
    if (!this.isReady) return;
    this.#appointments.storeRole(this.role);
    if (this.role !== "master" || this.#cancelPause !== undefined) return;
    this.#leadership ??= new Leadership({
      ...this.#context,
      store: openCheckedStore(this.#context, this.#appointments, (log) => {
        this.#changeLog = log;
      }),
      engine: engineOf(this.#appointments.store()),
      publisher: this.#publisher,
      onChange: () => this.schedule(),
    });
  }

  /**
   * Returns true if this appointed leader needs a new term, because a deposed leader reached an equal or higher epoch.
   * With a file store, this node waits while the competing leader still acts as a master, because either node may have
   * missed a later appointment.
   */
  async #mustSupersedeCompetingLeader(): Promise<boolean> {
    const { member, definition } = this.#context;
    const competingLeader = this.#leadership?.competingLeader();
    const appointment = this.#appointments.current();
    if (competingLeader === undefined || appointment === undefined) return false;
    const isContested = liveMasters(member).some(({ key }) => key === competingLeader);
    if (isContested && appointment.store === "file") return false;
    await definition.replicate();
    return true;
  }

  #discardUnusedFiles(appointment: Appointment | undefined): void {
    const { files, config } = this.#context;
    if (appointment === undefined) return;
    if (this.role !== "master" || appointment.store !== "file") archiveFileStore(files, config.state_dir);
    if (this.role !== "master" || appointment.store === "file") files.remove(storeUrlPath(config.state_dir));
  }

  async #stopLeadership(): Promise<void> {
    await this.#leadership?.stop();
    this.#leadership = undefined;
  }

  #publishState(): void {
    const { member, definition, ownFacts } = this.#context;
    showStoredAssignments(member.view, definition);
    const allocated = definition.get(allocationKind, member.id) !== undefined;
    const isStandby = this.role === "master" && this.#appointments.store() !== "file" && this.leader() === undefined;
    ownFacts.publishRole({ role: this.role, allocationRequest: this.#allocationRequest(), allocated }, isStandby);
  }

  /** A host that has had subnets continues to request them after its `role` setting is changed to `master`. */
  #allocationRequest(): OverlayRequest {
    const { member, definition, config } = this.#context;
    const stored = definition.get(allocationKind, member.id);
    const published = member.view.snapshot().assignments.get(member.id)?.body;
    const subnets = (stored ? toNodeRecord(stored) : published && assignmentFromBody(published))?.subnets;
    const keepsSubnets = config.overlay_subnets === "by-role" && (subnets?.size ?? 0) > 0;
    return keepsSubnets ? defaultAllocationRequest("agent") : allocationRequestFor(config);
  }
}
