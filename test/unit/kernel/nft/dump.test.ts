import { expect } from "chai";
import type { Message, Netlink, Request } from "../../../../kernel/netlink/netlink.ts";
import { dumpUntilStable, readElements } from "../../../../kernel/nft/dump.ts";
import { FIELD_TYPES } from "../../../../kernel/nft/fields.ts";

const KEY = [FIELD_TYPES.ipv4_addr];

function attribute(type: number, payload: readonly number[]): number[] {
  return [4 + payload.length, 0, type, 0, ...payload];
}

/** Builds a dump message: nfgenmsg followed by a list of element keys. */
function answer(...keys: readonly (readonly number[])[]): Message {
  const elements = keys.flatMap((key) => attribute(1, attribute(1, attribute(1, key))));
  return { type: 0, flags: 0, sequence: 0, payload: Uint8Array.from([0, 0, 0, 0, ...attribute(3, elements)]) };
}

describe("reading set elements", () => {
  it("removes duplicates from the kernel's dump", () => {
    const answers = [answer([10, 0, 0, 1], [10, 0, 0, 2]), answer([10, 0, 0, 2], [10, 0, 0, 3])];
    const socket = {
      dump: <T>(_request: Request, decode: (message: Message) => T) => answers.map(decode),
    } as unknown as Netlink;
    const elements = readElements(socket, "inet", "t", "s", { key: KEY, data: undefined });
    expect(elements.map(({ key }) => key.join())).to.deep.equal(["10.0.0.1", "10.0.0.2", "10.0.0.3"]);
  });
});

describe("dumping a set during a resize", () => {
  const read = (...dumps: string[]) => dumpUntilStable(() => [...(dumps.shift() ?? "")], String).join("");

  it("retries, because a duplicate implies a skipped element", () => {
    expect(read("abca", "dcba", "never asked for")).to.equal("dcba");
  });

  it("returns the union of all attempts if the set never stabilizes", () => {
    expect(read("aa", "bb", "cc", "dd", "ee")).to.equal("abcd");
  });
});
