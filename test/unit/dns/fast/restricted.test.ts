import { expect } from "chai";
import { RestrictedClients } from "../../../../dns/fast/restricted.ts";
import { ipBytes, parseIp, parsePrefix } from "../../../../lib/address.ts";

/** Returns a struct sockaddr behind three bytes of padding. */
function toSource(text: string): Uint8Array {
  const address = ipBytes(parseIp(text));
  const source = new Uint8Array(40);
  source[3] = address.length === 4 ? 2 : 10;
  source.set(address, address.length === 4 ? 7 : 11);
  return source;
}

describe("the clients that the DNS workers leave to the main thread", () => {
  it("are those in the ranges, also behind an IPv6 socket", () => {
    const writer = new RestrictedClients();
    const reader = new RestrictedClients(writer.memory);
    const inside = ["10.64.16.0", "10.64.31.255", "::ffff:10.64.20.1", "fd02:0:0:1::9"];
    const outside = ["10.64.15.255", "10.64.32.0", "11.64.16.1", "fd02:0:0:2::9", "a40:1000::"];
    const select = () => [...inside, ...outside].filter((address) => reader.hasSource(toSource(address), 3));
    writer.setRanges(["10.64.16.0/20", "fd02::/63"].map(parsePrefix));
    expect(select()).to.deep.equal(inside);
    writer.setRanges([]);
    expect(select()).to.deep.equal([]);
    writer.setRanges(Array.from({ length: 2000 }, () => parsePrefix("192.0.2.0/24")));
    expect(select(), "with too many ranges").to.deep.equal([...inside, ...outside]);
  });

  it("are the marked sockets, and those that cannot be marked", () => {
    const clients = new RestrictedClients();
    clients.setSocket(7, true);
    expect([6, 7, 70_000].map((fd) => clients.hasSocket(fd))).to.deep.equal([false, true, true]);
  });
});
