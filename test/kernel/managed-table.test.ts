import { expect } from "chai";
import { openLedgerFiles } from "../../agent/ledger-files.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { ManagedTable } from "../../kernel/packet-path/drift/managed-table.ts";
import { HOOKS } from "../../kernel/packet-path/hooks.ts";
import { PORTS } from "../../kernel/packet-path/rules/agent-fields.ts";
import { addToSet } from "../../kernel/packet-path/rules/agent-statements.ts";
import { addChain, addRule, buildChain, deleteChain } from "../../kernel/packet-path/rules/commands.ts";
import { DESTINATION } from "../../kernel/packet-path/rules/fields.ts";
import { addSet } from "../../kernel/packet-path/rules/sets.ts";
import { counter, is, leaveChain } from "../../kernel/packet-path/rules/statements.ts";
import { probe } from "../../kernel/sockets/probe.ts";
import { createIpvsFirewall } from "../../l4lb/dataplanes/ipvs-firewall.ts";
import { parseIp, parsePrefix } from "../../lib/address.ts";
import { systemClock } from "../../lib/clock.ts";
import { FakeDisk } from "../fake-kernel/files.ts";
import { NamespaceLab } from "../support/kernel/namespace-lab.ts";
import { RULESET_DAMAGE, Ruleset } from "../support/kernel/ruleset.ts";
import { needsRoot } from "../support/needs-root.ts";
import { REPLY_MS } from "../support/wait.ts";

const TABLE = { family: "inet", name: "t" } as const;
const buildContents = (port: number) => [
  addSet(TABLE, { name: "fixed", key: ["ipv4_addr"] }, [["192.0.2.1"]]),
  addSet(TABLE, { name: "seen", key: ["ipv4_addr"], dynamic: {} }),
  addChain(TABLE, "out", HOOKS.isolation.output),
  addRule(TABLE, "out", [is(PORTS.tcp.destination, port), counter, addToSet([DESTINATION[4]], "seen")]),
];
const CONTENTS = buildContents(80);

describe("a managed table", () => {
  let kernel: Kernel;
  let ruleset: Ruleset;
  let close = () => {};

  beforeEach(function () {
    needsRoot.call(this);
    const namespaces = new NamespaceLab();
    kernel = namespaces.open("host").kernel;
    ruleset = new Ruleset(kernel);
    close = () => namespaces.close();
  });
  afterEach(() => close());

  it("repairs the rules that support IPVS", () => {
    const firewall = createIpvsFirewall(kernel);
    firewall.prepare([]);
    const before = ruleset.describe();
    for (const [name, damage] of Object.entries(RULESET_DAMAGE)) {
      ruleset.load(damage(ruleset));
      firewall.prepare([]);
      expect([ruleset.describe(), firewall.prepare([])], name).to.deep.equal([before, []]);
    }
  });

  it("repairs the rules that support IPVS after a restart, and adopts intact ones", () => {
    const files = new FakeDisk().files();
    files.makeDirectory("/run");
    const restart = () => createIpvsFirewall(kernel, openLedgerFiles(files, "/run")).prepare([]);
    restart();
    const before = ruleset.describe();
    for (const [name, damage] of Object.entries(RULESET_DAMAGE)) {
      ruleset.load(damage(ruleset));
      restart();
      expect([ruleset.describe(), restart()], name).to.deep.equal([before, []]);
    }
    files.replace("/run/chains-inet-dcos_l4lb_ipvs.json", "{");
    expect(restart()).to.deep.equal([]);
  });

  it("marks a replaced rule, but not a chain that was created again in another encoding", () => {
    const chain = buildChain({ family: "ip", name: "t" }, "shared", [
      [is(DESTINATION[4], parsePrefix("9.0.0.0/8")), leaveChain],
    ]);
    const table = new ManagedTable(kernel.nftables, "t", { family: "ip" });
    const isAltered = () => table.inspect()?.chains.some((each) => each.isAltered);
    const readRules = () => kernel.nftables.digest("ip", "t")?.rules.get("shared");
    ruleset.load(["add table ip t", ...chain].join("\n"));
    const compiled = readRules();
    expect(isAltered()).to.equal(false);
    kernel.nftables.run([deleteChain({ family: "ip", name: "t" }, "shared"), ...chain]);
    expect(readRules()).not.to.equal(compiled);
    expect(isAltered()).to.equal(false);
    ruleset.load("flush chain ip t shared\nadd rule ip t shared ip daddr 10.0.0.0/8 return");
    expect(isAltered()).to.equal(true);
    ruleset.load(`delete table ip t\nadd table ip t\n${chain.join("\n").replace("9.0", "11.0")}`);
    expect(isAltered()).to.equal(true);
  });

  for (const isLarge of [false, true])
    describe(isLarge ? "that is large" : "that is small", () => {
      let table: ManagedTable;
      beforeEach(() => {
        table = new ManagedTable(kernel.nftables, "t", { isLarge });
        expect(table.put(CONTENTS)).to.equal("written");
      });
      afterEach(() => table.close());

      it("repairs each kind of damage once", () => {
        const before = ruleset.save();
        const damages = { ...RULESET_DAMAGE, "a new element": () => "add element inet t fixed { 192.0.2.2 }" };
        for (const [name, damage] of Object.entries<(ruleset: Ruleset) => string>(damages)) {
          ruleset.load(damage(ruleset));
          const outcomes = [table.hasDrift(), table.put(CONTENTS), table.put(CONTENTS), ruleset.save()];
          expect(outcomes, name).to.deep.equal([true, "repaired", "unchanged", before]);
        }
      });

      it("undoes the reload of an outdated ruleset", () => {
        const saved = ruleset.save();
        for (const contents of [buildContents(81), []]) {
          table.put(contents);
          const wanted = ruleset.save();
          ruleset.load(saved);
          expect(table.hasDrift()).to.equal(true);
          table.put(contents);
          expect([table.hasDrift(), ruleset.save()]).to.deep.equal([false, wanted]);
        }
      });

      it("ignores traffic, other tables and its owner's changes", async () => {
        table.change(1, () => kernel.nftables.run(["add element inet t fixed { 192.0.2.2 }"]));
        kernel.apply([{ do: "link.set", dev: "lo", set: { up: true } }]);
        await probe({ kernel, clock: systemClock }, parseIp("127.0.0.1"), 80, REPLY_MS);
        ruleset.load("add table inet other");
        expect(ruleset.save()).to.include("packets 1 ").and.include("127.0.0.1");
        expect(table.hasDrift()).to.equal(false);
      });
    });
});
