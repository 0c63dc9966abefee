import { expect } from "chai";
import { listDeparted } from "../../../../cluster/definition/contacts.ts";
import type { DefinitionReader } from "../../../../cluster/definition/record-set.ts";
import type { KnownMember } from "../../../../cluster/membership/member.ts";

describe("the departed nodes", () => {
  it("include a node that gossip has forgotten, but not one that has failed or returned", () => {
    const tombstones = ["forgotten-after-leave", "missed-leave", "returned"];
    const definition: DefinitionReader = {
      get: () => undefined,
      list: () => new Map(),
      records: () => [],
      recordsOf: () => [],
      record: ({ name: kind }, key) => {
        const value = tombstones.includes(key) ? undefined : "10.0.0.1:62501";
        return { kind, key, rank: [], version: 1, author: "a", value };
      },
    };
    const members = (
      [
        ["left", "left"],
        ["failed", "unreachable"],
        ["missed-leave", "unreachable"],
        ["returned", "alive"],
      ] as const
    ).map(([id, status]): KnownMember => ({ id, status, address: "10.0.0.1:62501", since: 0 }));
    const ids = [...members.map(({ id }) => id), "forgotten-after-leave", "forgotten-after-failure"];
    expect(listDeparted(definition, members, ids)).to.deep.equal(["left", "missed-leave", "forgotten-after-leave"]);
  });
});
