import { expect } from "chai";
import { buildAddCommands, type FirewallTable, planRemoval, staleOwnerFilter } from "../../../firewall/commands.ts";

const TABLE: FirewallTable = {
  family: "ip",
  name: "t",
  sets: [
    { name: "m", key: ["ipv4_addr"], data: "verdict" },
    { name: "macs", key: ["ifname", "ether_addr"] },
    { name: "links", key: ["ifname"] },
    { name: "services", key: ["ipv4_addr", "inet_proto", "inet_service"] },
    { name: "hosts", key: ["ipv6_addr"] },
  ],
  listChains: () => [],
  describe: ({ key }) => key.join(),
};
const OWNER = { network: "dcos", containerId: "web-1", ifname: "eth0" };
const held = (key: string, chain: string, comment: string) => ({
  set: "m",
  key: [key],
  data: [`goto ${chain}`],
  comment,
});

function describeRemoval(...input: Parameters<typeof planRemoval>) {
  const removal = planRemoval(...input);
  return { ...removal, commands: removal.commands.map(String) };
}

describe("firewall commands", () => {
  it("quote possible nft keywords but not addresses or verdicts", () => {
    const elements = [
      { set: "macs", key: ["drop", "02:00:00:00:00:05"], data: [] },
      { set: "links", key: ["tcp"], data: [] },
      { set: "services", key: ["10.0.0.1", "tcp", "80"], data: [] },
      { set: "hosts", key: ["fd01::1"], data: [] },
    ];
    const entry = { table: TABLE, owner: OWNER, chains: [], elements, addresses: [], conflicts: [] };
    expect(buildAddCommands(entry, []).map(String)).to.deep.equal([
      'create element ip t macs { "drop" . 02:00:00:00:00:05 comment "dcos web-1 eth0" }',
      'create element ip t links { "tcp" comment "dcos web-1 eth0" }',
      'create element ip t services { 10.0.0.1 . tcp . 80 comment "dcos web-1 eth0" }',
      'create element ip t hosts { fd01::1 comment "dcos web-1 eth0" }',
    ]);
  });

  it("delete a chain and its revision marker with the last referring element", () => {
    const elements = [
      held("10.0.0.1", "net-24", "a"),
      held("10.0.0.2", "net-24", "b"),
      held("10.0.0.3", "net-25", "a"),
    ];
    const existingChains = ["base", "net-24", "net-24.plain", "net-25", "net-25.0f", "net-25.0f-1"];
    expect(describeRemoval(TABLE, elements, existingChains, ({ comment }) => comment === "a")).to.deep.equal({
      commands: [
        "delete element ip t m { 10.0.0.1 }",
        "delete element ip t m { 10.0.0.3 }",
        "delete chain ip t net-25",
        "delete chain ip t net-25.0f",
      ],
      remainingChains: ["base", "net-24", "net-24.plain", "net-25.0f-1"],
    });
  });

  it("delete a table that is or becomes empty", () => {
    const gone = { commands: ["delete table ip t"], remainingChains: undefined };
    expect(describeRemoval(TABLE, [held("10.0.0.1", "net-24", "a")], ["net-24"], () => true)).to.deep.equal(gone);
    expect(describeRemoval(TABLE, [], [], () => true)).to.deep.equal(gone);
  });

  it("match stale elements only on the exact network", () => {
    const gone = staleOwnerFilter("dcos", [{ containerId: "web-1", ifname: "eth0" }]);
    const comments = ["dcos web-1 eth0", "dcos web-1 eth1", "dcos web-10 eth0", "dcos2 web-2 eth0", "dcos", undefined];
    const stale = comments.filter((comment) => gone({ set: "m", key: [], data: [], comment }));
    expect(stale).to.deep.equal(["dcos web-1 eth1", "dcos web-10 eth0"]);
  });
});
