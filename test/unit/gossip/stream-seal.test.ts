import { expect } from "chai";
import { deriveClusterKey } from "../../../gossip/key.ts";
import { STREAM_NONCE_BYTES, StreamSeal } from "../../../gossip/stream-seal.ts";
import { NetError } from "../../../lib/error.ts";

const RING = { primary: deriveClusterKey(new Uint8Array(16), undefined), others: [] };
const CONTENT = Buffer.from("hello");

function connect(initiatorNonce: number, acceptorNonce: number): { initiator: StreamSeal; acceptor: StreamSeal } {
  const initiator = new StreamSeal("initiator", RING, new Uint8Array(STREAM_NONCE_BYTES).fill(initiatorNonce));
  const acceptor = new StreamSeal("acceptor", RING, new Uint8Array(STREAM_NONCE_BYTES).fill(acceptorNonce));
  acceptor.receive(initiator.hello());
  initiator.receive(acceptor.hello());
  return { initiator, acceptor };
}

for (const [from, to] of [
  ["initiator", "acceptor"],
  ["acceptor", "initiator"],
] as const) {
  describe(`a stream frame from the ${from}`, () => {
    it("is bound to both connection nonces", () => {
      const frame = connect(1, 2)[from].seal(CONTENT);
      expect(connect(1, 2)[to].receive(frame)).to.deep.equal([CONTENT]);
      for (const other of [connect(3, 2), connect(1, 3), connect(2, 1)]) {
        expect(() => other[to].receive(frame)).to.throw(NetError);
      }
    });

    it("is rejected if reflected to the sender", () => {
      const sender = connect(1, 1)[from];
      expect(() => sender.receive(sender.seal(CONTENT))).to.throw(NetError);
    });

    it("is rejected if repeated or out of order", () => {
      const sender = connect(1, 2)[from];
      const [first, second] = [sender.seal(CONTENT), sender.seal(CONTENT)];
      expect(() => connect(1, 2)[to].receive(Buffer.concat([first, first]))).to.throw(NetError);
      expect(() => connect(1, 2)[to].receive(second)).to.throw(NetError);
    });
  });
}
