import type { FeatureContext } from "../../../agent/feature.ts";
import { KERNEL_BTF, MAX_BTF_BYTES } from "../../../kernel/bpf/btf.ts";
import { type DropLayout, parseDropLayout } from "../../../kernel/trace/drop-trace.ts";
import type { Cancel } from "../../../lib/clock.ts";
import { messageOf, NetError } from "../../../lib/error.ts";
import { runSliced } from "../../../lib/scheduling/time-slice.ts";
import type { CapturedFlow, NodeCapture } from "../model.ts";
import { type CaptureOptions, LocalCapture } from "./capture.ts";
import { listAttachedContainers, type NamedNamespace } from "./containers.ts";
import type { Scene } from "./scene.ts";
import { TRACE_TABLES } from "./tables.ts";

/** A capture that has reached its time limit keeps its result for this long. */
export const RESULT_LIFETIME_MS = 30_000;
const MAX_SESSIONS = 16;

export interface SessionRequest extends Pick<CaptureOptions, "flow" | "servers"> {
  readonly durationMs: number;
}

export interface SessionHost extends Pick<FeatureContext, "kernel" | "files" | "clock"> {
  readonly avoidsNftables?: boolean;
  readonly listWorkloadAddresses?: Scene["listWorkloadAddresses"] | undefined;
  /** Returns the addresses of the workloads that publish the flow's destination as a host port. */
  readonly listPortTargets?: ((flow: CapturedFlow) => readonly string[]) | undefined;
}

interface Session {
  readonly caller: string;
  readonly table: string;
  /** The running capture, or its result after the time limit. */
  state: LocalCapture | NodeCapture;
  cancel: Cancel;
}

/** The captures that run on this node, for any caller. */
export class CaptureSessions {
  readonly #sessions = new Map<string, Session>();
  readonly #usedTables = new Set<string>();
  #dropLayout: Promise<DropLayout | string> | undefined;
  #isStopped = false;

  constructor(private readonly host: SessionHost) {}

  /** Returns the session's ID. Rejects with `busy` if too many captures are running. */
  async start(request: SessionRequest, caller: string, named: readonly NamedNamespace[] = []): Promise<string> {
    const { kernel, clock, listWorkloadAddresses = () => [] } = this.host;
    if (this.host.avoidsNftables)
      throw new NetError("conflict", { tried: "start a capture", reason: "the DC/OS mode does not use nftables" });
    const table = TRACE_TABLES.find((each) => !this.#usedTables.has(each));
    if (table === undefined || this.#sessions.size >= MAX_SESSIONS) throw tooManyCapturesError();
    this.#usedTables.add(table);
    try {
      this.#dropLayout ??= this.#readDropLayout();
      const dropLayout = await this.#dropLayout;
      const containers = await runSliced(listAttachedContainers(kernel, named), clock);
      if (this.#isStopped)
        throw new NetError("unavailable", { tried: "start a capture", reason: "the agent is stopping" });
      const id = crypto.randomUUID();
      // Only this node knows the container behind a host port, whose routes and rules can stop the flow too.
      const servers = [...request.servers, ...(this.host.listPortTargets?.(request.flow) ?? [])];
      const state = new LocalCapture({
        ...request,
        servers,
        kernel,
        table,
        containers,
        dropLayout,
        listWorkloadAddresses,
      });
      const cancel = clock.schedule(request.durationMs, () => this.#expire(id));
      this.#sessions.set(id, { caller, table, state, cancel });
      return id;
    } catch (error) {
      this.#usedTables.delete(table);
      throw error;
    }
  }

  /** `sourcePort` is the attempt that the client's node has selected. */
  finish(id: string, caller: string, sourcePort?: number): NodeCapture {
    const session = this.#sessions.get(id);
    if (session?.caller !== caller) throw unknownCaptureError();
    this.#sessions.delete(id);
    session.cancel();
    return this.#collect(session, sourcePort);
  }

  stop(): void {
    this.#isStopped = true;
    for (const { state, cancel } of this.#sessions.values()) {
      cancel();
      if (state instanceof LocalCapture) state.close();
    }
    this.#sessions.clear();
  }

  #collect({ state, table }: Session, sourcePort?: number): NodeCapture {
    if (!(state instanceof LocalCapture)) return state;
    this.#usedTables.delete(table);
    return state.finish(sourcePort);
  }

  #expire(id: string): void {
    const session = this.#sessions.get(id);
    if (session === undefined) return;
    const { limits, ...result } = this.#collect(session);
    session.state = { ...result, limits: [...limits, "the capture reached its time limit before the probe ended"] };
    session.cancel = this.host.clock.schedule(RESULT_LIFETIME_MS, () => this.#sessions.delete(id));
  }

  async #readDropLayout(): Promise<DropLayout | string> {
    try {
      return await runSliced(parseDropLayout(this.host.files.read(KERNEL_BTF, MAX_BTF_BYTES)), this.host.clock);
    } catch (error) {
      return error instanceof NetError ? (error.reason ?? error.message) : messageOf(error);
    }
  }
}

export function tooManyCapturesError(): NetError {
  const reason = "too many captures are running";
  return new NetError("busy", { tried: "start a capture", reason, remedy: "try again in a few seconds" });
}

export function unknownCaptureError(): NetError {
  const reason = "the capture is unknown, has expired or was already collected";
  return new NetError("not-found", { tried: "collect a capture", reason });
}
