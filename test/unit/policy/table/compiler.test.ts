import { expect } from "chai";
import { parseIp, parsePrefix } from "../../../../lib/address.ts";
import { parsePolicy } from "../../../../policy/document.ts";
import type { Subject } from "../../../../policy/model.ts";
import { type CompilerInput, TableCompiler } from "../../../../policy/table/compiler.ts";
import { formatRules, type TableChange } from "../../../../policy/table/objects.ts";
import type { NodeAddresses, Site } from "../../../../policy/table/site.ts";
import { byLevel } from "../../../support/level.ts";
import { PolicyGenerator } from "../../../support/policy/policy-generator.ts";
import { seededRandom } from "../../../support/random.ts";
import { SEED } from "../../../support/seed.ts";

const SITE: Site = {
  node: "n1",
  networks: [{ name: "dcos", bridges: ["m-dcos"], ranges: ["9.0.0.0/8", "fd01::/64"].map(parsePrefix) }],
  tunnels: ["vtep1024"],
  hasIpvs: false,
  dns: [],
};
const OTHER = { name: "other", bridges: ["m-other"], ranges: [parsePrefix("12.0.0.0/8")] };
const SITES: readonly Site[] = [
  SITE,
  { ...SITE, networks: [OTHER, ...SITE.networks] },
  { ...SITE, networks: [OTHER], hasIpvs: true },
  { ...SITE, networks: [{ ...OTHER, ranges: [parsePrefix("9.0.0.0/30")] }], dns: [parseIp("198.51.100.1")] },
];
const nodeAt = (address: string): NodeAddresses => ({ own: [parseIp(address)], gateways: [] });
const NODES = new Map([1, 2].map((number) => [`n${number}`, nodeAt(`10.0.0.${number}`)]));

function workload(number: number, node: string, identity: Partial<Subject>): Subject {
  const addresses = [`9.0.0.${number}`, `fd01::${number}`];
  return { id: `w${number}`, node, network: "dcos", addresses, groups: [], labels: {}, ports: [], ...identity };
}

function compile(compiler: TableCompiler, input: CompilerInput, site = SITE): TableChange {
  Array.from(compiler.update(input, site));
  return compiler.takeChange(false);
}

/** Applies a change to a list of objects, and fails where the kernel would reject it. */
function applyChange(objects: Set<string>, change: TableChange): Set<string> {
  const add = (line: string) => expect(objects.size, line).to.be.below(objects.add(line).size);
  const remove = (prefix: string) => {
    const found = [...objects].filter((line) => `${line} `.startsWith(`${prefix} `));
    expect(found, prefix).not.to.deep.equal([]);
    for (const line of found) objects.delete(line);
  };
  for (const { name } of change.addedSets) add(name);
  for (const { name } of change.refilledChains) remove(name);
  for (const { name, rules } of [...change.addedChains, ...change.refilledChains])
    add(`${name} ${Bun.hash(formatRules(rules))}`);
  for (const { set, removed, added } of change.elements) {
    for (const key of removed) remove(`${set.name} ${key}`);
    for (const [key, verdict] of added) add(`${set.name} ${key} ${verdict}`);
  }
  for (const name of [...change.removedChains, ...change.removedSets]) remove(name);
  return objects;
}

describe("the policy compiler", () => {
  it("compiles no workload again when the nodes get the gateways of a new network", () => {
    const policies = [parsePolicy({ name: "all", tasks: {}, ingress: [] })];
    const nodes = new Map([...NODES].map(([id, node], at) => [id, { ...node, gateways: [parseIp(`12.0.${at}.1`)] }]));
    const countSteps = (count: number): number => {
      const workloads = Array.from({ length: count }, (_, index) => workload(index + 1, `n${1 + (index % 2)}`, {}));
      const compiler = new TableCompiler(SITE);
      compile(compiler, { policies, workloads, nodes: NODES });
      return [...compiler.update({ policies, workloads, nodes }, SITES[1])].length;
    };
    expect(countSteps(100)).to.equal(countSteps(10));
  });

  const db = parsePolicy({ name: "db", tasks: { name: "db" }, ingress: [{ from: [{ name: "web" }] }] });
  const web = parsePolicy({ name: "web", tasks: { name: "web" }, egress: [{ to: [{ name: "db" }] }] });
  const input = {
    policies: [db, web],
    workloads: ["db", "web"].map((name, at) => workload(at + 1, "n1", { name })),
    nodes: NODES,
  };
  const compileNext = (next: Partial<CompilerInput>) => {
    const compiler = new TableCompiler(SITE);
    compile(compiler, input);
    return compile(compiler, { ...input, ...next });
  };

  it("changes only set elements for a task on another node", () => {
    const { elements, ...objects } = compileNext({
      workloads: [...input.workloads, workload(3, "n2", { name: "web" })],
    });
    expect(Object.values(objects).flat()).to.deep.equal([]);
    expect(elements.flatMap(({ added }) => added.map(([key]) => key)).sort()).to.deep.equal([
      ...Array(2).fill("09000003"),
      ...Array(2).fill("fd010000000000000000000000000003"),
    ]);
  });

  it("replaces only the chains of a changed policy", () => {
    const ingress = [{ from: [{ name: "web" }], ports: ["tcp/5432"] }];
    const change = compileNext({ policies: [parsePolicy({ name: "db", tasks: { name: "db" }, ingress }), web] });
    const prefixes = (names: readonly string[]) =>
      [...new Set(names.map((name) => name.replace(/_[0-9a-f]+$/, "")))].sort();
    expect(prefixes(change.addedChains.map(({ name }) => name))).to.deep.equal(["ingress_db", "task_ingress"]);
    expect(prefixes(change.removedChains)).to.deep.equal(["ingress_db", "task_ingress"]);
    expect([...change.addedSets, ...change.removedSets]).to.deep.equal([]);
    expect(change.elements.map(({ set }) => set.name).sort()).to.deep.equal(["local_ingress4", "local_ingress6"]);
  });

  it("changes no element for a remote task when a policy for all tasks is created, edited or removed", () => {
    const scraped = parsePolicy({ name: "scraped", tasks: { name: "db" }, ingress: [{ from: ["nodes"] }] });
    const workloads = ["db", "web"].map((name, at) => workload(at + 1, "n2", { name }));
    const forAll = (port: string, mode: string) =>
      parsePolicy({ name: "all", mode, tasks: {}, ingress: [{ from: [{ addresses: "10.0.0.0/8" }], ports: [port] }] });
    const compiler = new TableCompiler(SITE);
    compile(compiler, { ...input, workloads, policies: [scraped] });
    for (const added of [[forAll("tcp/80", "audit")], [forAll("tcp/81", "enforce")], []]) {
      const change = compile(compiler, { ...input, workloads, policies: [...added, scraped] });
      expect(change.elements.map(({ set }) => set.name)).to.deep.equal([]);
      expect(change.refilledChains).not.to.deep.equal([]);
    }
  });

  it("keeps the chains of all tasks when an overlay is added", () => {
    const compiler = new TableCompiler(SITE);
    compile(compiler, input);
    const change = compile(compiler, input, SITES[1]);
    expect([...change.addedChains, ...change.removedChains]).to.deep.equal([]);
    expect(change.refilledChains.map(({ name }) => name).sort()).to.deep.equal([
      "keep_source",
      "refuse_egress",
      "refuse_ingress",
    ]);
  });

  it("reaches the contents of a fresh compilation after every sequence of changes", () => {
    const generator = new PolicyGenerator(seededRandom(SEED), ["dcos", "other"], [{ addresses: "9.0.0.0/30" }]);
    const compiler = new TableCompiler(SITE);
    const objects = new Set<string>();
    let current: CompilerInput = { policies: [], workloads: [], nodes: NODES };
    let site = SITE;
    const changes = [
      (slot: number) => {
        const others = current.policies.filter(({ name }) => name !== `p${slot}`);
        const [previous, next] = [
          current.policies.find(({ name }) => name === `p${slot}`),
          generator.policy(`p${slot}`),
        ];
        const edited = { ...next, tasks: previous?.tasks ?? {}, mode: previous?.mode ?? next.mode };
        const policies = [...others, ...generator.pick([[], [next], [edited], [edited]])];
        return { policies: policies.sort((a, b) => a.name.localeCompare(b.name)) };
      },
      (slot: number) => {
        const { ports, ...identity } = generator.identity();
        // Two workloads can claim the same host port for a moment.
        const published = ports.map((port) => ({ ...port, host: generator.pick([31_000, 31_001]) }));
        const next = workload(slot, generator.pick(["n1", "n2"]), {
          ...identity,
          ports: generator.pick([published, ports.map(({ host: _, ...port }) => port)]),
        });
        return {
          workloads: [...current.workloads.filter(({ id }) => id !== next.id), ...generator.pick([[], [next], [next]])],
        };
      },
      (slot: number) => ({ nodes: new Map(current.nodes).set("n2", nodeAt(`10.0.1.${slot}`)) }),
    ];
    for (let step = 0; step < byLevel(150, 5000); step++) {
      for (const change of changes.filter(() => generator.pick([true, false]))) {
        current = { ...current, ...change(generator.pick([1, 2, 3, 4, 5, 6])) };
      }
      site = generator.pick([site, site, site, SITE, SITE, generator.pick(SITES)]);
      applyChange(objects, compile(compiler, current, site));
      const fresh = applyChange(new Set(), compile(new TableCompiler(site), current, site));
      expect([...objects.symmetricDifference(fresh)], `step ${step}`).to.deep.equal([]);
    }
  });
});
