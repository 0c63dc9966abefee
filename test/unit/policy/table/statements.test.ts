import { expect } from "chai";
import { CLIENT, SERVER, SERVER_PORT } from "../../../../kernel/packet-path/rules/agent-fields.ts";
import { PROTOCOL } from "../../../../kernel/packet-path/rules/fields.ts";
import { parsePrefix } from "../../../../lib/address.ts";
import { rangeOf } from "../../../../policy/table/keys.ts";
import { sharedChain } from "../../../../policy/table/objects.ts";
import { KNOWN } from "../../../../policy/table/sets.ts";
import {
  accept,
  between,
  drop,
  goto,
  inRange,
  inSet,
  isProtocol,
  jump,
  notInSet,
} from "../../../../policy/table/statements.ts";

describe("the policy table's statements", () => {
  it("give a chain a stable name", () => {
    const target = { name: "next", rules: [] };
    const { name } = sharedChain("ingress", [
      [isProtocol("tcp"), between(SERVER_PORT, 80, 80), inSet([CLIENT[4]], KNOWN[4]), accept],
      [isProtocol("udp"), between(SERVER_PORT, 100, 200), notInSet([SERVER[6], PROTOCOL], KNOWN[6]), jump(target)],
      [inRange(CLIENT, rangeOf(parsePrefix("10.0.0.0/8"))), inRange(SERVER, rangeOf(parsePrefix("fd00::1/128")))],
      [goto(target)],
      [drop],
    ]);
    expect(name).to.equal("ingress_56bb90f28a88f7d2e76e7c68");
  });
});
