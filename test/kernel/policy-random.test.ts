import { expect } from "chai";
import { parsePolicy } from "../../policy/document.ts";
import { evaluate } from "../../policy/evaluate.ts";
import { type ConnectionEnd, DIRECTIONS, type Policy, type Subject } from "../../policy/model.ts";
import { PROTOCOL_NUMBER } from "../../policy/table/keys.ts";
import type { NamespaceLab } from "../support/kernel/namespace-lab.ts";
import { byLevel } from "../support/level.ts";
import { needsRoot } from "../support/needs-root.ts";
import type { Container } from "../support/overlay/network.ts";
import {
  addServingBridgeContainer,
  addServingMachine,
  getNode,
  waitForContainers,
} from "../support/overlay/tenant-network.ts";
import type { DenialCount } from "../support/policy/denial-sets.ts";
import { identifyDockerContainer } from "../support/policy/docker-identity.ts";
import {
  applyPolicies,
  clearDenials,
  createTask,
  getNodeId,
  openPolicyNetwork,
  readDenials,
  type TestTask,
} from "../support/policy/network.ts";
import { GENERATED_PORTS, PolicyGenerator } from "../support/policy/policy-generator.ts";
import type { Attempt } from "../support/policy/traffic.ts";
import { getTraffic } from "../support/policy/traffic.ts";
import { seededRandom } from "../support/random.ts";
import { SEED } from "../support/seed.ts";

const ROUNDS = byLevel(12, 300);
const BLOCKS = [
  { addresses: "10.64.0.0/16" },
  { addresses: "10.0.0.0/8", except: ["10.64.0.2/32", "10.65.0.0/16"] },
  { addresses: ["0.0.0.0/0", "::/0"], except: ["10.64.1.0/24", "fd01:1::/64"] },
  { addresses: "fd01::/16", except: ["fd01:2::/64"] },
  { addresses: ["10.0.0.99/32", "fd00::/64"] },
];

interface End extends Container {
  endpoint(address: string): ConnectionEnd;
}

interface Path {
  readonly client: End;
  readonly server: End;
  readonly address: string;
  readonly source: string;
}

describe("policy in the kernel and in the evaluator", () => {
  let network: NamespaceLab;
  let tasks: TestTask[];
  let others: End[];

  before(async function () {
    needsRoot.call(this);
    network = openPolicyNetwork();
    const places = [
      [1, "open", 1],
      [1, "open", 2],
      [1, "other", 1],
      [2, "open", 1],
      [2, "other", 1],
    ] as const;
    tasks = places.map(([node, overlay, index]) => createTask(network, node, overlay, index, {}));
    const machine = addServingMachine(network);
    others = [
      ...[1, 2].map((number): End => {
        const node = getNodeId(network, number);
        return { ...getNode(network, number), endpoint: (address) => ({ kind: "node", node, address }) };
      }),
      { ...machine, endpoint: (address) => ({ kind: "external", address }) },
    ];
    for (const host of [...tasks, ...others]) await getTraffic(network).serve(host, GENERATED_PORTS);
    await waitForContainers(network, [...tasks, machine]);
  });
  after(() => network?.close());

  /** Returns the source address that the client's routes select. */
  function sourceOf(client: End, address: string): string {
    const { stdout } = client.kernel.enter(() => Bun.spawnSync(["ip", "-json", "route", "get", address]));
    return (JSON.parse(stdout.toString()) as [{ prefsrc: string }])[0].prefsrc;
  }

  function listPaths(ends: readonly End[]): Path[] {
    const [, , machine] = others;
    const isRouted = (client: End, server: End) =>
      // The machine routes through node 1, and the tasks of node 2 would answer it directly.
      client !== machine || ends.indexOf(server) < 3;
    return ends.flatMap((client) =>
      ends
        .filter((server) => server !== client && isRouted(client, server))
        .filter((server) => !others.includes(client) || !others.includes(server))
        .flatMap((server) =>
          server.addresses.map((address) => ({ client, server, address, source: sourceOf(client, address) })),
        ),
    );
  }

  it("agree on random policies after each random change", async () => {
    const generator = new PolicyGenerator(seededRandom(SEED), ["open", "other"], BLOCKS);
    const workloads: Subject[] = tasks.map(({ workload }) => ({ ...workload, ...generator.identity() }));
    const policies: Policy[] = ["a", "b", "c", "d"].map((name) => generator.policy(name));
    const ends = tasks.map(
      (task, at): End => ({
        ...task,
        endpoint: (address) => ({ kind: "workload", workload: workloads[at] ?? task.workload, address }),
      }),
    );
    const paths = listPaths([...ends, ...others]);
    const outcomes = new Set<string>();
    for (let round = 0; round < ROUNDS; round++) {
      for (const at of [generator.pick([0, 1]), generator.pick([2, 3])]) policies[at] = generator.policy(`p${at}`);
      const changed = generator.pick([...workloads.keys()]);
      workloads[changed] = { ...(tasks[changed] as TestTask).workload, ...generator.identity() };
      await applyPolicies(network, [...policies], [...workloads]);

      const judged = paths.flatMap((path) => judge(policies, path));
      const context = `round ${round}: ${JSON.stringify({ policies, workloads })}`;
      const attempts = judged.map(({ attempt }) => attempt);
      for (const number of [1, 2]) clearDenials(network, number);
      await getTraffic(network).expect(attempts, context);
      const counted = new Set([1, 2].flatMap((number) => readDenials(network, number)).map(formatDenial));
      const uncounted = judged.flatMap(({ denials }) => denials).filter((denial) => !counted.has(denial));
      expect(uncounted, context).to.deep.equal([]);
      for (const { verdict } of judged) for (const each of DIRECTIONS) outcomes.add(`${each} ${verdict[each].outcome}`);
    }
    expect([...outcomes]).to.include.members(DIRECTIONS.flatMap((each) => [`${each} allowed`, `${each} refused`]));
  });

  it("agree on fallbacks for a masqueraded container", async () => {
    const [db, bridged] = [tasks[0] as TestTask, addServingBridgeContainer(network, 2)];
    const server = identifyDockerContainer({ name: "db", own: { "dcos.framework": "shop" }, image: { role: "db" } });
    const workload = { ...db.workload, ...server };
    // Two narrow and two broad selectors, of which one each is a fallback.
    const selectors = [{ name: "db" }, { labels: { role: "db" } }, {}, { framework: "docker" }];
    const kinds = ["172.17.0.0/24", "192.0.2.0/24"].flatMap((addresses) =>
      ["enforce", "audit"].map((mode) => ({ mode, ingress: [{ from: ["nodes", { addresses }] }] })),
    );
    const [address = ""] = db.addresses;
    const connection = {
      client: { kind: "external", address: bridged.addresses[0] ?? "" },
      server: { kind: "workload", workload, address },
      protocol: "udp",
      port: 80,
    } as const;
    const random = seededRandom(SEED);
    for (let round = 0; round < ROUNDS; round++) {
      const documents = selectors.flatMap((selector) => {
        const kind = kinds[Math.floor(random() * (kinds.length + 2))];
        return kind === undefined ? [] : { tasks: selector, ...kind };
      });
      const policies = documents.map((document, at) => parsePolicy({ name: `p${at}`, ...document }));
      await applyPolicies(network, policies, [workload]);
      const expected = evaluate(policies, connection).allowed ? "passes" : "dropped";
      const attempt = { from: bridged, address, protocol: "udp", port: 80, expected } as const;
      await getTraffic(network).expect([attempt], JSON.stringify(documents));
    }
  });
});

/** Evaluates each port on a path, and lists the denials that the kernel must count. */
function judge(policies: readonly Policy[], { client, server, address, source }: Path) {
  const ends = { client: client.endpoint(source), server: server.endpoint(address) };
  const probes = GENERATED_PORTS.flatMap((port) => (["tcp", "udp"] as const).map((protocol) => ({ protocol, port })));
  return probes.map(({ protocol, port }) => {
    const verdict = evaluate(policies, { ...ends, protocol, port });
    const attempt: Attempt = {
      from: client,
      address,
      protocol,
      port,
      expected: verdict.allowed ? "passes" : "refused",
    };
    const outcome = verdict.allowed ? "audited" : "refused";
    const directions = DIRECTIONS.filter((direction) => verdict[direction].outcome === outcome);
    // If both ends refuse, only the first of the two chains counts the packet.
    const counting = outcome === "refused" && directions.length > 1 ? [] : directions;
    const key = { client: source, server: address, protocol: PROTOCOL_NUMBER[protocol], port };
    return { verdict, attempt, denials: counting.map((direction) => formatDenial({ outcome, direction, ...key })) };
  });
}

function formatDenial({ outcome, direction, client, server, protocol, port }: Omit<DenialCount, "packets">): string {
  return [outcome, direction, client, server, protocol, port].join();
}
