import { expect } from "chai";
import { parseIp } from "../../../../lib/address.ts";
import { PROBE_PORTS } from "../../../../lib/net/probe-ports.ts";
import { SynPort } from "../../../../services/reachability/syn-port.ts";
import { fakeClock } from "../../../support/fake-clock.ts";

const PEER = parseIp("44.128.0.2");

/** Returns the number of replies if the answer arrives after `delayMs`, and the agent reads it much later. */
async function countReplies(delayMs: number): Promise<number> {
  const clock = fakeClock();
  const answer = { from: PEER, sourcePort: PROBE_PORTS.tunnel.min, isAccepted: true, at: clock.now() + delayMs };
  const port = new SynPort({ send: () => undefined, receive: () => [answer] }, clock, () => 62_501);
  port.send(PEER, 1, new Uint8Array(), 64);
  await clock.advance(5000);
  return port.receive().length;
}

describe("a TCP probe", () => {
  it("accepts an answer on a slow path, even if the agent reads it late", async () => {
    expect(await countReplies(700)).to.equal(1);
  });

  it("counts as lost if only the retransmitted answer arrives", async () => {
    expect(await countReplies(1001)).to.equal(0);
  });
});
