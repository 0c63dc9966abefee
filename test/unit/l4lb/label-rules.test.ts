import { expect } from "chai";
import { listOverlayRanges } from "../../../cluster/allocation/network-ranges.ts";
import { type Fact, factName, type NodeBody } from "../../../facts/fact.ts";
import { FactView } from "../../../facts/view.ts";
import type { Task } from "../../../inventory/task.ts";
import { VIP_FINDINGS } from "../../../l4lb/agent/findings.ts";
import { VIP_STATE } from "../../../l4lb/agent/state.ts";
import { formatVip } from "../../../l4lb/label.ts";
import { LabelRules } from "../../../l4lb/label-rules.ts";
import { VipTable } from "../../../l4lb/table.ts";
import { formatIp, parseIp, parsePrefix } from "../../../lib/address.ts";
import { Bindings } from "../../../lib/net/bindings.ts";
import { selectReserved } from "../../../services/claims/agent/reserved.ts";
import { createBidReader } from "../../../services/claims/bids.ts";
import { assignmentFact, nodeFact, sampleTask, taskFact } from "../../support/cluster/facts.ts";

function node(id: string, fields: Partial<NodeBody>): Fact {
  const fact = nodeFact(id);
  return { ...fact, body: { ...fact.body, name: id, ...fields } };
}

function task(id: string, framework: string, vips: readonly string[], more: Partial<Task> = {}): Fact {
  const ports = [{ protocol: "tcp", container: 80, vips }] as const;
  const addresses = [{ address: "9.0.1.6" }, { address: "fd01:b::6" }];
  return taskFact("n1", sampleTask({ id, framework: { id: framework, name: framework }, addresses, ports, ...more }));
}

const N2 = node("n2", {
  addresses: ["10.8.0.2"],
  publicAddresses: ["203.0.113.2"],
  reserved: {
    interfaces: ["10.8.0.2/24", "fd08::2/64", "172.17.0.1/16"],
    dns: ["198.51.100.1", "fd01:d::c633:6401"],
    upstreams: ["192.0.2.53"],
  },
});

/** The table of node `n1`, wired as in the agent. */
class Bench {
  readonly view = new FactView();
  readonly rules = new LabelRules({
    snapshot: () => this.view.snapshot(),
    bindings: () => this.view.ownership.bindings,
    overlayRanges: () => listOverlayRanges({ facts: { view: this.view }, self: { id: "n1" } as never }),
  });
  readonly table = new VipTable({
    node: "n1",
    addresses: ["10.0.0.1"],
    pools: { 4: { min: parseIp("11.0.0.0"), max: parseIp("11.0.0.254") }, 6: undefined },
    drainMs: 5000,
    now: () => 1000,
    rules: this.rules,
  });

  constructor(...facts: readonly Fact[]) {
    this.view.followClaims({ readBids: createBidReader(false) });
    for (const fact of [node("n1", {}), ...facts]) this.put(fact);
    this.table.begin(this.view.snapshot());
    this.view.subscribe((delta) => {
      this.rules.change(delta);
      this.table.change(delta);
    });
  }

  put(...facts: readonly Fact[]): void {
    this.view.apply(facts.map((fact) => ({ type: "put", fact })));
  }

  drop(fact: Fact): void {
    this.view.apply([{ type: "remove", owner: fact.owner, name: factName(fact) }]);
  }

  bind(all: Record<string, string>): void {
    const bindings = Object.entries(all).map(([target, text]) => ({ target, frameworks: text.split(",") }));
    this.view.setBindings(new Bindings(bindings));
    this.table.tick();
  }

  served = () =>
    [...this.table.rows].map(({ vip, members }) => `${formatVip(vip)} ${members.map((m) => m.fact.body.id)}`);
  problems = () => [...this.table.problems()].join("\n");
}

describe("VIP label rules", () => {
  const macvlan = task("db", "red", [], {
    addresses: [{ address: "100.64.0.5" }],
    agent: { id: "S9", addresses: ["100.64.9.9"] },
  });
  const cluster = [N2, assignmentFact("n1", "n1", 1), macvlan];

  for (const [address, reason] of Object.entries({
    "10.8.0.2": "an address of node n2",
    "fd08::2": "an address of node n2",
    "203.0.113.2": "an address of node n2",
    "172.17.0.1": "an address of node n2",
    "198.51.100.1": "an address of the DNS server",
    "fd01:d::c633:6401": "an address of the DNS server",
    "9.0.77.5": "in network dcos (9.0.0.0/8)",
    "44.128.0.9": "in the tunnel endpoint range (44.128.0.0/20)",
    "100.64.0.5": "the address of task db of app.red",
    "100.64.9.9": "the address of a host that runs tasks",
  })) {
    it(`refuse ${address} even if it is bound to the framework`, () => {
      const bench = new Bench(...cluster, task("t", "blue", [`${address}:80`, "/ok:80"]));
      bench.bind({ [`${address}/${address.includes(":") ? 128 : 32}`]: "blue" });
      expect(bench.served()).to.deep.equal(["tcp ok.blue:80 t"]);
      expect(bench.problems()).to.equal(
        `task t of app.blue: VIP label "${address}:80" is refused: ${address} is ${reason}`,
      );
    });
  }

  for (const [address, range, reason] of [
    ["10.8.0.99", "10.8.0.96/28", "in the network 10.8.0.0/24 of node n2"],
    ["fd08::99", "fd08::/64", "in the network fd08::/64 of node n2"],
    ["172.17.0.9", "172.17.0.9/32", "in the network 172.17.0.0/16 of node n2"],
    ["192.0.2.53", "192.0.2.53/32", "a DNS upstream of node n2"],
  ] as const) {
    it(`allow ${address} only with a binding inside its network`, () => {
      const bench = new Bench(...cluster, task("t", "blue", [`${address}:80`]));
      bench.bind({ "0.0.0.0/0": "blue", "::/0": "blue" });
      expect(bench.problems()).to.include(`${address} is ${reason}`);
      bench.bind({ [range]: "blue" });
      expect([bench.served().length, bench.problems()]).to.deep.equal([1, ""]);
      bench.bind({ [range]: "Blue" });
      expect(bench.problems()).to.include(`${range} is bound to group "Blue"`);
      expect(bench.served()).to.deep.equal([]);
    });
  }

  describe("in a network that nodes probe", () => {
    const ADDRESS = "172.17.0.9";
    const claimant = task("t", "blue", [`${ADDRESS}:80`]);
    let version = 1;
    function prober(id: string, result?: "used" | "unused", gateways: string[] = []): Fact {
      const probed = { used: [], unused: [], ...(result && { [result]: [ADDRESS] }) };
      const reserved = { interfaces: ["172.17.0.1/16"], dns: [], upstreams: [], gateways, probed };
      return { ...node(id, { reserved }), version: ++version };
    }
    const outcome = (bench: Bench) =>
      bench.served().length > 0 ? "served" : bench.rules.checkAddress(parseIp(ADDRESS))?.kind;

    it("wait for every live node", () => {
      const bench = new Bench(prober("n2", "unused"), prober("n3"), claimant);
      expect(outcome(bench)).to.equal("unverified");
      bench.view.apply([{ type: "owner", owner: "n3", liveness: "unreachable" }]);
      expect(outcome(bench)).to.equal("served");
    });

    it("keep a virtual IP while a new node probes, but not after a host has answered", () => {
      const bench = new Bench(prober("n2", "unused"), claimant);
      bench.put(prober("n3"));
      expect(outcome(bench)).to.equal("served");
      bench.put(prober("n3", "used"));
      expect(outcome(bench)).to.equal("displaced");
      bench.put(prober("n3"));
      expect(outcome(bench)).to.equal("unverified");
    });

    it("refuse a gateway that does not answer, unless it is bound", () => {
      const bench = new Bench(prober("n2", "unused", [ADDRESS]), claimant);
      expect(outcome(bench)).to.equal("reserved");
      bench.bind({ [`${ADDRESS}/32`]: "blue" });
      expect(outcome(bench)).to.equal("served");
    });

    it("need a new probe after the label was gone", () => {
      const bench = new Bench(prober("n2", "unused"), claimant);
      bench.drop(claimant);
      bench.rules.retain(new Set());
      bench.put(prober("n2"), claimant);
      expect(outcome(bench)).to.equal("unverified");
    });
  });

  it("refuse an IPv4 address in IPv6 form", () => {
    expect(new Bench(task("t", "blue", ["[::ffff:10.0.0.1]:80"])).problems()).to.include("not a routable unicast");
  });

  it("follow nodes, overlays and containers that appear and disappear", () => {
    for (const [address, fact] of [
      ["10.8.0.2", N2],
      ["9.0.77.5", assignmentFact("n1", "n1", 1)],
      ["100.64.0.5", macvlan],
    ] as const) {
      const claimant = task("t", "blue", [`${address}:80`]);
      const bench = new Bench(claimant);
      for (let round = 0; round < 2; round++) {
        expect([bench.served(), bench.problems()]).to.deep.equal([[`tcp ip ${address}:80 t`], ""]);
        bench.put(fact);
        expect([bench.served(), bench.problems().includes("is refused")], address).to.deep.equal([[], true]);
        bench.drop(fact);
      }
      bench.put(fact);
      bench.drop(claimant);
      expect(bench.problems()).to.equal("");
    }
  });

  it("keep protecting a node that is unreachable", () => {
    const bench = new Bench(N2, task("t", "blue", ["10.8.0.2:80"]));
    bench.view.apply([{ type: "owner", owner: "n2", liveness: "unreachable" }]);
    expect(bench.served()).to.deep.equal([]);
  });

  it("limit literal addresses, but not names, to the allowed ranges", () => {
    const bench = new Bench(task("t", "blue", ["1.2.3.4:80", "1.2.4.4:80", "[fd05::1]:80", "/ok:80"]));
    bench.rules.setAllowedRanges([parsePrefix("1.2.3.0/24")]);
    bench.bind({ "1.2.4.4/32": "blue" });
    expect(bench.served().sort()).to.deep.equal(["tcp ip 1.2.3.4:80 t", "tcp ok.blue:80 t"]);
    expect(bench.problems()).to.include("1.2.4.4 is outside l4lb_label_ranges (1.2.3.0/24)");
    bench.rules.setAllowedRanges([]);
    bench.table.tick();
    expect(bench.served()).to.have.length(4);
  });

  const ZONE = "l4lb.thisdcos.directory";
  for (const [first, firstLabel, second, secondLabel, target] of [
    ["blue", "/db.prod:80", "prod.blue", "/db:80", `db.prod.blue.${ZONE}`],
    ["red", "/db:80", "Red", "/db:80", `db.red.${ZONE}`],
    ["red", "1.2.3.4:80", "blue", "1.2.3.4:80", "1.2.3.0/24"],
    ["red", "[fd05::1]:80", "blue", "fd05::1:80", "fd05::/64"],
  ] as const) {
    it(`refuse ${secondLabel} of ${second} after ${firstLabel} of ${first}, unless a binding decides`, () => {
      const bench = new Bench(task("a", first, [firstLabel]), task("b", second, [secondLabel]));
      const members = () => bench.served().map((row) => row.split(" ").at(-1)?.split(",").sort().join());
      expect(members()).to.deep.equal(["a"]);
      expect(bench.problems())
        .to.include(`task b of app.${second}: VIP label "${secondLabel}" is refused: the virtual IP `)
        .and.include(`belongs to app.${first}`);
      bench.bind({ [target]: `${first},${second}` });
      expect([members(), bench.problems()]).to.deep.equal([["a,b"], ""]);
      bench.bind({ [target]: second });
      expect(members()).to.deep.equal(["b"]);
      expect(bench.problems()).to.include(`task a of app.${first}: VIP label "${firstLabel}" is refused`);
      bench.bind({});
      expect(members()).to.deep.equal(["a"]);
    });
  }

  it("do not share a name among the groups that a wildcard lists", () => {
    const bench = new Bench(task("a", "red", ["/db:80"]), task("b", "Red", ["/db:80"]));
    bench.bind({ [`*.red.${ZONE}`]: "red,Red" });
    expect(bench.served()).to.deep.equal(["tcp db.red:80 a"]);
  });

  it("accept separate names, and separate ports of a literal address", () => {
    const bench = new Bench(task("a", "red", ["/db:80", "1.2.3.4:80"]), task("b", "blue", ["/db:80", "1.2.3.4:81"]));
    expect([bench.served().length, bench.problems()]).to.deep.equal([4, ""]);
  });

  it("keep the address of a name from another group's literal label", () => {
    const bench = new Bench(task("a", "red", ["/db:80"]));
    const ip = bench.table.assignment({ name: "db.red", family: 4 })?.address ?? parseIp("0.0.0.0");
    const body = { name: "db.red", address: formatIp(ip), since: 1 };
    bench.put({ kind: "vip", owner: "n1", key: "4/db.red", version: 1, observedAt: 1, body });
    bench.put(task("b", "blue", [`${formatIp(ip)}:80`]));
    expect(bench.served()).to.deep.equal(["tcp db.red:80 a"]);
    expect(bench.problems()).to.include("is not served: tcp db.red:80 has the same address");
  });

  it("tell a pool from a task that uses the framework name of pools", () => {
    const framework = { id: `balancer.${sampleTask().agent.id}.dcos-net`, name: "dcos-net" };
    const bench = new Bench(task("pool", "", ["/edge:80"], { framework }), task("b", "dcos-net", ["/edge:80"]));
    expect(bench.served()).to.deep.equal(["tcp edge.dcos-net:80 pool"]);
    bench.bind({ [`edge.dcos-net.${ZONE}`]: "sales" });
    expect(bench.served()).to.deep.equal(["tcp edge.dcos-net:80 pool"]);
  });

  it("name an idle literal virtual IP by its address, once for all of its rows", () => {
    const { table } = new Bench(task("t", "blue", ["1.2.3.4:80", "[fd05::1]:80"], { health: "unhealthy" }));
    const { degraded } = table.rows.totals;
    const totals = { degraded: [...degraded, ...degraded] };
    const report = { isSettled: true, totals, problems: () => table.problems() };
    const state = {
      ...VIP_STATE.provide(() => ({ problem: () => undefined, current: () => report }) as never),
    };
    const { vips } = VIP_FINDINGS.observe(state as never, undefined as never);
    expect(vips?.idle.map(({ vip }) => vip)).to.deep.equal(["1.2.3.4:80", "[fd05::1]:80"]);
  });

  it("get the uplink first, and no loopback, link-local or overlay address, from each node", () => {
    const addresses = [
      "docker0 172.17.0.1/16",
      "lo 127.0.0.1/8",
      "eth0 fe80::1/64",
      "m-dcos 9.0.1.1/25",
      "eth0 192.168.0.2/24",
    ]
      .map((text) => text.split(" "))
      .map(([dev, address = ""]) => ({ dev, address: parsePrefix(address) }));
    const upstreams = ["127.0.0.53:53", "[fd05::53]:53"].map((upstream) => ({ upstream }));
    const dns = { listening: ["198.51.100.1:53"], waiting: ["0.0.0.0:53"], forwarding: { zones: [{ upstreams }] } };
    const overlayRanges = [{ prefix: parsePrefix("9.0.0.0/8"), by: "network dcos" }];
    expect(selectReserved({ addresses, advertised: ["192.168.0.2"], overlayRanges, dns } as never)).to.deep.equal({
      interfaces: ["192.168.0.2/24", "172.17.0.1/16"],
      dns: ["198.51.100.1"],
      upstreams: ["fd05::53"],
    });
  });
});
