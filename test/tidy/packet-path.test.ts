import { expect } from "chai";
import { checkPacketPath } from "./packet-path.ts";

const check = (path: string, text: string) => checkPacketPath([{ path, text }]);

const VIOLATIONS = [
  'const hook = "type filter hook input priority -5";',
  "const hook = { priority: LATE } as Hook;",
  "const FILTER_PRIORITY = -4;",
  "const rule = { family, priority: 32_000 };",
  "const RELAY_MARK = 0xdc050035;",
  "connect({ bypassMark: 7 });",
  "const TABLE = 62_172;",
  "kernel.routes({ table: 42 });",
  "rules.filter(({ table }) => table === 42);",
  'const command = "add rule inet dcos_x input drop";',
  "const command = `flush chain $" + "{table} input`;",
  "kernel.nftables.run(commands);",
  'import { textStatement } from "../kernel/packet-path/rules/syntax.ts";',
  'import { externalSyntax } from "../kernel/packet-path/rules/external.ts";',
  'import { expression } from "../kernel/nft/expression.ts";',
  'import { encodeRule } from "../kernel/nft/batch.ts";',
];

describe("the packet path rule", () => {
  for (const text of VIOLATIONS)
    it(`rejects ${text} in a feature, but not in the owner, a test or a comment`, () => {
      expect(check("overlay/a.ts", text)).to.have.length(1);
      expect(check("kernel/packet-path/a.ts", text.replace("../kernel", ".."))).to.deep.equal([]);
      expect(check("test/a.ts", text)).to.deep.equal([]);
      expect(check("overlay/a.ts", `// ${text}`)).to.deep.equal([]);
    });

  it("accepts registered numbers, the builder's types and unrelated words", () => {
    const text = [
      'import type { Rule } from "../kernel/packet-path/rules/syntax.ts";',
      "const rule = { table: AGENT_TABLE, priority: RULE_PRIORITIES.overlay };",
      'const TABLE = "filter";',
      "const MAX_TABLE = 262_139;",
      'const record = { type: "SRV", priority: 1 };',
      "new ReadableStream(source, { highWaterMark: 0 });",
    ].join("\n");
    expect(check("overlay/a.ts", text)).to.deep.equal([]);
  });

  it("lets only the host ports and their records pass on external syntax", () => {
    const text = 'import { externalSyntax } from "../kernel/packet-path/rules/external.ts";';
    expect(check("firewall/portmap-rules.ts", text)).to.deep.equal([]);
    expect(check("firewall/masquerade.ts", text)).to.have.length(1);
  });
});
