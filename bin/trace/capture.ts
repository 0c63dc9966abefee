import { findNodeByAddress, type NodeEntry } from "../../api/nodes.ts";
import type { CapturedFlow, CaptureRequest, CaptureResult } from "../../diagnosis/evidence/model.ts";
import { ClientSocket } from "../../kernel/client-socket.ts";
import { formatIp, type Ip } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";
import { findSource, type TraceOrigin } from "./origin.ts";

/** Limits the duration of a trace with many failed probes. */
const MAX_CAPTURES = 4;
/** The limits of a {@link CaptureRequest}. */
const MAX_PEERS = 4;
const MAX_SERVERS = 8;

export type QueryAgent = (path: string, body?: object) => Promise<unknown>;

/** The result of a probe, and the evidence about its packets if a capture was possible. */
export interface Captured<T> {
  readonly outcome: T;
  readonly capture: CaptureResult | undefined;
}

export interface CaptureTarget {
  readonly ip: Ip;
  /** The addresses to which `ip` is translated, if known. Any other DNAT then counts as a fault. */
  readonly servers?: readonly string[] | undefined;
}

/** Sends probes while the agents on the path capture them. Captures run one at a time, because agents limit them. */
export class Capturer {
  readonly #query: QueryAgent | undefined;
  readonly #nodes: readonly NodeEntry[];
  readonly #missing: Set<string>;
  #queue: Promise<unknown> = Promise.resolve();
  #count = 0;

  /** `query` is undefined if no agent runs. */
  constructor(query: QueryAgent | undefined, nodes: readonly NodeEntry[], missing: Set<string>) {
    this.#query = query;
    this.#nodes = nodes;
    this.#missing = missing;
  }

  /** Captures the traffic of a new socket in the origin's namespace. */
  async fromSocket<T>(
    origin: TraceOrigin,
    protocol: "tcp" | "udp",
    target: CaptureTarget,
    send: (socket: ClientSocket) => Promise<T>,
  ): Promise<Captured<T>> {
    const socket = origin.kernel.enter(() => ClientSocket.open(protocol, target.ip.family));
    try {
      return await this.fromOrigin(origin, { protocol, sourcePort: socket.port }, target, () => send(socket));
    } finally {
      socket.close();
    }
  }

  fromOrigin<T>(origin: TraceOrigin, flow: CapturedFlow, target: CaptureTarget, send: () => Promise<T>) {
    const source = origin.isContainer ? findSource(origin, target.ip) : undefined;
    return this.run({ ...flow, source: source && formatIp(source) }, target, send);
  }

  /** `clientNode` is the ID of the node that sends the probe, if that is another node. */
  run<T>(flow: CapturedFlow, target: CaptureTarget, send: () => Promise<T>, clientNode?: string): Promise<Captured<T>> {
    const query = this.#query;
    if (query === undefined || ++this.#count > MAX_CAPTURES) {
      if (query !== undefined) this.#missing.add(`only the first ${MAX_CAPTURES} probes were captured`);
      return send().then((outcome) => ({ outcome, capture: undefined }));
    }
    const destination = formatIp(target.ip);
    const servers = [...new Set(target.servers)];
    const owners = [destination, ...servers].flatMap((address) => findNodeByAddress(this.#nodes, address) ?? []);
    const peers = [...new Set([clientNode ?? [], owners.filter(({ self }) => !self).map(({ id }) => id)].flat())];
    if (peers.length > MAX_PEERS || servers.length > MAX_SERVERS)
      this.#missing.add(`the capture covers only ${MAX_PEERS} other nodes and ${MAX_SERVERS} backends`);
    const request: CaptureRequest = {
      flow: { ...flow, destination },
      peers: peers.slice(0, MAX_PEERS),
      servers: servers.slice(0, MAX_SERVERS),
      clientNode,
    };
    const captured = this.#queue.then(() => this.#capture(query, request, send));
    this.#queue = captured.catch(() => {});
    return captured;
  }

  async #capture<T>(query: QueryAgent, request: CaptureRequest, send: () => Promise<T>): Promise<Captured<T>> {
    const started = await query("/v1/captures", request).catch((error: unknown) => this.#noteFailure(error));
    const sending = send();
    // Collect the result even if the probe throws, so that the agents remove their tables at once.
    await sending.catch(() => {});
    const capture = (await (started &&
      query("/v1/captures/result", { id: (started as { readonly id: string }).id }).catch((error: unknown) =>
        this.#noteFailure(error),
      ))) as CaptureResult | undefined;
    for (const note of capture?.explanation.notes ?? []) this.#missing.add(note);
    return { outcome: await sending, capture };
  }

  #noteFailure(error: unknown): undefined {
    if (!(error instanceof NetError)) throw error;
    this.#missing.add(`no kernel evidence: ${describeAgentError(error)}`);
    return undefined;
  }
}

/** Describes why an agent did not perform a request that changes nothing but needs write access. */
export function describeAgentError({ code, said, message }: NetError): string {
  return code === "permission" ? `${said ?? message}; run the trace as root` : (said ?? message);
}
