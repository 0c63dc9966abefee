import { expect } from "chai";
import { closeDatagram, DatagramBatch, openDatagram, readLocalPort } from "../../../../kernel/sockets/datagram.ts";
import { systemCall } from "../../../../kernel/system/ffi.ts";
import { parseIp } from "../../../../lib/address.ts";
import { REPLY_MS, until } from "../../../support/wait.ts";

const SOL_SOCKET = 1;
/** Disables UDP checksums, which makes the kernel reject segmentation. */
const SO_NO_CHECK = 11;
/** Datagram lengths for each client: some equal, one unique and some too large to combine. */
const LENGTHS = [20, 20, 33, 20, 512, 512, 33, 33, 700, 700, 20, 1];

interface Client {
  readonly socket: Bun.udp.Socket<"buffer">;
  readonly received: string[];
}

async function clientOf(hostname: string): Promise<Client> {
  const received: string[] = [];
  const socket = await Bun.udpSocket({
    hostname,
    socket: { data: (_, bytes) => void received.push(bytes.toString("hex")) },
  });
  return { socket, received };
}

/** Returns a payload that is unique to the client and datagram. */
const content = (client: number, index: number, length: number) => Buffer.alloc(length, client * 16 + index);

/** Echoes the datagrams of `count` clients in batches and returns each client's replies. */
async function echoed(hostname: string, prepare: (fd: number) => void = () => {}): Promise<string[][]> {
  const fd = openDatagram({ ip: parseIp(hostname), port: 0, receiveBytes: 1 << 20, waitMs: REPLY_MS });
  const clients = await Promise.all([1, 2, 3].map(() => clientOf(hostname)));
  try {
    prepare(fd);
    for (const [index, length] of LENGTHS.entries()) {
      for (const [number, { socket }] of clients.entries())
        socket.send(content(number, index, length), readLocalPort(fd), hostname);
    }
    const batch = new DatagramBatch(64, 2048);
    for (let left = LENGTHS.length * clients.length; left > 0;) {
      const received = batch.receive(fd, true);
      if (received === 0) throw new Error(`${left} did not come`);
      for (let index = 0; index < received; index++) {
        const from = batch.offsetOf(index);
        const length = batch.lengthOf(index);
        batch.output.set(batch.input.subarray(from, from + length), batch.offsetOf(batch.nextReply));
        batch.reply(index, length);
      }
      batch.send(fd);
      left -= received;
    }
    await until(() => clients.every(({ received }) => received.length >= LENGTHS.length), "all replies");
    return clients.map(({ received }) => received.sort());
  } finally {
    closeDatagram(fd);
    for (const { socket } of clients) socket.close();
  }
}

const wanted = [0, 1, 2].map((client) =>
  LENGTHS.map((length, index) => content(client, index, length).toString("hex")).sort(),
);

describe("batched replies", () => {
  for (const hostname of ["127.0.0.1", "::1"]) {
    it(`reach the right clients as separate datagrams from ${hostname}`, async () => {
      expect(await echoed(hostname)).to.deep.equal(wanted);
    });
  }

  it("are delivered even if the kernel rejects segmentation", async () => {
    const withoutChecksums = (fd: number) => {
      const on = new Uint8Array(Int32Array.of(1).buffer);
      systemCall("switch checksums off", "setsockopt", fd, SOL_SOCKET, SO_NO_CHECK, on, on.length);
    };
    expect(await echoed("127.0.0.1", withoutChecksums)).to.deep.equal(wanted);
  });
});
