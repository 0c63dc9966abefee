import * as v from "valibot";
import type { Cancel } from "../../lib/clock.ts";
import { asNetError, NetError } from "../../lib/error.ts";
import { pollUntil, sleep } from "../../lib/scheduling/poll.ts";
import { withTimeLimit } from "../../lib/scheduling/time-limit.ts";
import type { EngineName } from "../allocation/open-store.ts";
import type { ChangeEngine, EngineRequest } from "../definition/changes/operator-change.ts";
import { exchange } from "../definition/exchange.ts";
import type { DefinitionRecord } from "../definition/record.ts";
import { defineMethod } from "../rpc/rpc.ts";
import { findEngine } from "./appointments.ts";
import { type ChangeLog, decodeLogEntry, encodeLogEntry } from "./change-log.ts";
import { liveMasters, type MastersContext, nodeName } from "./context.ts";
import { STATUS } from "./methods.ts";

/** Longer than a failover, and short enough that both steps of a change end before its HTTP request does. */
const WAIT_MS = 12_000;
const FORCED_WAIT_MS = 3000;
const STATUS_MS = 2000;
const POLL_MS = 100;
/** An entry must fit into one ZooKeeper request. */
const MAX_ENTRY_BYTES = 900_000;

const verdict = v.object({ verdict: v.picklist(["accepted", "outdated", "not-leader"]) });
type Verdict = v.InferOutput<typeof verdict>["verdict"];

const VERIFY = defineMethod({ name: "changes.verify", request: v.object({}), response: verdict });

export const PROPOSE = defineMethod({
  name: "changes.append",
  request: v.object({ entry: v.pipe(v.string(), v.maxLength((MAX_ENTRY_BYTES / 3) * 4)) }),
  response: verdict,
});

export interface OrderingLeader {
  /** The ID of the leader, which may be this node. */
  leaderId(): string | undefined;
  /** Undefined unless this node leads with an engine. */
  changeLog(): ChangeLog | undefined;
}

type OrderContext = Pick<MastersContext, "config" | "member" | "definition" | "rpc" | "clock">;

/** Sends this node's changes to the leader, which alone writes to the engine, and serves them while this node leads. */
export class ChangeOrder {
  readonly #context: OrderContext;
  readonly #leader: OrderingLeader;
  readonly #cancels: readonly Cancel[];
  #isStopped = false;

  constructor(context: OrderContext, leader: OrderingLeader) {
    const { rpc, definition } = context;
    this.#context = context;
    this.#leader = leader;
    this.#cancels = [
      rpc.handle(VERIFY, () => this.#serve((log) => log.verify().then(() => true))),
      rpc.handle(PROPOSE, ({ entry }) => {
        const records = decodeLogEntry(Buffer.from(entry, "base64"), "the proposed change");
        return this.#serve((log) => log.append(records));
      }),
    ];
    definition.changes.attachEngine(() => this.#findEngine());
  }

  stop(): void {
    this.#isStopped = true;
    for (const cancel of this.#cancels) cancel();
  }

  async #serve(work: (log: ChangeLog) => Promise<boolean>): Promise<{ verdict: Verdict }> {
    const log = this.#leader.changeLog();
    if (log === undefined) return { verdict: "not-leader" };
    return { verdict: (await work(log)) ? "accepted" : "outdated" };
  }

  #findEngine(): ChangeEngine | undefined {
    const name = findEngine(this.#context);
    if (name === undefined) return undefined;
    return {
      name,
      sync: (request) => this.#sync(name, request),
      propose: (request, records) => this.#propose(name, request, records),
    };
  }

  async #sync(engine: EngineName, request: EngineRequest): Promise<void> {
    const { definition, rpc, member } = this.#context;
    const outcome = await this.#askLeader(request, async (peer) => {
      const { verdict } = await rpc.call(peer, VERIFY, {});
      if (verdict === "accepted" && peer !== member.id)
        await exchange(definition, rpc, { peer, recent: [], flush: false });
      return verdict;
    });
    if (outcome.verdict !== "accepted") throw await this.#explainNoLeader(engine, request, outcome.failure);
  }

  async #propose(engine: EngineName, request: EngineRequest, records: readonly DefinitionRecord[]): Promise<boolean> {
    const { definition, rpc } = this.#context;
    const { tried } = request;
    const entry = encodeLogEntry(records);
    if (entry.length > MAX_ENTRY_BYTES) {
      const reason = `the change is too large for ${engine}`;
      throw new NetError("exhausted", { tried, reason, remedy: "nothing was changed; make several smaller changes" });
    }
    const { verdict, failure } = await this.#askLeader(request, async (leader) => {
      const converted = definition.converter?.propose(leader, records);
      return (await (converted ?? rpc.call(leader, PROPOSE, { entry: entry.toBase64() }))).verdict;
    });
    if (verdict === "accepted") return true;
    if (failure === undefined && verdict === "outdated") return false;
    if (failure === undefined) throw await this.#explainNoLeader(engine, request);
    // The failed call may have stored the change, and a later change may have replaced it.
    throw new NetError("timeout", {
      tried,
      reason: `${engine} has not confirmed the change (${failure})`,
      remedy: "it may still take effect; check `dcos-net status`, and run the command again",
    });
  }

  /** Repeats a call until a leader gives its verdict. `failure` describes the last call that had no response. */
  async #askLeader(
    { force }: EngineRequest,
    call: (leader: string) => Promise<Verdict>,
  ): Promise<{ readonly verdict: Verdict; readonly failure: string | undefined }> {
    const { clock, member } = this.#context;
    const deadline = clock.monotonic() + (force ? FORCED_WAIT_MS : WAIT_MS);
    let failure: string | undefined;
    for (; !this.#isStopped && clock.monotonic() < deadline; await sleep(clock, POLL_MS)) {
      const leader = this.#leader.leaderId();
      if (leader === undefined) continue;
      try {
        const verdict = await this.#whileLeading(leader, deadline, call(leader));
        if (verdict === undefined) failure = `${nodeName(member, leader)} did not respond`;
        else if (verdict !== "not-leader") return { verdict, failure };
      } catch (error) {
        const { reason, message } = asNetError(error);
        failure = `${nodeName(member, leader)}: ${reason ?? message}`;
      }
    }
    return { verdict: "not-leader", failure };
  }

  /** Gives up on a call when another node takes over, because a call to a failed host would only time out. */
  async #whileLeading(leader: string, deadline: number, call: Promise<Verdict>): Promise<Verdict | undefined> {
    const { clock } = this.#context;
    let isSettled = false;
    const isOver = () => isSettled || this.#isStopped || this.#leader.leaderId() !== leader;
    const replaced = pollUntil(clock, deadline - clock.monotonic(), isOver, POLL_MS).then(() => undefined);
    return Promise.race([call, replaced]).finally(() => {
      isSettled = true;
    });
  }

  /** A waiting master knows why it does not lead. */
  async #explainNoLeader(engine: EngineName, { tried, force }: EngineRequest, failure?: string): Promise<NetError> {
    const { member, rpc, clock } = this.#context;
    const master = force ? undefined : liveMasters(member).find(({ body }) => body.standby);
    const status = master && rpc.call(master.key, STATUS, {}).catch(() => undefined);
    const problem = status && (await withTimeLimit(STATUS_MS, status, clock, async () => undefined))?.problem;
    const detail = problem === undefined ? failure : `${master?.body.name}: ${problem}`;
    return new NetError("unavailable", {
      tried,
      reason: `this node reaches no master that leads in ${engine}${detail === undefined ? "" : ` (${detail})`}`,
      remedy: `nothing was changed; check \`dcos-net status\` and try again${force === undefined ? "" : ", or pass --force"}`,
    });
  }
}
