import { readlinkSync } from "node:fs";
import { expect } from "chai";
import { type ContainerSocket, MAX_PUBLISHED } from "../../../../dns/fast/container-socket.ts";
import type { DeferredQuery } from "../../../../dns/fast/query-ring.ts";
import { DnsServer } from "../../../../dns/server.ts";
import { systemClock } from "../../../../lib/clock.ts";
import { tryOr } from "../../../../lib/error.ts";
import { connectLoopback, type LoopbackClient, openContainerSocket } from "../../../support/dns/loopback-containers.ts";
import { localZones, queryBytes } from "../../../support/dns/messages.ts";
import { summarize } from "../../../support/dns/sandbox-names.ts";
import { HANG_MS, TEST_LIMIT_MS, until } from "../../../support/wait.ts";

const found = (address: string) => ({ ipv4: [address], ipv6: [], isLocal: true });
const identify = (fd: number): string | undefined => tryOr(() => readlinkSync(`/proc/self/fd/${fd}`), undefined);

describe("a container's socket", function () {
  this.timeout(TEST_LIMIT_MS);
  const RealWorker = globalThis.Worker;
  let threads: Worker[];
  let clients: LoopbackClient[];
  let server: DnsServer;

  beforeEach(() => {
    [threads, clients] = [[], []];
    globalThis.Worker = class extends RealWorker {
      constructor(url: string | URL) {
        super(url);
        threads.push(this);
      }
    };
    server = new DnsServer({
      listen: [],
      zones: localZones(),
      authority: { aliases: [] },
      forward: undefined,
      workers: 1,
      tableBytes: 1 << 20,
      clock: systemClock,
      log: { debug() {}, info() {}, warn() {}, error() {} },
    });
  });
  afterEach(async () => {
    for (const client of clients) client.close();
    await server.stop();
    globalThis.Worker = RealWorker;
  });

  async function attach() {
    const { fd, port } = openContainerSocket();
    const identity = identify(fd);
    const deferred: DeferredQuery[] = [];
    const socket: ContainerSocket = server.serveContainer(fd, (query) => deferred.push(query));
    const client = await connectLoopback(port);
    clients.push(client);
    const resolve = async (name: string) => summarize(await client.exchange(queryBytes(name, "A")));
    return { socket, client, deferred, resolve, isClosed: () => identify(fd) !== identity };
  }

  it("closes, and leaves nothing to the next socket with its descriptor", async () => {
    let previous: Awaited<ReturnType<typeof attach>> | undefined;
    for (let round = 1; round <= 40; round++) {
      const current = await attach();
      previous?.socket.publishShortName("old", found("9.0.0.0"));
      previous?.socket.setDiscarding(true);
      previous?.socket.close();
      current.socket.publishShortName("db", found(`9.0.0.${round}`));
      current.client.send(queryBytes("old", "A", round));
      expect(await current.resolve("db")).to.equal(`NOERROR 9.0.0.${round}`);
      await current.socket.flush(HANG_MS);
      expect(current.deferred.map(({ message }) => message[1])).to.deep.equal([round]);
      for (let count = 0; count < 50; count++) current.client.send(queryBytes("pending", "A"));
      current.socket.close();
      await until(current.isClosed, "the socket is closed");
      expect(current.deferred).to.have.length(1);
      previous = current;
    }
    expect(server.fastPath().names).to.equal([...localZones()].length);
  });

  it("hands over all received queries before a flush ends", async () => {
    const { socket, client, deferred } = await attach();
    for (let count = 0; count < 100; count++) client.send(queryBytes("example.org", "A"));
    await socket.flush(HANG_MS);
    expect(deferred).to.have.length(100);
  });

  it("is served or closed after its worker has failed", async () => {
    const [kept, removed] = [await attach(), await attach()];
    kept.socket.publishShortName("db", found("9.0.0.1"));
    await kept.resolve("db");
    threads[0]?.terminate();
    removed.socket.close();
    // A thread that waits in a system call ends only after a datagram wakes it.
    await until(() => {
      kept.client.send(Uint8Array.of(0));
      return threads.length === 2;
    }, "another worker has started");
    expect(await kept.resolve("db")).to.equal("NOERROR 9.0.0.1");
    await until(removed.isClosed, "the socket is closed");
  });

  it("closes with the server, which then rejects and closes further sockets", async () => {
    const { isClosed } = await attach();
    await server.stop();
    expect(isClosed()).to.equal(true);
    const { fd } = openContainerSocket();
    const identity = identify(fd);
    expect(() => server.serveContainer(fd, () => {})).to.throw("has stopped");
    expect(identify(fd)).to.not.equal(identity);
  });

  it("has a bounded number of short names", async () => {
    const { socket, resolve } = await attach();
    const before = server.fastPath().names;
    for (let index = 0; index <= 2.5 * MAX_PUBLISHED; index++) socket.publishShortName(`db-${index}`, found("9.0.0.1"));
    expect(server.fastPath().names - before).to.be.within(1, MAX_PUBLISHED / 2);
    expect(await resolve(`db-${2.5 * MAX_PUBLISHED}`)).to.equal("NOERROR 9.0.0.1");
  });
});
