import { writeFileSync } from "node:fs";
import { expect } from "chai";
import { contains, parseIp } from "../../lib/address.ts";
import { TUNNEL_TABLE } from "../../overlay/guard/tunnel-filter.ts";
import { ISOLATION_TABLE } from "../../overlay/isolation.ts";
import { policyPidPath } from "../../policy/agent/guards.ts";
import type { EnforcementBody } from "../../policy/api/policies.ts";
import type { CheckBody } from "../../policy/api/policy-check.ts";
import type { Subject } from "../../policy/model.ts";
import { POLICY_TABLE } from "../../policy/table/objects.ts";
import { hasProtectedTables } from "../support/kernel/release.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab } from "../support/lab/lab.ts";
import { IS_FULL, itAtFullLevel, restAtFullLevel } from "../support/level.ts";
import { skipBecause } from "../support/needs-root.ts";
import {
  attachContainer,
  enforcePolicies,
  findGateway,
  hasPolicyTable,
  type LabContainer,
  waitForRevision,
} from "../support/policy/lab.ts";
import { loadPolicyCases } from "../support/policy/policy-cases.ts";
import { type Attempt, attemptsTo, type Conversation, getTraffic } from "../support/policy/traffic.ts";
import { retry, TEST_LIMIT_MS, until } from "../support/wait.ts";

const NODES = [1, 2];
const FROM_A = { name: "from-a", tasks: { framework: "x", name: "a" }, ingress: [{ from: [{ name: "b" }] }] };
/** Exceeds the two adoptions that follow a flush. */
const QUIET_MS = 8000;
const CLOSED = { ...FROM_A, ingress: [] };

describeLab("network policy with real agents", function () {
  this.timeout(TEST_LIMIT_MS);
  const cases = loadPolicyCases();
  const initial = cases[0]?.steps[0]?.workloads ?? [];
  const containers = new Map<string, LabContainer>();
  const lab = useClusterLab();
  let port = 2000;

  const container = (id: string): LabContainer => containers.get(id) ?? expect.fail(`no container ${id}`);
  const nft = (node: number, command: string) => lab.host(node).enter(() => Bun.spawnSync(["nft", command]));

  /** Writes the task files, and waits until both agents have all of their contents. */
  async function declare(workloads: readonly Subject[]): Promise<void> {
    for (const [framework, tasks] of Map.groupBy(workloads, (workload) => workload.framework ?? "")) {
      for (const node of NODES) {
        const local = tasks.filter(({ id }) => container(id).node === node);
        const toTask = ({ id, name, labels, ports }: Subject) => {
          return { id: name, name, labels, ports, addresses: container(id).addresses };
        };
        lab.setTasks(node, framework, local.map(toTask));
      }
    }
    type Task = { body: { framework: { name: string }; name: string; identity?: { labels?: object } } };
    const expected = Object.fromEntries(workloads.map(({ id, labels }) => [id, labels]));
    for (const node of NODES) {
      await retry(async () => {
        const { facts } = await lab.api<{ facts: Task[] }>(node, "/v1/facts?kind=task");
        const seen = facts.map(({ body }) => [`${body.framework.name}/${body.name}`, body.identity?.labels ?? {}]);
        expect(Object.fromEntries(seen)).to.deep.equal(expected);
      });
    }
  }

  before(async () => {
    await lab.up("--nodes", "2", "--overlay", "dcos=10.90.0.0/16,fd00:90::/64");
    for (const { id, addresses } of initial) {
      const node = NODES.find((number) => addresses.some((each) => contains(findGateway(lab, number), parseIp(each))));
      containers.set(id, await attachContainer(lab, node ?? 0, addresses));
      await getTraffic(lab).serve(container(id), [80, 81]);
    }
    await declare(initial);
  });

  /** `x/a` is the server. Under {@link FROM_A}, `x/b` on its bridge and `z/b` on the other node may connect. */
  const expectFromA = () =>
    getTraffic(lab).expect([
      ...["x/b", "z/b"].flatMap((id) => attemptsTo(id, container(id), container("x/a"), 80, "passes")),
      ...["x/c", "z/c"].flatMap((id) => attemptsTo(id, container(id), container("x/a"), 80, "refused")),
    ]);

  function converse(protocol: "tcp" | "udp", ...clients: string[]): Promise<Conversation[]> {
    const { kernel, addresses } = container("x/a");
    const open = (id: string, address: string) =>
      getTraffic(lab).converse(protocol, container(id), { kernel, address, port: port++ });
    return Promise.all(clients.flatMap((id) => addresses.map((address) => open(id, address))));
  }

  /** Opens UDP flows from unconnected low ports to high ports, which look like replies. */
  function subscribe(client: string, to: string): Promise<Conversation[]> {
    const { kernel, addresses } = container(to);
    return Array.fromAsync(addresses, (address) => {
      const server = { kernel, address, port: 60_000 + port };
      return getTraffic(lab).converse("udp", container(client), server, server, port++);
    });
  }

  async function expectCarried(conversations: readonly Conversation[], isExpected: boolean): Promise<void> {
    for (const sender of ["server", "client"] as const) {
      const results = await Promise.all(conversations.map((each) => each.carries(sender, isExpected)));
      expect(results, `from the ${sender}`).to.deep.equal(conversations.map(() => isExpected));
    }
  }

  it("creates nothing without a policy, and keeps allowed connections when the first one arrives", async () => {
    expect(NODES.map((node) => hasPolicyTable(lab, node))).to.deep.equal([false, false]);
    const allowed = [...(await converse("tcp", "x/b", "z/b")), ...(await converse("udp", "x/b", "z/b"))];
    const forbidden = [...(await converse("tcp", "x/c", "z/c")), ...(await converse("udp", "x/c", "z/c"))];
    await enforcePolicies(lab, [FROM_A, { name: "clients", tasks: { name: "b" }, ingress: [] }]);
    await expectFromA();
    await expectCarried(allowed, true);
    await expectCarried(forbidden, false);
    await enforcePolicies(lab, [CLOSED]);
    await expectCarried(allowed, false);
  });

  itAtFullLevel("passes the cases of the Kubernetes end-to-end tests with real packets", async () => {
    let declared = initial;
    let count = 0;
    for (const { name, steps } of cases) {
      for (const [index, { documents, workloads, probes }] of steps.entries()) {
        const isRelabeled = !Bun.deepEquals(workloads, declared);
        if (isRelabeled) await declare(workloads);
        declared = workloads;
        await enforcePolicies(lab, documents);
        const attempts = probes.map(({ client, server, protocol, port, allowed }): Attempt => {
          if (protocol === "sctp") throw new Error("the test has no SCTP servers");
          const [address = ""] = server.addresses;
          return { from: container(client.id), address, protocol, port, expected: allowed ? "passes" : "refused" };
        });
        const check = () => getTraffic(lab).expect(attempts, `${name}, step ${index + 1}`);
        // The revision covers only the policies, so a change of labels may still be on its way to the kernel.
        await (isRelabeled ? retry(check) : check());
        count += attempts.length;
      }
    }
    await declare(initial);
    expect(count).to.equal(2448);
  });

  it("keeps enforcing while an agent is stopped, and through its restart without a saved view", async () => {
    await enforcePolicies(lab, [FROM_A]);
    await retry(expectFromA);
    const open = await converse("tcp", "x/b", "z/b");
    const { node } = container("x/a");
    const other = container("z/b").node;
    // Failure detection takes more than ten seconds.
    if (IS_FULL) {
      await lab.signal(other, "SIGKILL");
      await lab.agree([node], 1, 1);
      await expectFromA();
      await lab.start(other);
      await waitForRevision(lab);
    }

    await lab.signal(node, "SIGTERM");
    lab.forgetView(node);
    let isRestarting = true;
    const traffic = async () => {
      while (isRestarting) await expectFromA().then(() => Bun.sleep(20));
    };
    const restart = () => lab.start(node).then(() => waitForRevision(lab, undefined, [node, other]));
    await Promise.all([traffic(), restart().finally(() => (isRestarting = false))]);
    await expectFromA();
    await expectCarried(open, true);
  });

  it("survives or repairs a flush of the ruleset", async () => {
    const { node } = container("x/a");
    nft(node, "flush ruleset");
    await until(() => hasPolicyTable(lab, node), "the table");
    await expectFromA();
  });

  restAtFullLevel();

  for (const signal of ["SIGKILL", "SIGTERM"] as const) {
    it(`protects the inherited tables after ${signal} while the next agent waits for the other nodes`, async function () {
      if (!hasProtectedTables()) skipBecause(this, "the kernel cannot protect tables");
      const [node, other] = [container("x/a").node, container("z/b").node];
      const tables = [POLICY_TABLE, ISOLATION_TABLE, TUNNEL_TABLE];
      await enforcePolicies(lab, [FROM_A]);
      const open = await converse("tcp", "x/b");
      await retry(() => lab.run(1, "network create red --isolated"));
      await until(() => nft(node, `list table inet ${ISOLATION_TABLE}`).success, "the isolation table");
      await lab.signal(node, signal);
      await lab.signal(other, "SIGSTOP");
      try {
        lab.forgetView(node);
        await lab.start(node);
        for (const table of tables)
          expect(`${nft(node, `flush table inet ${table}`).stderr}`, table).to.include("Operation not permitted");
        await lab.signal(node, "SIGTERM");
        for (const table of tables)
          expect(`${nft(node, `list table inet ${table}`).stdout}`, table).to.match(/^table .*\n\t(set|map|chain) /);
      } finally {
        await lab.signal(other, "SIGCONT");
      }
      await lab.start(node);
      await waitForRevision(lab, undefined, [node, other]);
      await expectFromA();
      await expectCarried(open, true);
      await retry(() => lab.run(1, "network rm red"));
    });
  }

  it("keeps a receive-only UDP client with a low port through the first policy and a start without a marker", async () => {
    await enforcePolicies(lab, []);
    const [client, open] = [container("x/a"), await subscribe("x/a", "z/b")];
    const receive = () => Promise.all(open.map((each) => each.carries("server", true)));
    await enforcePolicies(lab, [CLOSED]);
    expect(await receive()).to.deep.equal([true, true]);

    open.push(...(await subscribe("x/a", "x/b")));
    await lab.signal(client.node, "SIGTERM");
    await lab.onHost(client.node, "conntrack", "-D", "-p", "udp", "-s", "127.0.0.1", "-d", "127.0.0.2");
    await lab.start(client.node);
    await enforcePolicies(lab, [{ ...CLOSED, name: "restarted" }]);
    expect(await receive()).to.deep.equal([true, true, true, true]);
    await enforcePolicies(lab, [FROM_A]);
  });

  it("keeps allowed connections through a flush of conntrack, and can still revoke them", async () => {
    await enforcePolicies(lab, [FROM_A, { name: "clients", tasks: { name: "b" }, ingress: [] }]);
    const open = await converse("tcp", "x/b", "z/b");
    for (const node of NODES) for (const family of [4, 6] as const) lab.host(node).conntrack.delete(family, () => true);
    await expectCarried(open, true);
    await enforcePolicies(lab, [FROM_A]);
    const { node } = container("x/a");
    for (const family of [4, 6] as const) lab.host(node).conntrack.delete(family, () => true);
    await expectCarried(open, true);
    await enforcePolicies(lab, [CLOSED]);
    await retry(() => expectCarried(open, false));
    await enforcePolicies(lab, [FROM_A]);
  });

  it("selects a container by its service at an address that another CNI call has added", async () => {
    const into = container("x/a");
    const second = await attachContainer(lab, into.node, [], { into });
    try {
      await enforcePolicies(lab, [{ ...CLOSED, tasks: { service: "a.x" } }]);
      await retry(async () => {
        const { paths } = await lab.api<CheckBody>(2, `/v1/policy/check?from=b.x&to=${second.addresses[0]}&port=80`);
        expect(paths.map(({ server, allowed }) => [server.service, allowed])).to.deep.equal([["a.x", false]]);
      });
    } finally {
      await second.detach();
    }
  });

  it("keeps idle connections to a host port through a flush of conntrack if their clients send first", async () => {
    const [{ node }, ports] = [container("x/a"), [port++, port++]];
    const portMappings = ports.map((each) => ({ hostPort: 20_000 + each, containerPort: each, protocol: "tcp" }));
    const { kernel, addresses, detach } = await attachContainer(lab, node, [], { capabilities: { portMappings } });
    try {
      await enforcePolicies(lab, [FROM_A]);
      const open = await Array.fromAsync(portMappings, ({ hostPort, containerPort }, index) => {
        const server = { kernel, address: addresses[0] ?? "", port: containerPort };
        const via = { address: `10.77.0.${node}`, port: hostPort };
        return getTraffic(lab).converse("tcp", container(index === 0 ? "x/b" : "z/b"), server, via);
      });
      await lab.onHost(node, "conntrack", "-F");
      await Bun.sleep(QUIET_MS);
      for (const sender of ["client", "server"] as const)
        expect(await Promise.all(open.map((each) => each.carries(sender, true))), sender).to.deep.equal([true, true]);
    } finally {
      await detach();
    }
  });

  for (const [when, policies, signal] of [
    ["under a policy", [FROM_A], "SIGSTOP"],
    ["while the agent is down", [FROM_A], "SIGKILL"],
    ["before a restart and the first policy", [], "SIGTERM"],
  ] as const) {
    it(`revokes local UDP flows whose server was the first to send after a flush of conntrack ${when}`, async () => {
      await enforcePolicies(lab, [...policies]);
      const open = await converse("udp", "x/b");
      const { node } = container("x/a");
      // The replies must precede the agent's reaction to the flush.
      await lab.signal(node, signal);
      try {
        await lab.onHost(node, "conntrack", "-F");
        await expectCarried(open, true);
      } finally {
        await (signal === "SIGSTOP" ? lab.signal(node, "SIGCONT") : lab.start(node));
      }
      await enforcePolicies(lab, [CLOSED]);
      const results = await Promise.all(open.map((each) => each.carries("client", false)));
      expect(results).to.deep.equal([false, false]);
      await enforcePolicies(lab, [FROM_A]);
    });
  }

  describe("after a flush on the server's node", () => {
    async function flush(): Promise<void> {
      const { node } = container("x/a");
      const countFlushes = () => lab.log(node).split("conntrack flush detected").length;
      const before = countFlushes();
      await lab.onHost(node, "conntrack", "-F");
      await until(() => countFlushes() > before, "the agent to notice the flush");
    }

    after(() => enforcePolicies(lab, [FROM_A]));

    it("restores and revokes another node's UDP flow if its client sends next", async () => {
      await enforcePolicies(lab, [{ ...FROM_A, egress: [] }]);
      const open = [...(await converse("udp", "z/b")), ...(await subscribe("z/b", "x/a"))];
      await flush();
      expect(await Promise.all(open.map((each) => each.carries("client", true)))).not.to.include(false);
      await expectCarried(open, true);
      await enforcePolicies(lab, [CLOSED]);
      await expectCarried(open, false);
    });

    it("keeps UDP flows from low ports to high ports, and stays healthy", async () => {
      await enforcePolicies(lab, [FROM_A]);
      await flush();
      const open = [...(await subscribe("x/b", "x/a")), ...(await subscribe("z/b", "x/a"))];
      // The server may not open these flows, so each needs its entry.
      await enforcePolicies(lab, [{ ...FROM_A, egress: [] }]);
      await Bun.sleep(QUIET_MS);
      await expectCarried(open, true);
      await retry(() => expect(lab.findings(container("x/a").node)).to.deep.equal([]));
    });
  });

  it("gives no container the address of an ended one while the agent is absent", async () => {
    const { node } = container("x/a");
    const ended = await attachContainer(lab, node);
    const [address = ""] = ended.addresses;
    lab.setTasks(node, "ended", [{ name: "ended", addresses: ended.addresses }]);
    await retry(() =>
      expect(`${nft(node, `list map inet ${POLICY_TABLE} local_ingress4`).stdout}`).to.include(address),
    );
    await lab.signal(node, "SIGTERM");
    await ended.detach();
    lab.setTasks(node, "ended", []);
    const expectRefusal = async () => {
      const refusal = await attachContainer(lab, node, [address]).catch((error: Error) => error.message);
      expect(refusal).to.include(`still treat ${address} as its previous container`);
    };
    await expectRefusal();
    // A crash leaves the file behind, and another process can get the same ID.
    writeFileSync(policyPidPath(lab.path(node, "run")), `${process.pid} 1\n`);
    await expectRefusal();
    await (await attachContainer(lab, node)).detach();
    await lab.start(node);
    // The other node can still report the previous run's revision, so query the restarted node.
    await waitForRevision(lab, undefined, [node]);
    await (await attachContainer(lab, node, [address])).detach();
  });

  it("admits no container after a reboot until the rules exist, even without the other node", async () => {
    const { node } = container("x/a");
    const other = container("z/b").node;
    await Promise.all(NODES.map((number) => lab.signal(number, "SIGTERM")));
    expect(nft(node, `delete table inet ${POLICY_TABLE}`).exitCode).to.equal(0);
    const attaching = attachContainer(lab, node).then(
      () => hasPolicyTable(lab, node),
      (error: Error) => error.message.includes("(code 11)"),
    );
    await lab.start(node);
    expect(await attaching).to.equal(true);
    await until(() => hasPolicyTable(lab, node), "the table");
    await retry(expectFromA);
    await lab.start(other);
    await waitForRevision(lab);
  });

  it("gives the next holder of an address none of the previous holder's flows", async () => {
    const server = container("z/c");
    const [previous, address] = [container("x/c"), container("x/c").addresses[0] ?? ""];
    await enforcePolicies(lab, [{ name: "next", tasks: { framework: "next" }, ingress: [] }]);
    const open = (host: LabContainer, received: string[]) =>
      host.kernel.enter(() =>
        Bun.udpSocket({ port: 3000, socket: { data: (_, data) => void received.push(`${data}`) } }),
      );
    const [atServer, atNext]: [string[], string[]] = [[], []];
    const sockets = [await open(server, atServer), await open(previous, [])];
    try {
      sockets[1]?.send("hello", 3000, server.addresses[0] ?? "");
      await until(() => atServer.length > 0, "the first datagram");
      await previous.detach();
      await declare(initial.filter(({ id }) => id !== "x/c"));
      const next = await attachContainer(lab, previous.node, [address]);
      sockets.push(await open(next, atNext));
      await getTraffic(lab).serve(next, [80]);
      lab.setTasks(next.node, "next", [{ name: "next", addresses: next.addresses }]);
      const flows = () => lab.host(next.node).conntrack.list(4);
      await until(() => !flows().some(({ sourcePort }) => sourcePort === 3000), "the deletion of the flow");
      await retry(() =>
        getTraffic(lab).expect(attemptsTo("next", server, { addresses: [address] }, 80, "refused", ["tcp"])),
      );
      sockets[0]?.send("late", 3000, address);
      await getTraffic(lab).expect(attemptsTo("next", next, server, 80, "passes"));
      expect(atNext).to.deep.equal([]);
    } finally {
      for (const socket of sockets) socket.close();
    }
  });

  it("reports a selected task that starts on a local network as not enforced", async () => {
    const request = { apply: [{ name: "local", tasks: { framework: "local" }, ingress: [] }] };
    await lab.api(1, "/v1/policies", request);
    lab.setTasks(1, "local", [{ name: "legacy", addresses: ["172.17.0.2"], ports: [{ container: 80, host: 8080 }] }]);
    await retry(async () => {
      const { nodes } = await lab.api<EnforcementBody>(2, "/v1/policy/nodes");
      expect(nodes.map(({ problem }) => problem?.cause)).to.deep.equal([
        "policy local cannot restrict workloads in host mode or outside the overlays: legacy.local",
        undefined,
      ]);
    });
    const refusal = await lab.api(2, "/v1/policies", request).catch((error: unknown) => error);
    expect(String(refusal)).to.include("legacy.local");
  });

  it("removes the table with the last policy, also on a node that was stopped at that time", async () => {
    await lab.signal(2, "SIGTERM");
    await enforcePolicies(lab, [], [1]);
    expect(NODES.map((node) => hasPolicyTable(lab, node))).to.deep.equal([false, true]);
    await lab.start(2);
    await until(() => !hasPolicyTable(lab, 2), "the removal of the table");
    await getTraffic(lab).expect(attemptsTo("open", container("z/c"), container("x/a"), 80, "passes"));
  });
});
