import { validateBody } from "../../../agent/http/body.ts";
import { NoResponseError, type Rpc } from "../../../cluster/rpc/rpc.ts";
import type { Cancel, Clock } from "../../../lib/clock.ts";
import { messageOf, NetError } from "../../../lib/error.ts";
import type { DnsServer } from "../case.ts";
import { explain } from "../explain.ts";
import type { CaptureGap, CaptureResult, NodeEvidence } from "../model.ts";
import { selectFlow } from "../route.ts";
import type { NamedNamespace } from "./containers.ts";
import { CALL_TIMEOUT_MS, captureRequest, FINISH_CAPTURE, resultRequest, START_CAPTURE } from "./protocol.ts";
import { type CaptureSessions, RESULT_LIFETIME_MS, tooManyCapturesError, unknownCaptureError } from "./sessions.ts";

const MAX_PENDING = 16;
const EXAMPLE = '{"flow": {"protocol": "tcp", "destination": "ADDRESS", "destinationPort": 80}}';

export interface CaptureNode {
  readonly id: string;
  readonly name: string;
}

export interface CoordinatorOptions {
  readonly self: CaptureNode;
  readonly rpc: Pick<Rpc, "call">;
  readonly clock: Clock;
  readonly sessions: CaptureSessions;
  readonly dnsServers?: readonly DnsServer[];
  /** Finds a node by ID or name. */
  readonly findNode: (node: string) => CaptureNode | undefined;
}

/** A node's session ID, or the reason that it has none. */
type Participant = CaptureNode & ({ readonly session: string } | { readonly gap: CaptureGap });

/** Runs one capture on this node and its peers, and merges the results. */
export class CaptureCoordinator {
  readonly #pending = new Map<string, { readonly collect: () => Promise<CaptureResult>; readonly cancel: Cancel }>();

  constructor(private readonly options: CoordinatorOptions) {}

  /** Starts the capture on all nodes. Rejects only for an invalid request or too many pending captures. */
  async start(body: unknown, named: readonly NamedNamespace[] = []): Promise<{ readonly id: string }> {
    const { self, rpc, clock, sessions } = this.options;
    const { peers, clientNode, ...request } = validateBody(captureRequest, body, "read the capture request", EXAMPLE);
    const client = clientNode === undefined ? self : this.#resolve(clientNode);
    const nodes = new Map([client, self, ...peers.map((peer) => this.#resolve(peer))].map((node) => [node.id, node]));
    if (this.#pending.size >= MAX_PENDING) throw tooManyCapturesError();
    // A slow peer delays the probe, so the other peers capture for longer and this node starts last.
    const remote = { ...request, durationMs: request.durationMs + CALL_TIMEOUT_MS };
    const others = await Promise.all(
      [...nodes.values()]
        .filter(({ id }) => id !== self.id)
        .map((node) => this.#join(node, async () => (await rpc.call(node.id, START_CAPTURE, remote)).id)),
    );
    const local = await this.#join(self, () => sessions.start(request, self.id, named));
    const participants = [...nodes.keys()].map((id) => others.find((each) => each.id === id) ?? local);
    const collect = async (): Promise<CaptureResult> => {
      const { flow } = request;
      // The client's node selects one attempt, and the other nodes then report the same one.
      const first = flow.sourcePort === undefined ? await this.#collect(participants[0] ?? local) : undefined;
      const results = await Promise.all(
        participants.map((each, index) => (index === 0 && first) || this.#collect(each, first?.sourcePort)),
      );
      const evidence = selectFlow({ flow, nodes: results });
      return { evidence, explanation: explain(evidence, request.servers, this.options.dnsServers) };
    };
    const id = crypto.randomUUID();
    const cancel = clock.schedule(request.durationMs + RESULT_LIFETIME_MS, () => this.#pending.delete(id));
    this.#pending.set(id, { collect, cancel });
    return { id };
  }

  async finish(body: unknown): Promise<CaptureResult> {
    const { id } = validateBody(resultRequest, body, "read the capture request", '{"id": "ID"}');
    const pending = this.#pending.get(id);
    if (pending === undefined) throw unknownCaptureError();
    this.#pending.delete(id);
    pending.cancel();
    return pending.collect();
  }

  /** Peers end their captures at the time limit. */
  stop(): void {
    for (const { cancel } of this.#pending.values()) cancel();
    this.#pending.clear();
  }

  #resolve(node: string): CaptureNode {
    const found = this.options.findNode(node);
    if (found !== undefined) return found;
    throw new NetError("not-found", { tried: "start a capture", reason: `node ${JSON.stringify(node)} is unknown` });
  }

  async #join(node: CaptureNode, start: () => Promise<string>): Promise<Participant> {
    try {
      return { id: node.id, name: node.name, session: await start() };
    } catch (error) {
      return { id: node.id, name: node.name, gap: this.#describeGap(error) };
    }
  }

  async #collect(participant: Participant, sourcePort?: number): Promise<NodeEvidence> {
    const empty = { node: participant.name, namespaces: [], limits: [] };
    if ("gap" in participant) return { ...empty, gap: participant.gap };
    try {
      // This node's result also passes the response schema, which removes control characters.
      return {
        ...empty,
        ...(await this.options.rpc.call(participant.id, FINISH_CAPTURE, { id: participant.session, sourcePort })),
      };
    } catch (error) {
      return { ...empty, gap: this.#describeGap(error) };
    }
  }

  #describeGap(error: unknown): CaptureGap {
    if (!(error instanceof NetError)) return { state: "failed", cause: messageOf(error) };
    const cause = error.reason ?? error.message;
    if (error instanceof NoResponseError || error.code === "unavailable" || error.code === "timeout")
      return { state: "unreachable", cause: `its agent does not respond (${cause})` };
    return { state: error.code === "busy" ? "busy" : "failed", cause };
  }
}
