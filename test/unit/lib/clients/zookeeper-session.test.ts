import { expect } from "chai";
import { ZooKeeperSession } from "../../../../lib/clients/zookeeper-session.ts";
import { fakeClock } from "../../../support/fake-clock.ts";

/** Encodes a frame of 32-bit integers. */
function frame(...words: number[]): Buffer {
  const bytes = Buffer.alloc(4 + 4 * words.length);
  for (const [index, word] of [4 * words.length, ...words].entries()) bytes.writeInt32BE(word, 4 * index);
  return bytes;
}

/** Protocol version, timeout, session ID and password. */
const ADMITTED = frame(0, 60_000, 0, 1, 16, 0, 0, 0, 0);

describe("ZooKeeper session with a faulty server", () => {
  let server: Bun.TCPSocketListener<undefined>;
  const clock = fakeClock();
  afterEach(() => server.stop(true));

  /** Calls `answer` with each request and its index across all connections. */
  function open(answer: (socket: Bun.Socket, number: number) => void, signal = new AbortController().signal) {
    let requests = 0;
    server = Bun.listen({ hostname: "127.0.0.1", port: 0, socket: { data: (socket) => answer(socket, ++requests) } });
    const url = { servers: [`127.0.0.1:${server.port}`], path: "/", credentials: undefined };
    return ZooKeeperSession.open({ url, clock, sessionMs: 60_000 }, signal);
  }

  const close = (session: ZooKeeperSession) => Promise.all([session.close(), clock.advance(60_000)]);

  it("fails the request and reconnects after a malformed response", async () => {
    const again = Promise.withResolvers<void>();
    const session = await open((socket, number) => {
      socket.write(number === 2 ? frame(0, 0, 0, 123_456) : ADMITTED);
      if (number === 3) again.resolve();
    });
    const outcome = session.exists("/a").catch(({ code }) => code);
    await again.promise;
    await close(session);
    expect(await outcome).to.equal("unavailable");
  });

  it("reconnects before the session expires if the server falls silent", async () => {
    const again = Promise.withResolvers<void>();
    const session = await open((socket, number) => {
      socket.write(ADMITTED);
      if (number === 2) again.resolve();
    });
    await clock.advance(40_000);
    await again.promise;
    await close(session);
  });

  it("discards a partial response when the connection closes", async () => {
    let requests = 0;
    const session = await open((socket, number) => {
      requests = number;
      if (number === 1) socket.end(frame(...new Array(100).fill(0)).subarray(0, 8));
      else socket.write(ADMITTED);
    });
    expect(requests).to.equal(2);
    await close(session);
  });
});
