import { expect } from "chai";
import type { Overlay } from "../../../cluster/networks/cluster.ts";
import { ManagedTable } from "../../../kernel/packet-path/drift/managed-table.ts";
import type { Command } from "../../../kernel/packet-path/rules/syntax.ts";
import { parsePrefix } from "../../../lib/address.ts";
import { buildIsolationCommands, ISOLATION_TABLE } from "../../../overlay/isolation.ts";
import { openFake } from "../../fake-kernel/kernel.ts";

function overlay(index: number, isolated: boolean): Overlay {
  return {
    name: `o${index}`,
    v4: { subnet: parsePrefix(`10.${index}.0.0/16`), nodeLength: 24 },
    v6: index % 2 === 0 ? { subnet: parsePrefix(`fd00:${index}::/64`), nodeLength: 80 } : undefined,
    isolated,
    enabled: true,
  };
}

const TUNNELS = ["vtep1024"];

const rules = (commands: readonly Command[]) =>
  commands.map(String).filter((command) => command.startsWith("add rule"));

describe("isolation", () => {
  it("needs no table when no overlay is isolated", () => {
    expect(buildIsolationCommands([overlay(1, false), overlay(2, false)], TUNNELS, [])).to.deep.equal([]);
  });

  it("has the same rules for two overlays and for sixty: only sets grow", () => {
    const many = Array.from({ length: 60 }, (_, index) => overlay(index, index % 3 === 0));
    expect(rules(buildIsolationCommands(many, TUNNELS, []))).to.deep.equal(
      rules(buildIsolationCommands([overlay(1, true), overlay(2, false)], TUNNELS, [])),
    );
  });

  it("has the same rules for three closed or internal overlays and for 250", () => {
    const build = (length: number) => {
      const overlays = Array.from({ length }, (_, at) => ({
        ...overlay(at, false),
        closed: true,
        internal: at % 3 !== 0,
      }));
      return rules(buildIsolationCommands(overlays, TUNNELS, []));
    };
    expect(build(250)).to.deep.equal(build(3)).and.not.be.empty;
  });

  it("covers both bridges of every overlay", () => {
    const commands = buildIsolationCommands([overlay(1, true), overlay(2, false)], TUNNELS, []).join("\n");
    expect(commands).to.include('bridges { type ifname ; elements = { "m-o1", "d-o1", "m-o2", "d-o2" } ; }');
    expect(commands).to.include('isolated_bridges { type ifname ; elements = { "m-o1", "d-o1" } ; }');
    expect(commands).to.include('"d-o1" . 10.1.0.0/16');
  });

  it("replaces or removes the table whether or not it exists", () => {
    const { nftables } = openFake();
    const commands = buildIsolationCommands([overlay(1, true)], TUNNELS, []);
    const put = (contents: readonly Command[]) => new ManagedTable(nftables, ISOLATION_TABLE).put(contents);
    put(commands);
    const first = nftables.table("inet", ISOLATION_TABLE);
    put(commands);
    expect(nftables.table("inet", ISOLATION_TABLE)).to.equal(first);
    expect([put([]), put([])]).to.deep.equal(["removed", "unchanged"]);
    expect(nftables.table("inet", ISOLATION_TABLE)).to.equal(undefined);
  });
});
