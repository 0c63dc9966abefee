import { expect } from "chai";
import type { Family } from "../../../../lib/address.ts";
import { runSteps } from "../../../../lib/scheduling/steps.ts";
import { PROTOCOL, TCP_FLAG } from "../../../../overlay/flow-cache/kernel/headers.ts";
import { releaseLeftovers } from "../../../../overlay/flow-cache/leftovers.ts";
import {
  answer,
  counted,
  describeFlow,
  edges,
  establish,
  expire,
  type Flow,
  hasFlow,
  listEdges,
  options,
  readEntry,
  rig,
  SYN,
  send,
  UNKNOWN_MAC,
} from "./edge-rig.ts";
import { ENTRANCES, SERVER_PORT } from "./flow-rig.ts";

const PROTOCOLS = ["tcp", "udp"] as const;
const IDLE_EDGE_MS = 300_000;

/** Checks how edges and their flows end. */
export function describeEnds(family: Family): void {
  const expectTracked = (flow: Flow): void => {
    expect([hasFlow(flow), readEntry(flow)?.original]).to.deep.equal([false, flow.request]);
    expect([answer(flow), send(flow)]).to.deep.equal([false, false]);
  };
  /** The second flow of each edge has never had a conntrack entry. */
  const establishAll = (): Flow[] =>
    PROTOCOLS.flatMap((protocol) =>
      ENTRANCES.flatMap((client) => [1, 2].map(() => establish(protocol, family, client))),
    );

  it("starts no flow after the deadline, and returns a flow to the kernel with its client's next plain packet", () => {
    const flows = establishAll().filter((_, index) => index % 2 === 1);
    rig.grant(0);
    for (const flow of flows) {
      const isTcp = flow.request.protocol === PROTOCOL.tcp;
      const next = describeFlow(isTcp ? "tcp" : "udp", family, flow.client);
      expect([send(next, SYN), hasFlow(next), answer(flow)]).to.deep.equal([false, false, true]);
      if (isTcp) expect(send(flow, { tcpFlags: TCP_FLAG.fin | TCP_FLAG.ack }), "a FIN").to.equal(true);
      expect(send(flow)).to.equal(false);
      expectTracked(flow);
    }
  });

  it("gives its flows to conntrack in their direction when it is retired, and leaves other edges alone", () => {
    const flows = establishAll();
    const [reversed, closed] = [establish("udp", family), establish("tcp", family)];
    const kept = establish("udp", family, "container", { destinationPort: SERVER_PORT + 1 });
    // A packet that the programs leave to the kernel makes conntrack take the server for the client.
    rig.setPorts({ containerMac: UNKNOWN_MAC });
    rig.datapath.terms.pause();
    answer(reversed);
    expect(readEntry(reversed)?.original).to.deep.equal(reversed.reply);
    rig.setPorts();
    send(closed, { tcpFlags: TCP_FLAG.rst });
    runSteps(edges.retire(({ tuple }) => tuple.destinationPort === SERVER_PORT));
    for (const flow of [...flows, reversed]) expectTracked(flow);
    expect([hasFlow(closed), readEntry(closed)]).to.deep.equal([false, undefined]);
    expect([listEdges(family).length, send(kept)]).to.deep.equal([1, true]);
    expect(counted, "the last counts").to.have.length(4);
  });

  it("gives conntrack no flow of a container that has ended", () => {
    establish("tcp", family);
    const flow = establish("tcp", family);
    rig.network.host.apply([{ do: "link.delete", dev: "container" }]);
    runSteps(edges.retire(() => true));
    expect([hasFlow(flow), readEntry(flow), listEdges(family)]).to.deep.equal([false, undefined, []]);
  });

  it("closes a flow after both FINs or an RST, and reopens it if the RST was spurious", () => {
    const flow = establish("tcp", family);
    const stateAfter = (sender: typeof send, tcpFlags: number) => {
      expect(sender(flow, { tcpFlags })).to.equal(true);
      return Object.keys(rig.datapath.edges[family].listFlows()).join();
    };
    const fin = TCP_FLAG.fin | TCP_FLAG.ack;
    const states = [
      stateAfter(answer, TCP_FLAG.rst),
      stateAfter(send, TCP_FLAG.ack),
      stateAfter(send, fin),
      stateAfter(answer, fin),
    ];
    expect(states).to.deep.equal(["closing", "open", "open", "closing"]);
  });

  it("loses its expired flows in a sweep, and is forgotten when it has been idle without flows", async () => {
    const [lasting, swept, resumed] = [establish("tcp", family), establish("udp", family), establish("udp", family)];
    for (const flow of [swept, resumed]) expire(flow);
    expect([answer(resumed), hasFlow(resumed)], "an expired flow never continues").to.deep.equal([false, false]);
    expect([runSteps(edges.sweep()), hasFlow(swept), hasFlow(lasting)]).to.deep.equal([2, false, true]);
    for (const [ms, left] of [
      [IDLE_EDGE_MS - 1, 2],
      [1, 1],
    ] as const) {
      await options.clock.advance(ms);
      runSteps(edges.sweep());
      expect(listEdges(family)).to.have.length(left);
    }
    expect(send(lasting)).to.equal(true);
  });

  it("outlives a killed agent, whose successor stops the programs and gives the flows to conntrack", () => {
    const flows = establishAll();
    rig.datapath.close();
    expect(flows.map((flow) => send(flow))).not.to.include(false);
    runSteps(releaseLeftovers({ ...options, tracking: { resume: () => [] } as never }));
    for (const flow of flows) {
      expect(readEntry(flow)?.original).to.deep.equal(flow.request);
      expect([answer(flow), send(flow), send(flow)]).not.to.include(true);
    }
  });
}
