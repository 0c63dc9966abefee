import { expect } from "chai";
import { closeDatagram, DatagramBatch, openDatagram, readLocalPort } from "../../../../kernel/sockets/datagram.ts";
import {
  addToPollSet,
  DatagramPoll,
  openPollSet,
  removeFromPollSet,
} from "../../../../kernel/sockets/datagram-poll.ts";
import { parseIp } from "../../../../lib/address.ts";

const WAIT_MS = 900;

describe("DatagramPoll", () => {
  const fds: number[] = [];
  let set: number;
  let poll: DatagramPoll;
  let client: Bun.udp.Socket<"buffer">;

  before(async () => {
    set = openPollSet();
    poll = new DatagramPoll(set, 3);
    for (const ip of ["127.0.0.1", "::1", "127.0.0.1"]) {
      const fd = openDatagram({ ip: parseIp(ip), port: 0, receiveBytes: 1 << 16, waitMs: 100 });
      addToPollSet(set, fd, fds.length);
      fds.push(fd);
    }
    client = await Bun.udpSocket({ hostname: "127.0.0.1" });
  });

  after(() => {
    client.close();
    for (const fd of [...fds, set]) closeDatagram(fd);
  });

  const send = (index: number) => client.send("x", readLocalPort(fds[index] ?? -1), "127.0.0.1");

  /** Returns the tags of the readable sockets. */
  function listReady(milliseconds: number): number[] {
    return Array.from({ length: poll.wait(milliseconds) }, (_, index) => {
      expect(poll.fdAt(index)).to.equal(fds[poll.tagAt(index)]);
      return poll.tagAt(index);
    }).sort();
  }

  it("times out if no datagram arrives", () => {
    expect(poll.wait(1)).to.equal(0);
  });

  it("reports a socket as readable until its datagram is read", () => {
    const batch = new DatagramBatch(4, 64);
    send(2);
    expect(listReady(WAIT_MS)).to.deep.equal([2]);
    send(0);
    expect(listReady(WAIT_MS)).to.deep.equal([0, 2]);
    expect(batch.receive(fds[2] ?? -1, false)).to.equal(1);
    expect(listReady(WAIT_MS)).to.deep.equal([0]);
    expect(batch.receive(fds[0] ?? -1, false)).to.equal(1);
    expect(listReady(1)).to.deep.equal([]);
  });

  it("ignores a socket that has left the set", () => {
    send(0);
    send(2);
    removeFromPollSet(set, fds[0] ?? -1);
    expect(listReady(WAIT_MS)).to.deep.equal([2]);
  });
});
