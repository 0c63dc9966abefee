import { expect } from "chai";
import { checkConntrackWrites } from "./conntrack.ts";

const WRITES = [
  "kernel.conntrack.delete(family, isStale);",
  "await table.deleteAsync(4, isStale);",
  "table.delete(ip.family, isStale);",
  "table.deleteUnanswered(family, isStale);",
  "const { delete: remove } = kernel.conntrack;",
  "this.#entries.update(tuple, change);",
  "table.update(tuple, { timeoutSeconds: 5 });",
  "new MessageWriter(IPCTNL_MSG_CT_NEW, flags);",
  'findFunction("bpf_ct_change_timeout");',
  'import { startRequest } from "../kernel/conntrack/entry.ts";',
  'import { CTA } from "../kernel/packet-path/conntrack/messages.ts";',
  'const { openConntrack } = await import("../kernel/packet-path/conntrack/client.ts");',
];
const OTHERS = [
  "kernel.conntrack.list(4);",
  "entries.get(tuple);",
  "routes.delete(family);",
  "hash.update(text);",
  'findFunction("bpf_skb_ct_lookup");',
  "// kernel.conntrack.delete(family, isStale);",
  'import { tupleKey } from "../kernel/conntrack/linux.ts";',
  'import { endFlows } from "../kernel/packet-path/conntrack/end-flows.ts";',
];

describe("the rule for conntrack writes", () => {
  const check = (path: string, text: string): string[] => checkConntrackWrites([{ path, text }]);

  for (const text of WRITES) {
    it(`rejects ${text} in a feature, but not in the owner or a test`, () => {
      expect(check("policy/a.ts", text)).to.have.length(1);
      expect([...check("kernel/packet-path/conntrack/a.ts", text), ...check("test/a.ts", text)]).to.deep.equal([]);
    });
  }

  it("rejects a write among the readers", () => {
    expect(check("kernel/conntrack/a.ts", "startRequest(IPCTNL_MSG_CT_DELETE, tuple);")).to.have.length(1);
  });

  it("accepts reads, the owner's functions and other objects' methods", () => {
    expect(OTHERS.flatMap((text) => check("policy/a.ts", text))).to.deep.equal([]);
  });
});
