import { expect } from "chai";
import { onForwardingChange } from "../../kernel/changes.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { ManagedTable } from "../../kernel/packet-path/drift/managed-table.ts";
import { ownershipOf } from "../../kernel/packet-path/drift/ownership.ts";
import { createProtectedTable } from "../../kernel/packet-path/drift/protected-table.ts";
import { addChain, addRule } from "../../kernel/packet-path/rules/commands.ts";
import { drop } from "../../kernel/packet-path/rules/statements.ts";
import { openFake } from "../fake-kernel/kernel.ts";
import { NamespaceLab } from "../support/kernel/namespace-lab.ts";
import type { Namespace } from "../support/kernel/namespaces.ts";
import { hasProtectedTables } from "../support/kernel/release.ts";
import { needsRoot, skipBecause } from "../support/needs-root.ts";
import { silentLog } from "../unit/cluster/allocation/fixture.ts";

const TABLE = { family: "inet", name: "t" } as const;
const contents = (chain: string) => [addChain(TABLE, chain), addRule(TABLE, chain, [drop])];

describe("a protected table", () => {
  let host: Namespace;
  /** Stands for the agent. Closing it closes the owning socket. */
  let agent: Kernel;
  let close = () => {};
  const open = (isEnabled = true) => createProtectedTable(agent.nftables, "inet", "t", () => isEnabled);
  const shell = (script: string) => host.kernel.enter(() => Bun.spawnSync(["sh", "-ec", script]));
  const tables = () => shell("nft list tables").stdout.toString().trim();
  const chains = () => host.kernel.nftables.chains("inet", "t");
  const warnings: string[] = [];
  const log = { ...silentLog, warn: (event: string) => void warnings.push(event) };
  const restart = () => {
    agent.close();
    agent = host.kernel.within(host.netns);
  };

  beforeEach(function () {
    needsRoot.call(this);
    warnings.length = 0;
    const namespaces = new NamespaceLab();
    host = namespaces.open("host");
    agent = host.kernel.within(host.netns);
    close = () => {
      agent.close();
      namespaces.close();
    };
    const table = open();
    table.replace(contents("first"));
    if (!hasProtectedTables()) skipBecause(this, "protected nftables tables need Linux 6.9");
    expect(table.isProtected()).to.equal(true);
  });

  afterEach(() => close());

  it("survives a flush, and only its owner can change it", () => {
    expect(shell("nft add table ip other; nft flush ruleset").success).to.equal(true);
    expect(tables()).to.equal("table inet t");
    expect(shell("nft flush chain inet t first").stderr.toString()).to.include("Operation not permitted");
    agent.nftables.run(["add chain inet t direct"]);
    agent.nftables.run(["add chain inet t parsed { comment parsed ; }"]);
    expect(chains()).to.deep.equal(["first", "direct", "parsed"]);
  });

  it("outlives its owner, and the next owner replaces it", () => {
    restart();
    expect(chains()).to.deep.equal(["first"]);
    open().replace(contents("second"));
    shell("nft flush ruleset");
    expect([tables(), chains()]).to.deep.equal(["table inet t", ["second"]]);
  });

  it("announces when its socket gains the first protected table and loses the last one", () => {
    const ownership = ownershipOf(agent.nftables);
    const seen: boolean[] = [];
    ownership.subscribe(() => seen.push(ownership.hasTables()));
    const [first, second] = [open(), createProtectedTable(agent.nftables, "inet", "u", () => true)];
    second.replace([]);
    first.remove();
    expect([seen, ownership.hasTables()]).to.deep.equal([[], true]);
    second.release();
    second.claim();
    expect(seen).to.deep.equal([false, true]);
  });

  it("keeps its rules if the new ones are invalid", () => {
    expect(() => open().replace([addRule(TABLE, "missing", [drop])])).to.throw();
    expect([tables(), chains()]).to.deep.equal(["table inet t", ["first"]]);
  });

  it("can be replaced by encoded requests", () => {
    restart();
    open().replaceRaw(contents("raw").map((command) => command.toRequest()));
    shell("nft flush ruleset");
    expect(chains()).to.deep.equal(["raw"]);
  });

  /** Returns the number of rules in the table and in its copy after each transaction. */
  function recordSteps(action: () => void): (number | undefined)[][] {
    const steps: (number | undefined)[][] = [];
    const countRules = (name: string) => host.kernel.nftables.outline("inet", name)?.chains[0]?.rules.length;
    const unsubscribe = onForwardingChange(() => steps.push([countRules("t"), countRules("t_next")]));
    action();
    unsubscribe();
    return steps;
  }

  it("is replaced behind a copy, and no table is deleted while it has rules", () => {
    const table = open();
    table.claim();
    expect(recordSteps(() => table.replace(contents("second")))).to.deep.equal([
      [1, 1],
      [0, 1],
      [undefined, 1],
      [1, 1],
      [1, 0],
      [1, undefined],
    ]);
  });

  it("is recreated to change its protection, while a copy enforces the rules", () => {
    restart();
    expect(recordSteps(() => open(false).claim())).to.deep.equal([
      [1, 1],
      [0, 1],
      [1, 1],
      [1, 0],
      [1, undefined],
    ]);
    expect(shell("{ echo flush ruleset; nft list ruleset; } | nft -f -").stderr.toString()).to.equal("");
  });

  it("loses an emptied copy when the next owner claims it", () => {
    shell("nft add table inet t_next");
    restart();
    open().claim();
    expect([tables(), chains()]).to.deep.equal(["table inet t", ["first"]]);
  });

  it("gets the rules of its copy after an interrupted replacement", () => {
    agent.nftables.run(["flush table inet t"]);
    shell("nft 'add table inet t_next; add chain inet t_next second; add rule inet t_next second drop'");
    restart();
    open().claim();
    shell("nft flush ruleset");
    expect([tables(), chains()]).to.deep.equal(["table inet t", ["second"]]);
  });

  it("keeps all kinds of contents when a plain table is claimed and released", () => {
    open().remove();
    const many = Array.from({ length: 5000 }, (_, index) => `10.1.${index >> 8}.${index & 255} : goto second`);
    const table = `table inet t {
      set ranges { type ipv4_addr ; flags interval ; elements = { 10.0.0.0/24, 10.0.1.0/24, 10.0.3.1, 128.0.0.0/1 } }
      set pairs { type ipv6_addr . inet_service ; flags interval ; elements = { fd00::/64 . 1-9, fd00::/64 . 20 } }
      set seen { type ipv4_addr ; size 9 ; flags dynamic ; counter ; elements = { 10.0.0.1 counter packets 3 bytes 4 } }
      map targets { type ipv4_addr : verdict ; elements = { ${many.join(", ")} } }
      chain second { tcp dport { 22, 80-90 } ct state { new, related } counter packets 5 bytes 6 reject comment "text" ; }
      chain first {
        type filter hook forward priority -5 ; policy drop ;
        ip saddr @ranges ip daddr vmap @targets
        ip6 saddr . tcp dport @pairs accept
        add @seen { ip saddr }
      }
    }`;
    host.kernel.nftables.run([table]);
    const list = () =>
      shell("nft list table inet t")
        .stdout.toString()
        .replace(/^table .*\n(\tflags.*\n\n?)?/, "");
    const before = list();
    expect(before).to.include("10.1.19.135 : goto second");
    const managed = new ManagedTable(agent.nftables, "t", { protects: () => true });
    managed.reclaim(log);
    expect(warnings).to.deep.equal([]);
    shell("nft flush ruleset");
    expect(list()).to.equal(before);
    managed.release();
    expect(list()).to.equal(before);
    shell("nft flush ruleset");
    expect(tables()).to.equal("");
  });

  it("stays in effect and is logged as unprotected if it cannot be copied", () => {
    open().remove();
    shell("nft 'add table inet t; add quota inet t q 1 mbytes; add chain inet t c; add rule inet t c quota name q'");
    const managed = new ManagedTable(agent.nftables, "t", { protects: () => true });
    managed.reclaim(log);
    expect(warnings).to.deep.equal(["table is unprotected until its first update"]);
    expect([managed.isProtected(), tables(), chains()]).to.deep.equal([false, "table inet t", ["c"]]);
    managed.put(contents("next"));
    expect([managed.isProtected(), tables(), chains()]).to.deep.equal([true, "table inet t", ["next"]]);
  });

  it("is a plain table after its release, which other programs and saved rulesets can replace", () => {
    open().release();
    restart();
    expect(shell("{ echo flush ruleset; nft list ruleset; } | nft -f -").stderr.toString()).to.equal("");
    expect(chains()).to.deep.equal(["first"]);
    expect(shell("nft 'add table inet t; delete table inet t'").success).to.equal(true);
  });

  it("loses its protection if the setting is turned off", () => {
    open(false).replace(contents("plain"));
    shell("nft flush ruleset");
    expect(tables()).to.equal("");
  });

  it("makes a saved ruleset that contains it fail as a whole", () => {
    const { stderr } = shell("nft add table ip other; { echo flush ruleset; nft list ruleset; } | nft -f -");
    expect(stderr.toString()).to.include("Operation not permitted");
    expect(tables()).to.include("table ip other");
  });

  it("does not disturb iptables", () => {
    const script = "iptables-nft -A INPUT -j ACCEPT; iptables-nft-save | iptables-nft-restore; iptables-nft -F";
    expect(shell(script).exitCode).to.equal(0);
    expect(chains()).to.deep.equal(["first"]);
  });

  it("is removed after its owner has crashed, together with a leftover copy", () => {
    shell("nft add table inet t_next");
    restart();
    expect(new ManagedTable(host.kernel.nftables, "t").exists()).to.equal(true);
    new ManagedTable(host.kernel.nftables, "t").remove();
    expect(tables()).to.equal("");
  });
});

describe("a protected table on a kernel without the flags", () => {
  it("is a plain table", () => {
    const { nftables } = openFake();
    const table = createProtectedTable(nftables, "inet", "t", () => true);
    for (const chain of ["first", "second"]) table.replace(contents(chain));
    expect([table.isProtected(), nftables.chains("inet", "t")]).to.deep.equal([false, ["second"]]);
  });
});
