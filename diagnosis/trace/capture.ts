import { findNodeByAddress, type NodeEntry } from "../../agent/http/nodes.ts";
import { ClientSocket } from "../../kernel/sockets/client.ts";
import { formatIp, type Ip } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";
import type { CapturedFlow, CaptureRequest, CaptureResult } from "../evidence/model.ts";
import { MAX_PEERS, MAX_SERVERS } from "../evidence/model.ts";
import { findSource, type TraceOrigin } from "./origin.ts";

/** Limits the duration of a trace with many failed probes. */
const MAX_CAPTURES = 8;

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
  /** Set if the probe is not known to fail. Such captures have a separate limit, and their gaps are not reported. */
  readonly isOptional?: boolean;
}

/** Sends probes while the agents on the path capture them. Captures run one at a time, because agents limit them. */
export class Capturer {
  readonly #query: QueryAgent | undefined;
  readonly #nodes: readonly NodeEntry[];
  readonly #missing: Set<string>;
  #queue: Promise<unknown> = Promise.resolve();
  readonly #counts = { required: 0, optional: 0 };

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
    using socket = origin.kernel.enter(() => ClientSocket.open(protocol, target.ip.family));
    return await this.fromOrigin(origin, { protocol, sourcePort: socket.port }, target, () => send(socket));
  }

  fromOrigin<T>(origin: TraceOrigin, flow: CapturedFlow, target: CaptureTarget, send: () => Promise<T>) {
    const source = origin.isContainer ? findSource(origin, target.ip) : undefined;
    return this.run({ ...flow, source: source && formatIp(source) }, target, send);
  }

  /** `clientNode` is the ID of the node that sends the probe, if that is another node. */
  run<T>(flow: CapturedFlow, target: CaptureTarget, send: () => Promise<T>, clientNode?: string): Promise<Captured<T>> {
    const query = this.#query;
    const missing = target.isOptional ? new Set<string>() : this.#missing;
    if (query === undefined || ++this.#counts[target.isOptional ? "optional" : "required"] > MAX_CAPTURES) {
      if (query !== undefined) missing.add(`only the first ${MAX_CAPTURES} failed probes were captured`);
      return send().then((outcome) => ({ outcome, capture: undefined }));
    }
    const destination = formatIp(target.ip);
    const servers = [...new Set(target.servers)];
    const owners = [destination, ...servers].flatMap((address) => findNodeByAddress(this.#nodes, address) ?? []);
    const peers = [...new Set([clientNode ?? [], owners.filter(({ self }) => !self).map(({ id }) => id)].flat())];
    if (peers.length > MAX_PEERS || servers.length > MAX_SERVERS)
      missing.add(`the capture covers only ${MAX_PEERS} other nodes and ${MAX_SERVERS} backends`);
    const request: CaptureRequest = {
      flow: { ...flow, destination },
      peers: peers.slice(0, MAX_PEERS),
      servers: servers.slice(0, MAX_SERVERS),
      clientNode,
    };
    const captured = this.#queue.then(() => captureWhile(query, request, send, missing));
    this.#queue = captured.catch(() => {});
    return captured;
  }
}

async function captureWhile<T>(
  query: QueryAgent,
  request: CaptureRequest,
  send: () => Promise<T>,
  missing: Set<string>,
): Promise<Captured<T>> {
  const noteFailure = (error: unknown): undefined => {
    if (!(error instanceof NetError)) throw error;
    missing.add(`no kernel evidence: ${describeAgentError(error)}`);
  };
  const started = (await query("/v1/captures", request).catch(noteFailure)) as { readonly id: string } | undefined;
  const sending = send();
  // Collect the result even if the probe throws, so that the agents remove their tables at once.
  await sending.catch(() => {});
  const result = started && query("/v1/captures/result", { id: started.id }).catch(noteFailure);
  const capture = (await result) as CaptureResult | undefined;
  for (const note of capture?.explanation.notes ?? []) missing.add(note);
  return { outcome: await sending, capture };
}

/** Describes why an agent did not perform a request that changes nothing but needs write access. */
export function describeAgentError({ code, reason, message }: NetError): string {
  return code === "permission" ? `${reason ?? message}; run the trace as root` : (reason ?? message);
}
