import { expect } from "chai";
import { memberRecord } from "../../../gossip/member.ts";
import type { Message } from "../../../gossip/message.ts";
import { GossipNode } from "../../../gossip/node.ts";

const recordOf = (number: number) => memberRecord(`n${number}`, `10.0.0.1:${1000 + number}`, 1, 0, "alive");

/** The version of the first owner's log, which needs many responses. */
const LARGE = 100;

function pieceOf(owner: string, to: number): Message {
  const entries = [{ key: `fact-${to}`, version: to, value: new Uint8Array(1) }];
  return { type: "delta", delta: { owner, generation: 1, from: to - 1, to, latest: LARGE, floor: 0, entries } };
}

/** Creates a node that is missing some owners' facts. `requests` returns whether a message triggers a request. */
function joiner(owners: number) {
  let now = 0;
  const clock = { now: () => now, monotonic: () => now };
  const node = new GossipNode({ name: "new", address: "10.0.0.2:1", seeds: [], clock, random: () => 0, emit() {} });
  const entries = Array.from({ length: owners }, (_, number) => {
    return { record: recordOf(number), absentSeconds: 0, generation: 1, version: number === 0 ? LARGE : 1 };
  });
  const receive = (peer: number, at: number, messages: readonly Message[]): string[] => {
    now = at;
    const sender = recordOf(peer);
    const sent = node.receive("stream", sender.address, { sender, messages });
    const wants = sent.flatMap(({ packet }) => packet.messages).flatMap((each) => ("wants" in each ? each.wants : []));
    return wants.map(({ owner }) => owner);
  };
  let version = 0;
  const requests = (
    peer: number,
    at: number,
    message: Message = { type: "digest", cover: [], entries, reply: false },
  ) => {
    // A truncated response has at least one delta.
    const deltas = message.type === "end" && message.more ? [pieceOf("n0", ++version)] : [];
    return receive(peer, at, [...deltas, message]).length > 0;
  };
  const tick = (at: number) => {
    now = at;
    node.tick();
    return node.isCatchingUp;
  };
  return { requests, receive, tick };
}

describe("a node that is catching up", () => {
  const MORE: Message = { type: "end", more: true };

  it("fetches a large backlog from one peer and switches peers after a timeout", () => {
    const { requests } = joiner(300);
    expect([requests(1, 0), requests(2, 500), requests(1, 1000, MORE), requests(2, 2500)]).to.deep.equal([
      true,
      false,
      true,
      false,
    ]);
    expect([requests(2, 3500), requests(1, 3600, MORE), requests(2, 3700, MORE)]).to.deep.equal([true, false, true]);
  });

  it("keeps the owners that it has not requested yet while the transfer continues", () => {
    const { requests, tick } = joiner(1000);
    requests(1, 0);
    requests(1, 9500, MORE);
    tick(10_000);
    // One request has at most 512 positions, so a complete response is followed by a request for the other owners.
    expect(requests(1, 10_100, { type: "end", more: false })).to.equal(true);
  });

  it("requests the owners that a shortened request left out", () => {
    const { requests } = joiner(100);
    requests(1, 0);
    const complete: Message = { type: "end", more: false };
    expect([requests(1, 10, MORE), requests(1, 20, complete), requests(1, 30, complete)]).to.deep.equal([
      true,
      true,
      false,
    ]);
  });

  it("reports the backlog of a single owner until its responses stop", () => {
    const { requests, tick } = joiner(2);
    requests(1, 0);
    expect(tick(100)).to.equal(false);
    requests(1, 200, MORE);
    expect([tick(300), tick(2100), tick(2200)]).to.deep.equal([true, true, false]);
  });

  it("fetches a small backlog from any peer that has it", () => {
    const { requests } = joiner(100);
    expect([requests(1, 0), requests(2, 500)]).to.deep.equal([true, true]);
  });

  it("continues only one of two responses that repeat each other", () => {
    const { requests, receive } = joiner(2);
    expect([requests(1, 0), requests(2, 500)]).to.deep.equal([true, true]);
    const response = [pieceOf("n0", 1), MORE];
    expect([receive(1, 600, response), receive(2, 700, response)]).to.deep.equal([["n0", "n1"], []]);
  });
});
