import { expect } from "chai";
import { openConntrackReader } from "../../../../kernel/conntrack/entry.ts";
import { invertTuple, type Tuple } from "../../../../kernel/conntrack/linux.ts";
import { type Family, formatIp } from "../../../../lib/address.ts";
import { Edges, type EdgesOptions } from "../../../../overlay/flow-cache/edges.ts";
import { FLOW } from "../../../../overlay/flow-cache/kernel/edges/layout.ts";
import type { Counts } from "../../../../overlay/flow-cache/kernel/edges/table.ts";
import { encodeKey } from "../../../../overlay/flow-cache/kernel/entries.ts";
import { TCP_FLAG } from "../../../../overlay/flow-cache/kernel/headers.ts";
import type { Connection } from "../../../../overlay/flow-cache/kernel/model.ts";
import { type FakeClock, fakeClock } from "../../fake-clock.ts";
import { countRouted, RawFlow } from "../../traffic/raw-flow.ts";
import type { Protocol } from "../../traffic/raw-socket.ts";
import type { FrameOptions } from "./flow-frames.ts";
import { type Entrance, FlowRig, type RigOptions, SERVER_PORT, STRICT_LOG } from "./flow-rig.ts";
import { addressOf, ENDPOINTS } from "./tunnel-network.ts";

// The rig of the current test in edge-programs.ts, and the functions that send flows through it.

export const UNKNOWN_MAC = "02:00:00:00:09:09";
export const OTHER = { container: "uplink", uplink: "container" } as const;
export const SYN = { tcpFlags: TCP_FLAG.syn, payload: new Uint8Array() };

/** The original direction is the container's, whichever end is the client. */
export interface Flow extends Connection {
  readonly client: Entrance;
  /** The tuple of the client's packets. */
  readonly request: Tuple;
}

export let rig: FlowRig;
export let edges: Edges;
export let options: EdgesOptions & { readonly clock: FakeClock };
export let counted: (Tuple & Counts & { readonly isClientLocal: boolean })[];
let nextPort: number;

export function start(rigOptions: RigOptions = {}): void {
  rig?.[Symbol.dispose]();
  rig = new FlowRig(rigOptions);
  [counted, nextPort] = [[], 40_000];
  options = {
    kernel: rig.network.host,
    clock: fakeClock(),
    log: STRICT_LOG,
    countEdge: (edge, counts, isClientLocal) => counted.push({ ...edge, ...counts, isClientLocal }),
  };
  edges = new Edges(Object.values(rig.datapath.edges), options);
}

export const takePort = (): number => nextPort++;

export function describeFlow(
  protocol: Protocol,
  family: Family,
  client: Entrance = "container",
  changes: Partial<Tuple> = {},
): Flow {
  const { original, reply } = rig.describe(protocol, family);
  const request = {
    ...(client === "container" ? original : reply),
    sourcePort: takePort(),
    destinationPort: SERVER_PORT,
    ...changes,
  };
  const sent = client === "container" ? request : invertTuple(request);
  return { original: sent, reply: invertTuple(sent), client, request };
}

export const countAll = () => countRouted(rig.network.host, 4) + countRouted(rig.network.host, 6);
export const listEdges = (family: Family) => rig.datapath.edges[family].listEdges();
export const hasFlow = ({ request }: Flow) => rig.datapath.edges[request.source.family].hasFlow(request);

/** Returns true if the frame came out without being forwarded by the host's IP stack. */
export function isShort(at: Entrance, frame: Buffer): boolean {
  const before = countAll();
  rig.forward(at, frame);
  return countAll() === before;
}

export const send = (flow: Flow, inner?: FrameOptions) => isShort(flow.client, rig.build(flow.client, flow, inner));
export const answer = (flow: Flow, inner?: FrameOptions) =>
  isShort(OTHER[flow.client], rig.build(OTHER[flow.client], flow, inner));

/** Sends a flow's first packet and its answer. The first flow of an edge teaches it. */
export function establish(...args: Parameters<typeof describeFlow>): Flow {
  const flow = describeFlow(...args);
  send(flow, SYN);
  expect(answer(flow, { tcpFlags: TCP_FLAG.syn | TCP_FLAG.ack }), "the answer is short").to.equal(true);
  return flow;
}

export function open(protocol: Protocol, family: Family, port = SERVER_PORT): RawFlow {
  const { container: client, peer: server } = rig.network;
  const address = formatIp(addressOf(ENDPOINTS.peer, family));
  return rig.own(RawFlow.open(protocol, { client, server, address, port }));
}

export function readEntry({ request }: Flow) {
  return rig.own(openConntrackReader((action) => rig.network.host.enter(action))).get(request);
}

export function expire({ request }: Flow): void {
  const [flows, key] = [rig.map(`flows${request.source.family}`), encodeKey(request)];
  const { offset, bytes } = FLOW.until;
  flows.set(key, (flows.get(key) ?? expect.fail("there is no flow")).fill(0, offset, offset + bytes));
}
