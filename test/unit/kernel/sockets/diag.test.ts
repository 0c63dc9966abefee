import { expect } from "chai";
import * as fc from "fast-check";
import { buildDestinationFilter, type Destination } from "../../../../kernel/sockets/diag.ts";
import { parseIp } from "../../../../lib/address.ts";

const JUMP = 1;
const DESTINATION = 8;

/**
 * Interprets a filter like inet_diag_bc_run (net/ipv4/inet_diag.c): advances by `yes` or `no`, and accepts the socket
 * if execution lands exactly at the end.
 */
function accepts(filter: Uint8Array, peer: Destination): boolean {
  const view = new DataView(filter.buffer);
  const wanted = buildDestinationFilter([peer]).subarray(4).toHex();
  let offset = 0;
  while (offset < filter.length) {
    const code = view.getUint8(offset);
    expect(code).to.be.oneOf([JUMP, DESTINATION]);
    const matches =
      code === DESTINATION && filter.subarray(offset + 4, offset + view.getUint8(offset + 1)).toHex() === wanted;
    offset += matches ? view.getUint8(offset + 1) : view.getUint16(offset + 2, true);
  }
  return offset === filter.length;
}

const destination: fc.Arbitrary<Destination> = fc.record({
  ip: fc.constantFrom("10.0.0.1", "10.0.0.2", "fd00::1", "fd00::2").map(parseIp),
  port: fc.constantFrom(80, 8080),
});

describe("socket destination filter", () => {
  it("matches the bytecode that ss sends for one destination", () => {
    // The INET_DIAG_REQ_BYTECODE attribute of `ss -tn dst 10.0.0.1:80`.
    expect(buildDestinationFilter([{ ip: parseIp("10.0.0.1"), port: 80 }]).toHex()).to.equal(
      "08101400" + "02200000" + "50000000" + "0a000001",
    );
  });

  it("accepts exactly the destinations given", async () => {
    await fc.assert(
      fc.property(fc.array(destination, { minLength: 1, maxLength: 6 }), destination, (among, peer) => {
        const same = ({ ip, port }: Destination) => ip.value === peer.ip.value && port === peer.port;
        expect(accepts(buildDestinationFilter(among), peer)).to.equal(among.some(same));
      }),
    );
  });
});
