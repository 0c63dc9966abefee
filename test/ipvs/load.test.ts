import { release } from "node:os";
import { expect } from "chai";
import type { Dataplane } from "../../l4lb/dataplane.ts";
import { openIpvsDataplane } from "../../l4lb/dataplanes/ipvs.ts";
import { planServices } from "../../l4lb/plan.ts";
import type { Service } from "../../l4lb/service.ts";
import { ADDRESS, BACKEND_PORT, openVipNetwork, type VipNetwork } from "../support/l4lb/vip-network.ts";
import { type Peer, startPeer } from "../support/l4lb/vip-peers.ts";
import { service } from "../support/l4lb/vip-services.ts";
import { restAtFullLevel } from "../support/level.ts";
import { seededRandom } from "../support/random.ts";
import { SEED } from "../support/seed.ts";

const random = seededRandom(SEED);

const ROUNDS = 12;
/** Interval between changes. */
const PAUSE_MS = 100;
const DATAGRAM_PAUSE_MS = 10;
/** Time after which an unanswered datagram counts as lost. */
const TIMEOUT_MS = 1000;
const [FIRST, SECOND, THIRD] = ADDRESS[4].far;
const TCP = { address: "11.0.0.1", port: 80 };
const UDP = { address: "11.0.0.1", port: 53, localPort: 6000 };

type Weighted = readonly (readonly [string, number])[];

/** Results observed by the continuous client. */
interface LoadOutcome {
  /** Connection counts by server address or error. */
  readonly connections: Record<string, number>;
  /** Number of unanswered datagrams. */
  lost: number;
  /** Number of replies from a backend that was removed before the request was sent. */
  late: number;
  datagrams: number;
}

restAtFullLevel();

describe("IPVS under continuous traffic and updates", () => {
  const undo: (() => unknown)[] = [];
  let network: VipNetwork;
  let plane: Dataplane;
  let client: Peer;
  /** Number of TCP requests so far. */
  let requestCount = 0;
  /** History of the UDP service's backends, oldest first. */
  const present: (readonly string[])[] = [];

  const open = () => openIpvsDataplane(network.node, { release: release(), random });
  const want = (...services: Service[]) => {
    const changes = planServices(plane.read(), services);
    expect(plane.apply(changes)).to.deep.equal(changes.map(() => undefined));
  };
  const set = (tcp: Weighted, udp: readonly string[]) => {
    want(service("tcp 11.0.0.1:80", tcp, { scheduler: "rr" }), service("udp 11.0.0.1:53", udp));
    present.push(udp);
  };

  before(async () => {
    network = openVipNetwork();
    undo.push(network.close);
    plane = open();
    undo.push(() => plane.close());
    plane.prepare();
    const far = await startPeer(network.far);
    undo.push(far.stop);
    for (const address of ADDRESS[4].far) {
      await far.serve({ protocol: "tcp", address, port: BACKEND_PORT });
      await far.serve({ protocol: "udp", address, port: BACKEND_PORT });
    }
    client = await startPeer(network.client);
    undo.push(client.stop);
  });
  after(async () => {
    for (const step of undo.reverse()) await step();
  });

  it("drops no connection to a live backend and sends no datagram to a removed one", async () => {
    set([[FIRST, 1]], [FIRST]);
    const held = await client.open("tcp", TCP);
    const outcome: LoadOutcome = { connections: {}, lost: 0, late: 0, datagrams: 0 };
    let isRunning = true;
    const clients = [connect(outcome, () => isRunning), send(outcome, () => isRunning)];
    for (let round = 0; round < ROUNDS; round++) await change(round);
    isRunning = false;
    await Promise.all(clients);

    expect(Object.keys(outcome.connections).sort()).to.deep.equal([FIRST, SECOND, THIRD]);
    expect(outcome.datagrams).to.be.greaterThan(ROUNDS);
    expect(outcome.late).to.equal(0);
    // The kernel cannot remove a backend and move its flows atomically, so a datagram sent in between is lost.
    expect(outcome.lost).to.be.at.most(ROUNDS);
    // This backend was drained repeatedly but never removed.
    expect(await held.exchange("still here")).to.equal(`${FIRST} still here`);
    await held.close();
  });

  /** Adds a backend, drains and removes another, simulates an agent restart, and verifies the kernel state. */
  async function change(round: number): Promise<void> {
    const [remaining, removed] = round % 2 === 0 ? [SECOND, THIRD] : [THIRD, SECOND];
    const steps: (() => void)[] = [
      () =>
        set(
          [
            [FIRST, 1],
            [SECOND, 1],
            [THIRD, 1],
          ],
          [FIRST, SECOND, THIRD],
        ),
      () =>
        set(
          [
            [FIRST, 0],
            [remaining, 2],
            [removed, 0],
          ],
          [remaining],
        ),
      () =>
        set(
          [
            [FIRST, 1],
            [remaining, 1],
          ],
          [FIRST],
        ),
      () => {
        plane.close();
        plane = open();
        expect(plane.prepare().created).to.deep.equal([]);
      },
    ];
    for (const step of steps) {
      step();
      await Bun.sleep(PAUSE_MS);
      await drained();
    }
  }

  /** Waits for in-flight connections to finish, as the agent does before it removes a drained backend. */
  async function drained(): Promise<void> {
    for (const since = requestCount; requestCount < since + 2;) await Bun.sleep(1);
  }

  async function connect({ connections }: LoadOutcome, isRunning: () => boolean): Promise<void> {
    while (isRunning()) {
      const responses = await client.probe(TCP, 3);
      requestCount += 1;
      for (const [name, count] of Object.entries(responses)) connections[name] = (connections[name] ?? 0) + count;
    }
  }

  async function send(outcome: LoadOutcome, isRunning: () => boolean): Promise<void> {
    const sender = await client.open("udp", UDP);
    while (isRunning()) {
      const before = present.length - 1;
      const answer = await sender.exchange("hello", TIMEOUT_MS);
      outcome.datagrams += 1;
      const server = answer.split(" ")[0] ?? "";
      if (answer === "timeout") outcome.lost += 1;
      // A reply that is in flight when its flow is deleted is not translated.
      else if (server === "answer") outcome.lost += 1;
      else if (!present.slice(before).flat().includes(server)) outcome.late += 1;
      await Bun.sleep(DATAGRAM_PAUSE_MS);
    }
    await sender.close();
  }
});
