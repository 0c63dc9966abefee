import { expect } from "chai";
import { LegacyRpc } from "../../../../cluster/rpc/legacy.ts";
import { deriveClusterKey } from "../../../../gossip/key.ts";
import { systemClock } from "../../../../lib/clock.ts";
import { createJsonLog } from "../../../../lib/log.ts";

const LIMIT = 16;

describe("peer RPC", () => {
  it("enforces the connection limit even after failed sockets report closing twice", () => {
    const primary = deriveClusterKey(new Uint8Array(32).fill(7), undefined);
    const log = createJsonLog(
      "test",
      "info",
      () => new Date(0),
      () => {},
    );
    const rpc = new LegacyRpc(
      { keys: () => ({ primary, others: [] }), members: () => [], clock: systemClock, log },
      () => {
        throw new Error("a member is no stranger");
      },
    );
    let ended = 0;
    const begin = () => {
      const visitor = rpc.accept("10.0.0.2:50000", { write: ({ length }) => length, end: () => void ended++ });
      visitor.receive(primary.fingerprint);
      return visitor;
    };
    const failed = begin();
    failed.closed();
    failed.closed();
    const open = Array.from({ length: LIMIT }, begin);
    expect(ended).to.equal(0);
    open.push(begin());
    expect(ended).to.equal(1);
    for (const visitor of open) visitor.closed();
  });
});
