import type { Cancel } from "../../lib/clock.ts";
import { messageOf, NetError } from "../../lib/error.ts";
import { parseLargeJson } from "../../lib/formats/large-json.ts";
import { isObject } from "../../lib/formats/object.ts";
import { truncateList } from "../../lib/log.ts";
import { startController } from "../../lib/scheduling/controller.ts";
import type { Services } from "../../lib/services.ts";
import { planFollow } from "../allocation/dcos-follow.ts";
import { isDcosNodeId } from "../allocation/dcos-id.ts";
import { type DcosAllocations, parseDcosState } from "../allocation/dcos-state.ts";
import { desiredNetwork, storeNetworkChange, toSpecs } from "../allocation/desired-network.ts";
import type { OverlayLeader } from "../allocation/leader.ts";
import type { OverlayNetwork } from "../allocation/network.ts";
import { findObstacles } from "../allocation/reconfigure.ts";
import type { ClusterDefinition } from "../definition/definition.ts";
import { DCOS_OVERLAYS_KEY, dcosOverlaysKind } from "../definition/kinds/dcos.ts";
import { storeAllocation, storeRelease } from "../masters/records.ts";
import type { MesosLeaderClient } from "./mesos-client.ts";

export const STATE_PATH = "/overlay-master/state";
const POLL_MS = 5000;
const FIRST_RETRY_MS = 1000;
/** A Mesos failover takes less time than this, and is therefore not reported. */
const REPORT_AFTER_MS = 30_000;
const MAX_PROBLEMS_SHOWN = 5;
const READ_OPERATION = "follow the DC/OS overlay allocations";
const IMPORT_OPERATION = "import the allocations of DC/OS hosts";

export interface FollowerOptions extends Pick<Services, "log" | "clock" | "retries"> {
  readonly mesos: Pick<MesosLeaderClient, "get">;
  readonly member: { isAlive(id: string): boolean; forget(id: string): void };
  readonly definition: ClusterDefinition;
}

/**
 * Makes the overlay leader follow the Mesos overlay module, which remains the allocator for all DC/OS hosts. If the
 * module's state is unavailable or invalid, the current allocations stay in effect.
 */
export class AllocationFollower {
  readonly #options: FollowerOptions;
  /** The state that was read during the current term. A state from an earlier term may be out of date. */
  #latest: { readonly leader: OverlayLeader; readonly hash: bigint; readonly state: DcosAllocations } | undefined;

  constructor(options: FollowerOptions) {
    this.#options = options;
  }

  /** Polls the module while `leader` returns a leader. `onChange` requests a call of the two `apply` methods. */
  watch(leader: () => OverlayLeader | undefined, onChange: () => void): { request(): void; stop: Cancel } {
    const { clock, retries } = this.#options;
    const abort = new AbortController();
    let failingSince: number | undefined;
    const clear = (): void => {
      this.#latest = undefined;
      for (const operation of [READ_OPERATION, IMPORT_OPERATION]) retries.note(operation, undefined);
    };
    const controller = startController(clock, {
      name: "dcos-overlay-state",
      run: async () => {
        const current = leader();
        if (current === undefined) clear();
        else if (await this.#read(current, abort.signal)) onChange();
        failingSince = undefined;
        retries.note(READ_OPERATION, undefined);
      },
      pace: POLL_MS,
      minGapMs: FIRST_RETRY_MS,
      random: () => 1 / 2,
      onFailure: (error) => {
        failingSince ??= clock.monotonic();
        if (!abort.signal.aborted && clock.monotonic() - failingSince >= REPORT_AFTER_MS)
          retries.note(READ_OPERATION, messageOf(error));
      },
    });
    const stop = (): void => {
      abort.abort();
      controller.cancel();
      clear();
    };
    return { request: () => controller.requestUrgently(), stop };
  }

  /** Stores the module's overlays in the cluster definition. Overlays that the module does not list stay unchanged. */
  async applyNetwork(leader: OverlayLeader): Promise<void> {
    const { definition, log } = this.#options;
    if (this.#latest?.leader !== leader) return;
    const { network } = this.#latest.state;
    const current = desiredNetwork(definition, leader.registry.network);
    const [before, after] = [toSpecs(current), toSpecs(withLocalOptions(network, current))];
    const overlays = new Map(
      [...after.overlays].filter(([name, spec]) => !Bun.deepEquals(before.overlays.get(name), spec)),
    );
    const vtep = Bun.deepEquals(before.vtep, after.vtep) ? undefined : after.vtep;
    definition.put(dcosOverlaysKind, DCOS_OVERLAYS_KEY, [...after.overlays.keys()]);
    storeNetworkChange(definition, { vtep, overlays });
    const desired = desiredNetwork(definition, leader.registry.network);
    if (!Bun.deepEquals(desired, current)) log.info("DC/OS overlays changed", { overlays: [...overlays.keys()] });
    if (Bun.deepEquals(desired, leader.registry.network)) return;
    // If DC/OS has replaced a range, the allocations from the previous range would block the change.
    const obstacles = findObstacles(leader.registry, desired, () => 0).filter(({ key }) => key !== "address");
    const blocking = [...new Set(obstacles.flatMap(({ nodes }) => nodes))];
    if (blocking.length === 0 || !blocking.every(isDcosNodeId)) return;
    for (const id of blocking) storeRelease(definition, id);
    await leader.replace(blocking, []);
  }

  /** Imports the module's allocations. Call after the leader has applied the overlays. */
  async applyAllocations(leader: OverlayLeader): Promise<void> {
    const { member, definition, log, retries } = this.#options;
    if (this.#latest?.leader !== leader) return;
    const { records, dropped, problems } = planFollow(leader.registry, this.#latest.state, (id) => member.isAlive(id));
    retries.note(
      IMPORT_OPERATION,
      truncateList(problems, MAX_PROBLEMS_SHOWN).join("; ") || undefined,
      "migrated hosts cannot reach the containers on these hosts",
    );
    if (records.length + dropped.length === 0) return;
    // Update the cluster definition first. Otherwise, the leader would restore the previous allocations from it.
    for (const id of dropped) storeRelease(definition, id);
    for (const record of records) storeAllocation(definition, record, leader.epoch);
    await leader.replace(dropped, records);
    for (const id of dropped) if (!member.isAlive(id)) member.forget(id);
    const summarize = (ids: readonly string[]) => truncateList(ids, MAX_PROBLEMS_SHOWN);
    log.info("DC/OS allocations changed", {
      imported: summarize(records.map(({ id }) => id)),
      dropped: summarize(dropped),
    });
  }

  /** Returns true if the state has changed. */
  async #read(leader: OverlayLeader, signal: AbortSignal): Promise<boolean> {
    const body = await this.#options.mesos.get(STATE_PATH, signal);
    const hash = Bun.hash.wyhash(body);
    if (this.#latest?.leader === leader && this.#latest.hash === hash) return false;
    const value = await parseLargeJson(body).catch((cause: unknown) => {
      throw new NetError("invalid", { tried: `read ${STATE_PATH}`, reason: messageOf(cause), cause });
    });
    // After a failover, the module lists no hosts until the first host registers again. It then lists all hosts.
    const state = parseDcosState(isObject(value) ? { agents: [], ...value } : value, STATE_PATH);
    if (state.records.length === 0 || signal.aborted) return false;
    this.#latest = { leader, hash, state };
    return true;
  }
}

/** Keeps `isolated`, which DC/OS does not know. */
function withLocalOptions(network: OverlayNetwork, current: OverlayNetwork): OverlayNetwork {
  const isIsolated = (name: string) => current.overlays.some((overlay) => overlay.name === name && overlay.isolated);
  const overlays = network.overlays.map((overlay) =>
    isIsolated(overlay.name) ? { ...overlay, isolated: true } : overlay,
  );
  return { ...network, overlays };
}
