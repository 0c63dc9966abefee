import { expect } from "chai";
import { onForwardingChange } from "../../kernel/changes.ts";
import { adoptOpenConnections, restoreDirections } from "../../kernel/packet-path/conntrack/open-connections.ts";
import { openNftablesDataplane } from "../../l4lb/dataplanes/nftables.ts";
import { planServices } from "../../l4lb/plan.ts";
import { FAMILIES, formatIp, parsePrefix } from "../../lib/address.ts";
import { systemClock } from "../../lib/clock.ts";
import { findMesosAgentPort } from "../../lib/dcos/mesos-agent-port.ts";
import { DENIAL_SET_SIZE, DENIAL_TIMEOUT_MS } from "../../policy/table/denial-sets.ts";
import { POLICY_TABLE } from "../../policy/table/objects.ts";
import type { Site } from "../../policy/table/site.ts";
import type { NamespaceLab } from "../support/kernel/namespace-lab.ts";
import { Ruleset } from "../support/kernel/ruleset.ts";
import { service } from "../support/l4lb/vip-services.ts";
import { byLevel } from "../support/level.ts";
import { needsRoot } from "../support/needs-root.ts";
import { addAddresses } from "../support/overlay/closed-network.ts";
import type { Container } from "../support/overlay/network.ts";
import {
  addServingBridgeContainer,
  ensureTenant,
  getNode,
  publishPort,
  TENANT_PORT,
  waitForContainers,
} from "../support/overlay/tenant-network.ts";
import { startFlood } from "../support/policy/flood.ts";
import {
  changeTopology,
  createTask,
  DNS_ADDRESSES,
  disableTableProtection,
  enforceDocuments,
  getPolicyTable,
  openPolicyNetwork,
  readDenials,
  restartPolicyTable,
  type TestTask,
} from "../support/policy/network.ts";
import { type Attempt, attemptsTo, type Conversation, getTraffic, type Outcome } from "../support/policy/traffic.ts";
import { retry, retrySync, until } from "../support/wait.ts";

const HOST_PORT = 31_000;
const VIP = { addresses: ["11.0.0.1", "fd11::1"] };
const FROM_WEB = { tasks: { name: "db" }, ingress: [{ from: [{ name: "web" }] }] };
const CLOSE_DB = { tasks: { name: "db" }, ingress: [] };

describe("the policy table", () => {
  let network: NamespaceLab;
  /** `db` runs on node 1. The other lists have a task on the same bridge and a task on node 2. */
  let db: TestTask;
  let webs: [TestTask, TestTask];
  let blogs: [TestTask, TestTask];
  let all: TestTask[];
  /** A container on a local network of node 2. */
  let bridged: Container;

  async function setUp(this: Mocha.Context): Promise<void> {
    needsRoot.call(this);
    network = openPolicyNetwork({ open: {}, other: {}, front: { closed: true } });
    const ports = [{ protocol: "tcp", container: TENANT_PORT, host: HOST_PORT, name: "sql" }] as const;
    db = createTask(network, 1, "open", 1, { name: "db", ports });
    webs = [createTask(network, 1, "open", 2, { name: "web" }), createTask(network, 2, "open", 2, { name: "web" })];
    blogs = [createTask(network, 1, "open", 3, { name: "blog" }), createTask(network, 2, "open", 3, { name: "blog" })];
    all = [db, ...webs, ...blogs];
    for (const task of all) await getTraffic(network).serve(task, [80]);
    publishPort(network, 1, db, HOST_PORT);
    bridged = addServingBridgeContainer(network, 2);
    const { kernel } = getNode(network, 1);
    const bridgePorts = kernel.links().filter(({ bridgePort }) => bridgePort !== undefined);
    kernel.apply(bridgePorts.map(({ name }) => ({ do: "port.set", dev: name, set: { hairpin: true } })));
    await waitForContainers(network, all);
  }
  const check = (...attempts: Attempt[][]) => getTraffic(network).expect(attempts.flat());
  const tcp = (name: string, from: Container, to: { addresses: readonly string[] }, port: number, outcome: Outcome) =>
    attemptsTo(name, from, to, port, outcome, ["tcp"]);
  const nft = (node: number, ...args: string[]) => {
    const result = getNode(network, node).kernel.enter(() => Bun.spawnSync(["nft", ...args]));
    expect(result.exitCode, result.stderr.toString()).to.equal(0);
    return result.stdout.toString();
  };
  const listTable = () =>
    nft(1, "--stateless", "--terse", "list", "table", "inet", POLICY_TABLE)
      .split("\n")
      .filter((line) => !/^\tflags |^table |^$/.test(line))
      .sort();

  describe("for new connections", () => {
    before(setUp);
    after(() => network?.close());

    it("allows the own node in, and only DNS and neighbor discovery out", async () => {
      const node = getNode(network, 1);
      node.kernel.apply(
        addAddresses(
          "lo",
          DNS_ADDRESSES.map((ip) => `${ip}/${ip.includes(":") ? 128 : 32}`),
        ),
      );
      await getTraffic(network).serve({ ...node, addresses: [...DNS_ADDRESSES, ...node.addresses] }, [53]);
      await enforceDocuments(network, [{ tasks: { name: "db" }, ingress: [], egress: [] }], all);
      for (const { kernel } of [db, node])
        kernel.enter(() => Bun.spawnSync(["ip", "-6", "neighbor", "flush", "nud", "reachable"]));
      await check(
        attemptsTo("own node", node, db, 80, "passes"),
        attemptsTo("other node", getNode(network, 2), db, 80, "refused"),
        attemptsTo("DNS", db, { addresses: DNS_ADDRESSES }, 53, "passes"),
        attemptsTo("port 53 of the node", db, node, 53, "refused"),
        tcp("another port of the DNS addresses", db, { addresses: DNS_ADDRESSES }, TENANT_PORT, "refused"),
      );
    });

    it("lets executors register at the Mesos agent's port, and stay connected only if it is open", async () => {
      const [own, other] = [getNode(network, 1), getNode(network, 2)];
      const [agent, otherAddress] = [{ addresses: ["10.0.0.1"] }, { addresses: ["fd00::1"] }];
      await getTraffic(network).serve(own, [5051]);
      const configure = (mesos_agent: string, mesos_agent_access: string) => {
        const mesosAgent = findMesosAgentPort({ mesos_agent, mesos_agent_access });
        changeTopology(network, 1, ({ site }) => ({ site: { ...site, mesosAgent } }));
        return enforceDocuments(network, [{ tasks: { name: "db" }, egress: [] }], [db], [1]);
      };
      try {
        await configure(`http://node:${TENANT_PORT}`, "closed");
        await check(
          tcp("unidentified", webs[0], own, TENANT_PORT, "passes"),
          tcp("unidentified, default port", webs[0], agent, 5051, "passes"),
          tcp("unidentified, other node", webs[0], other, TENANT_PORT, "dropped"),
          tcp("closed", db, own, TENANT_PORT, "refused"),
        );
        await configure(`http://10.0.0.1:${TENANT_PORT}`, "open");
        await check(
          tcp("open", db, agent, TENANT_PORT, "passes"),
          tcp("other address", db, otherAddress, TENANT_PORT, "refused"),
          tcp("other port", db, agent, 5051, "refused"),
        );
        await configure(`http://127.0.0.1:${TENANT_PORT}`, "open");
        await check(
          tcp("any address", db, own, TENANT_PORT, "passes"),
          tcp("other node", db, other, TENANT_PORT, "refused"),
        );
      } finally {
        await configure("", "closed");
      }
    });

    it("matches ICMP only with a rule without ports, and counts it with port 0", async () => {
      const [address = ""] = db.addresses;
      const rules = [{ from: [{ name: "web" }] }, { from: [{ name: "blog" }], ports: ["tcp", "udp"] }];
      await enforceDocuments(network, [{ tasks: { name: "db" }, ingress: rules }], all);
      expect(db.addresses.map((each) => webs[1].ping(each))).to.deep.equal([true, true]);
      expect(blogs[0].ping(address, undefined, 0.1)).to.equal(false);
      const counted = readDenials(network, 1).find(({ protocol }) => protocol === 1);
      const key = { client: blogs[0].addresses[0], server: address, protocol: 1, port: 0 };
      expect(counted).to.deep.equal({ outcome: "refused", direction: "ingress", ...key, packets: 1 });
    });

    it("closes link-local addresses only on a bridge with a selected task", async () => {
      const linkLocal = retrySync(() => {
        const found = [db, blogs[0]].map(({ kernel }) =>
          kernel.addresses("eth0").find(({ scope }) => scope === "link"),
        );
        expect(found.map((each) => each?.tentative)).to.deep.equal([false, false]);
        return `${found[0] && formatIp(found[0].address.ip)}%eth0`;
      });
      await enforceDocuments(network, [{ tasks: { name: "absent" }, ingress: [], egress: [] }], all);
      expect(blogs[0].ping(linkLocal)).to.equal(true);
      for (const document of [CLOSE_DB, { tasks: { name: "blog" }, egress: [] }]) {
        await enforceDocuments(network, [document], all);
        expect(blogs[0].ping(linkLocal, undefined, 0.1)).to.equal(false);
      }
    });

    it("closes a container without an identity only where a policy could select it", async () => {
      const [unknown, elsewhere] = [ensureTenant(network, 1, "open", 9), ensureTenant(network, 1, "other", 9)];
      await enforceDocuments(network, [], all);
      await waitForContainers(network, [unknown, elsewhere]);
      await enforceDocuments(network, [{ tasks: { name: "x", network: "open" }, ingress: [], egress: [] }], all);
      await check(
        ...webs.map((web) => tcp("to unknown", web, unknown, TENANT_PORT, "dropped")),
        ...[...webs, getNode(network, 1)].map((to) => tcp("from unknown", unknown, to, TENANT_PORT, "dropped")),
        tcp("health check", getNode(network, 1), unknown, TENANT_PORT, "passes"),
        tcp("to another network", webs[1], elsewhere, TENANT_PORT, "passes"),
        tcp("from another network", elsewhere, webs[1], TENANT_PORT, "passes"),
      );
      await enforceDocuments(network, [{ mode: "audit", tasks: {}, ingress: [], egress: [] }], all);
      await check(tcp("under an audit", unknown, db, TENANT_PORT, "passes"));
    });

    it("lets a client connect whose identity arrives after its first packet", async () => {
      const others = all.filter((task) => task !== webs[1]);
      await enforceDocuments(network, [FROM_WEB], all, [2]);
      await enforceDocuments(network, [FROM_WEB], others, [1]);
      const connecting = check(tcp("early client", webs[1], db, 80, "passes"));
      const isDropped = (address: string) => readDenials(network, 1).some(({ client }) => client === address);
      await until(() => webs[1].addresses.every(isDropped), "the first packets");
      const [{ change } = { change: undefined }] = await enforceDocuments(network, [FROM_WEB], all, [1]);
      await connecting;
      expect(change?.addedChains).to.deep.equal([]);
    });

    it("judges the real client of a virtual IP and of a host port", async () => {
      const closedWeb = createTask(network, 2, "front", 1, { name: "web" });
      const closedBlog = createTask(network, 2, "front", 2, { name: "blog" });
      const tasks = [...all, closedWeb, closedBlog];
      await enforceDocuments(network, [], tasks);
      await waitForContainers(network, [closedWeb, closedBlog]);
      const planes = [1, 2].map((number) => openNftablesDataplane(getNode(network, number).kernel, systemClock));
      const services = VIP.addresses.map((vip, at) => service(`tcp [${vip}]:80`, db.addresses.slice(at, at + 1)));
      // The test cluster has no tunnel route to the IPv6 addresses of its nodes.
      const node = { addresses: getNode(network, 1).addresses.slice(0, 1) };
      const paths = (from: Container, outcome: Outcome) => [
        ...tcp("virtual IP", from, VIP, 80, outcome),
        ...tcp("host port", from, node, HOST_PORT, outcome),
      ];
      try {
        for (const plane of planes) {
          plane.prepare();
          plane.apply(planServices(plane.read(), services));
        }
        const ingress = [{ from: [{ name: "web" }, "nodes"], ports: ["tcp/sql"] }];
        await enforceDocuments(network, [{ tasks: { name: "db" }, ingress }], tasks);
        await check(
          ...[...webs, closedWeb, db, getNode(network, 2)].map((from) => paths(from, "passes")),
          ...[...blogs, closedBlog].map((from) => paths(from, "refused")),
        );
        const toDb = { tasks: { name: "web" }, egress: [{ to: [{ name: "db" }], ports: [`tcp/${TENANT_PORT}`] }] };
        await enforceDocuments(network, [toDb, { tasks: { name: "blog" }, egress: [{ to: ["nodes"] }] }], tasks);
        await check(
          ...webs.flatMap((from) => [paths(from, "passes"), tcp("the node", from, node, TENANT_PORT, "refused")]),
          ...blogs.flatMap((from) => [paths(from, "refused"), tcp("the node", from, node, TENANT_PORT, "passes")]),
        );
      } finally {
        for (const plane of planes) {
          plane.remove();
          plane.close();
        }
      }
    });

    it("does not mistake a masqueraded container of a local network for its node", async () => {
      const node = { addresses: getNode(network, 1).addresses.slice(0, 1) };
      const paths = (outcome: Outcome) => [
        ...tcp("direct", bridged, db, TENANT_PORT, outcome),
        ...tcp("host port", bridged, node, HOST_PORT, outcome),
      ];
      const fromNodes = { tasks: { name: "db" }, ingress: [{ from: ["nodes"] }] };
      await enforceDocuments(network, [fromNodes], all);
      await check(paths("dropped"), tcp("the node", getNode(network, 2), db, TENANT_PORT, "passes"));
      await enforceDocuments(network, [fromNodes, { tasks: { name: "db" }, ingress: [{ ports: ["tcp/sql"] }] }], all);
      await check(paths("passes"), attemptsTo("another port", bridged, db, 80, "dropped"));
    });

    it("combines policies for one task and for all tasks when it judges a masqueraded container", async () => {
      const [own, other] = [{ addresses: "172.17.0.0/24" }, { addresses: "192.0.2.0/24" }];
      const rules = {
        allows: [{ from: ["nodes", own] }],
        denies: [{ from: ["nodes", other] }],
        "leaves it to the server": [{ ports: ["tcp/1"] }],
      };
      const build = (tasks: object) => [
        undefined,
        ...["enforce", "audit"].flatMap((mode) => Object.values(rules).map((ingress) => ({ tasks, mode, ingress }))),
      ];
      const [address = ""] = db.addresses;
      for (const narrow of build({ name: "db" })) {
        for (const broad of build({})) {
          const documents = [narrow, broad].filter((document) => document !== undefined);
          const enforced = documents.filter(({ mode }) => mode === "enforce").map(({ ingress }) => ingress);
          const isAllowed = enforced.length === 0 || enforced.includes(rules.allows);
          await enforceDocuments(network, documents, all);
          const expected = isAllowed ? "passes" : "dropped";
          const attempt = { from: bridged, address, protocol: "udp", port: 80, expected } as const;
          await getTraffic(network).expect([attempt], JSON.stringify(documents));
        }
      }
    });

    it("still refuses when a denial set is full", async () => {
      await enforceDocuments(network, [CLOSE_DB], all);
      const socket = await blogs[0].kernel.enter(() => Bun.udpSocket({ hostname: "0.0.0.0" }));
      for (let port = 1000; port < 1100 + DENIAL_SET_SIZE; port++) socket.send("x", port, db.addresses[0] ?? "");
      socket.close();
      const counted = readDenials(network, 1).filter(
        ({ direction, server }) => direction === "ingress" && !server.includes(":"),
      );
      expect(counted.length).to.be.within(DENIAL_SET_SIZE - 10, DENIAL_SET_SIZE + 10);
      const late = createTask(network, 2, "open", 20, { name: "late" });
      await enforceDocuments(network, [CLOSE_DB], [...all, late]);
      await waitForContainers(network, [late]);
      await check(attemptsTo("a client that is not counted", late, db, 80, "refused"));
      getPolicyTable(network, 1).release();
      expect(readDenials(network, 1).length).to.be.at.least(DENIAL_SET_SIZE - 10);
    });
  });

  describe("for open connections", () => {
    const overlays = ["0.0.0.0/0", "::/0"].map(parsePrefix);
    let port = 2000;
    beforeEach(setUp);
    afterEach(() => network?.close());

    /** Opens one connection for each client, address, protocol and end that is to send next. */
    function converseAll(clients: readonly Container[], { kernel, addresses }: Container) {
      const kinds = (["tcp", "udp"] as const).flatMap((protocol) =>
        (["client", "server"] as const).map((sender) => ({ protocol, sender })),
      );
      const open = async (from: Container, address: string, { protocol, sender }: (typeof kinds)[number]) => {
        const name = `${protocol} from ${from.addresses[0]} to ${address}, ${sender} first`;
        const conversation: Conversation = await getTraffic(network).converse(protocol, from, {
          kernel,
          address,
          port: port++,
        });
        return { name, protocol, sender, conversation };
      };
      return Promise.all(
        clients.flatMap((from) => addresses.flatMap((address) => kinds.map((kind) => open(from, address, kind)))),
      );
    }
    type Open = Awaited<ReturnType<typeof converseAll>>;

    async function expectAlive(connections: Open): Promise<void> {
      const checks = connections.map(async ({ name, sender, conversation }) => {
        expect(await conversation.carries(sender, true), name).to.equal(true);
        expect(await conversation.carries(sender === "client" ? "server" : "client", true), name).to.equal(true);
      });
      await Promise.all(checks);
    }

    async function expectEnded(connections: Open): Promise<void> {
      const checks = connections.map(async ({ name, protocol, sender, conversation }) => {
        expect(await conversation.carries(sender, false), name).to.equal(false);
        if (protocol === "tcp") await until(() => conversation.isClosed(sender), `a reset of ${name}`);
        expect(await conversation.carries(sender === "client" ? "server" : "client", false), name).to.equal(false);
      });
      await Promise.all(checks);
    }

    it("ends revoked connections whichever end sends next, and keeps the others", async () => {
      const toAll = { tasks: { name: "db" }, egress: [{}] };
      await enforceDocuments(network, [toAll], all);
      const [kept, revoked] = [await converseAll(webs, db), await converseAll(blogs, db)];
      const outgoing = [...(await converseAll([db], webs[1])), ...(await converseAll([db], getNode(network, 1)))];
      await enforceDocuments(network, [toAll, FROM_WEB], all);
      await Promise.all([expectEnded(revoked), expectAlive([...kept, ...outgoing])]);
      await enforceDocuments(network, [{ ...toAll, egress: [] }, FROM_WEB], all);
      await Promise.all([expectEnded(outgoing), expectAlive(kept)]);
      const relabeled = webs.map((web) => ({ ...web, workload: { ...web.workload, name: "blog" } }));
      await enforceDocuments(network, [FROM_WEB], [db, ...relabeled]);
      await expectEnded(kept);
    });

    it("resets both ends of a revoked connection to a host port", async () => {
      await enforceDocuments(network, [FROM_WEB], all);
      const [address = "", via = ""] = [db.addresses[0], getNode(network, 1).addresses[0]];
      const connections: Open = [];
      for (const from of webs) {
        for (const sender of ["client", "server"] as const) {
          const target = { kernel: db.kernel, address, port: port++ };
          const redirect = `ip daddr ${via} tcp dport ${target.port} dnat ip to ${address}`;
          const chain = (name: string, priority: number, rule: string) =>
            `chain ${name} { type nat hook ${name} priority ${priority}; ${rule}; };`;
          const masquerade = chain("postrouting", 99, "ct status dnat iif 0 masquerade");
          nft(1, `table inet p${target.port} { ${chain("prerouting", -100, redirect)} ${masquerade} }`);
          const conversation = await getTraffic(network).converse("tcp", from, target, { ...target, address: via });
          connections.push({ name: `${from.addresses[0]}, ${sender} first`, protocol: "tcp", sender, conversation });
        }
      }
      await enforceDocuments(network, [CLOSE_DB], all);
      await expectEnded(connections);
    });

    it("judges connections that are older than the first policy in the right direction", async () => {
      const [kept, revoked] = [await converseAll(webs, db), await converseAll(blogs, db)];
      const adopted = await adoptOpenConnections(getNode(network, 1).kernel, ["m-open"], [], systemClock);
      expect(adopted).to.equal((kept.length + revoked.length) / 2);
      await enforceDocuments(network, [FROM_WEB, { tasks: { name: "web" }, ingress: [] }], all);
      await Promise.all([expectAlive(kept), expectEnded(revoked)]);
    });

    it("turns around the entries that a server's packet has created after a conntrack flush", async () => {
      await enforceDocuments(network, [FROM_WEB], all);
      const kept = await converseAll(webs.slice(0, 1), db);
      const { kernel } = getNode(network, 1);
      for (const family of FAMILIES) kernel.conntrack.delete(family, () => true);
      for (const { name, conversation } of kept)
        expect(await conversation.carries("server", true), name).to.equal(true);
      await adoptOpenConnections(kernel, ["m-open"], overlays, systemClock);
      await enforceDocuments(network, [FROM_WEB, { tasks: { name: "web" }, ingress: [] }], all);
      await expectAlive(kept);
    });

    it("finds the server of a connection whose listener is closed", async () => {
      await enforceDocuments(network, [FROM_WEB], all);
      const [{ kernel }, address = ""] = [getNode(network, 1), db.addresses[0]];
      // As in active FTP, the ports of the last connection suggest the wrong direction.
      const range = "net/ipv4/ip_local_port_range";
      webs[1].kernel.setSysctl(range, "20000 21000");
      const ports = [port++, 61_000 + port++];
      const open = await Array.fromAsync(
        webs.flatMap((web) => ports.map((each) => ({ web, port: each + (web === webs[0] ? 0 : 1000) }))),
        ({ web, port }) => getTraffic(network).converse("tcp", web, { kernel: db.kernel, address, port }),
      );
      webs[1].kernel.setSysctl(range, "32768 60999");
      for (const each of open) each.stopListening();
      kernel.conntrack.delete(4, () => true);
      for (const each of open) expect(await each.carries("server", true)).to.equal(true);
      await adoptOpenConnections(kernel, ["m-open"], overlays, systemClock);
      const flows = kernel.conntrack.list(4).filter(({ protocol }) => protocol === 6);
      expect(flows.map(({ destination }) => formatIp(destination))).to.deep.equal(open.map(() => address));
      await enforceDocuments(network, [CLOSE_DB], all);
      for (const each of open) expect(await each.carries("server", false)).to.equal(false);
    });

    it("does not adopt a refused UDP sender with a low port as a server", async () => {
      await enforceDocuments(network, [FROM_WEB], all);
      const connect = { hostname: db.addresses[0] ?? "", port: 40_000 };
      const sockets = await Promise.all(
        blogs.map(({ kernel }) => kernel.enter(() => Bun.udpSocket({ hostname: "0.0.0.0", port: 5000, connect }))),
      );
      try {
        const { kernel } = getNode(network, 1);
        await adoptOpenConnections(kernel, ["m-open"], overlays, systemClock);
        expect(kernel.conntrack.list(4).filter((flow) => flow.destinationPort === 5000)).to.deep.equal([]);
      } finally {
        for (const socket of sockets) socket.close();
      }
    });

    it("corrects an entry that a server's packet creates during the correction", async () => {
      await enforceDocuments(network, [FROM_WEB], all);
      const kept = (await converseAll(webs.slice(0, 1), db)).filter(({ protocol }) => protocol === "tcp");
      const { kernel } = getNode(network, 1);
      // Each round lets the servers send just before another one of the correction's kernel operations.
      for (let round = 1, entered = 1; round <= entered; round++) {
        for (const family of FAMILIES) kernel.conntrack.delete(family, () => true);
        const sends: Promise<boolean>[] = [];
        entered = 0;
        const enter = (action: () => unknown) => {
          if (++entered === round) sends.push(...kept.map(({ conversation }) => conversation.carries("server", true)));
          return kernel.enter(action);
        };
        const racing = Object.create(kernel, {
          addresses: { value: () => kernel.addresses() },
          enter: { value: enter },
        });
        Array.from(restoreDirections(racing, ["m-open"], overlays));
        expect(await Promise.all(sends)).to.deep.equal(kept.map(() => true));
        const flows = FAMILIES.flatMap((family) => kernel.conntrack.list(family)).filter((flow) => flow.protocol === 6);
        const toServer = flows.map(({ destination }) => db.addresses.includes(formatIp(destination)));
        expect(toServer, `round ${round}`).to.deep.equal(kept.map(() => true));
      }
      await enforceDocuments(network, [FROM_WEB, { tasks: { name: "web" }, ingress: [] }], all);
      await expectAlive(kept);
    });

    it("follows a change of the overlays and the data plane without a rebuild", async () => {
      await enforceDocuments(network, [FROM_WEB], all);
      const kept = await converseAll(webs, db);
      const original = listTable();
      const added = { name: "new", bridges: ["m-new"], ranges: [parsePrefix("10.99.0.0/16")] };
      const applyTo = async (change: (site: Site) => Partial<Site>) => {
        changeTopology(network, 1, ({ site }) => ({ site: { ...site, ...change(site) } }));
        expect((await enforceDocuments(network, [FROM_WEB], all, [1]))[0]?.isRebuilt).to.equal(false);
        await check(attemptsTo("blog", blogs[1], db, 80, "refused"));
        return listTable();
      };
      const changed = await applyTo(({ networks }) => ({ networks: [...networks, added], hasIpvs: true }));
      expect(changed.join()).to.include("10.99.0.0").and.include("chain ipvs_egress");
      const restored = await applyTo(({ networks }) => ({ networks: networks.slice(0, -1), hasIpvs: false }));
      expect(restored).to.deep.equal(original);
      await expectAlive(kept);
    });

    // The packet loss that these cases prevent is a race, so they check its preconditions.
    it("keeps its maps and chains through a restart", async () => {
      const listHandles = () => nft(1, "--handle", "list", "table", "inet", POLICY_TABLE).match(/^\t(map|chain) .*/gm);
      await enforceDocuments(network, [FROM_WEB], all);
      const before = listHandles();
      expect(before?.join()).to.match(/map local_ingress4 \{ # handle \d+/);
      restartPolicyTable(network, 1);
      expect((await enforceDocuments(network, [FROM_WEB], all, [1]))[0]?.isRebuilt).to.equal(true);
      expect(listHandles()).to.deep.equal(before);
    });

    it("has no rules left when its maps are deleted", async () => {
      await enforceDocuments(network, [FROM_WEB], all);
      const ruleCounts: (number | undefined)[] = [];
      const { nftables } = getNode(network, 1).kernel;
      const unsubscribe = onForwardingChange(() =>
        ruleCounts.push(nftables.outline("inet", POLICY_TABLE)?.chains.flatMap(({ rules }) => rules).length),
      );
      getPolicyTable(network, 1).remove();
      unsubscribe();
      expect(ruleCounts).to.deep.equal([0, undefined]);
    });

    it("can be saved and loaded after its release, and keeps its connections and counts", async () => {
      await enforceDocuments(network, [FROM_WEB], all);
      const kept = await converseAll(webs, db);
      const refused = attemptsTo("blog", blogs[1], db, 80, "refused");
      await check(refused);
      const { nftables } = getNode(network, 1).kernel;
      const listCounts = () => readDenials(network, 1).map((denial) => JSON.stringify(denial));
      const readExpiry = () =>
        Math.max(
          ...(nftables.rawElements("inet", POLICY_TABLE, "refused_ingress4") ?? []).map(
            ({ expiresMs = 0 }) => expiresMs,
          ),
        );
      await until(() => readExpiry() < DENIAL_TIMEOUT_MS - 100, "the counts to age");
      const [listing, counts] = [listTable(), listCounts()];
      const restart = async () => {
        restartPolicyTable(network, 1);
        await enforceDocuments(network, [FROM_WEB], all);
      };
      for (const step of [() => getPolicyTable(network, 1).release(), restart]) {
        await step();
        expect(readExpiry()).to.be.within(1, DENIAL_TIMEOUT_MS - 100);
        expect(listTable()).to.deep.equal(listing);
        expect(listCounts()).to.have.members(counts);
      }
      await check(refused);
      await retry(() => expect(listCounts()).to.have.length(counts.length).and.not.include(counts[0]));

      getPolicyTable(network, 1).release();
      const ruleset = new Ruleset(getNode(network, 1).kernel);
      ruleset.load(ruleset.save());
      await check(refused);
      await expectAlive(kept);
    });

    it("neither drops nor admits a packet while it is released and protected again", async () => {
      await enforceDocuments(network, [FROM_WEB], all);
      const [allowed, refused] = [await startFlood(webs[1], db, 81), await startFlood(blogs[1], db, 82)];
      try {
        for (let round = 0; round < byLevel(2, 100); round++) {
          getPolicyTable(network, 1).release();
          restartPolicyTable(network, 1);
          await enforceDocuments(network, [FROM_WEB], all, [1]);
        }
      } finally {
        await Promise.all([allowed.stop(), refused.stop()]);
      }
      await retry(() => expect(allowed.count().received).to.equal(allowed.count().sent));
      expect(refused.count().received).to.equal(0);
    });

    it("keeps connections and counts through a restart, and repairs foreign changes", async () => {
      await enforceDocuments(network, [FROM_WEB], all);
      const kept = await converseAll(webs, db);
      await check(attemptsTo("blog", blogs[1], db, 80, "refused"));
      const [listing, counts] = [listTable(), readDenials(network, 1).length];
      restartPolicyTable(network, 1);
      await enforceDocuments(network, [FROM_WEB], all);
      expect([listTable(), readDenials(network, 1).length]).to.deep.equal([listing, counts]);
      disableTableProtection(network);
      await enforceDocuments(network, [FROM_WEB], all);
      const table = `inet ${POLICY_TABLE}`;
      for (const damage of [
        `flush map ${table} local_ingress4`,
        `insert rule ${table} forward_ingress ip saddr { 10.0.0.0/8, 11.0.0.1 } accept`,
        `add chain ${table} forward_ingress { policy drop; }`,
        `flush table ${table}; delete map ${table} local_ingress4; add set ${table} local_ingress4 { type mark; }`,
        `add table ${table} { flags dormant; }`,
        `flush table ${table}; delete set ${table} refused_egress4; add set ${table} refused_egress4 { type mark; }`,
        `delete table ${table}`,
      ]) {
        expect(getPolicyTable(network, 1).hasDrift()).to.equal(false);
        nft(1, damage);
        expect(getPolicyTable(network, 1).hasDrift(), damage).to.equal(true);
        await enforceDocuments(network, [FROM_WEB], all);
        expect(listTable(), damage).to.deep.equal(listing);
        await check(attemptsTo(damage, blogs[1], db, 80, "refused"));
      }
      await expectAlive(kept);
    });
  });
});
