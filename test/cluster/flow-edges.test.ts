import { expect } from "chai";
import type { TrafficReport } from "../../diagnosis/traffic/report.ts";
import { runIn } from "../support/kernel/namespace-shell.ts";
import { isKernelAtLeast } from "../support/kernel/release.ts";
import { describeLab } from "../support/lab/lab.ts";
import { itAtFullLevel, restAtFullLevel } from "../support/level.ts";
import {
  countEntries,
  openLaterFlows,
  openShortFlow,
  PROTOCOLS,
  waitForNetworks,
} from "../support/overlay/flow-cache/edge-lab.ts";
import { describeEdgePolicies } from "../support/overlay/flow-cache/edge-policies.ts";
import {
  addRules,
  attachBriefly,
  changeBriefly,
  drain,
  expectCut,
  FAMILIES,
  findVeth,
  getClient,
  getServer,
  keepBusy,
  listHooks,
  newPath,
  openFlow,
  PUBLISHED_PORT,
  selectAddress,
  useFlowCacheLab,
  useRealFrames,
  verifyChecksums,
  vipPath,
} from "../support/overlay/flow-cache/flow-cache-lab.ts";
import { enforcePolicies } from "../support/policy/lab.ts";
import { type FlowPath, MIB, RawFlow } from "../support/traffic/raw-flow.ts";
import { encodeEndpoint, RawSocket } from "../support/traffic/raw-socket.ts";
import { PROBE_MS, REPLY_MS, retry, TEST_LIMIT_MS, until } from "../support/wait.ts";

const DELAYED_ACK_MS = 250;

describeLab("the flow cache with edges", function () {
  this.timeout(TEST_LIMIT_MS);
  const lab = useFlowCacheLab();

  beforeEach(() => waitForNetworks(lab, { state: "active", excluded: [] }));

  const openAll = (findPath = (family: 4 | 6) => newPath(lab, family)) => openLaterFlows(lab, FAMILIES.map(findPath));

  /** Connects from a port that another connection may have too. */
  function openFrom(port: number, { client, address, port: serverPort }: FlowPath, listener: RawSocket): RawFlow {
    const family = address.includes(":") ? 6 : 4;
    const socket = RawSocket.openAt(client, "tcp", family, port);
    socket.connect(encodeEndpoint(address, serverPort));
    return lab.keep(new RawFlow("tcp", family, socket, listener.accept()));
  }

  it("carries flows between nodes without conntrack entries, and says so", async () => {
    for (const flow of await openAll()) {
      if (flow.protocol === "tcp") for (const from of ["client", "server"] as const) flow.transfer(10 * MIB, from);
      expect([await countEntries(lab, 1, flow), await countEntries(lab, 2, flow)]).to.deep.equal([0, 0]);
    }
    await runIn(lab.host(1), "nft list table inet dcos_egress | nft --check --file -");
    const { stdout } = await lab.tryCommand(1, "status", "--verbose");
    expect(stdout).to.match(/^flow cache +active on dcos, other$/m);
    await retry(() => expect(lab.agentStatus(1).flowCache).to.include({ state: "active", peers: 1 }));
  });

  it("keeps a direct connection and a translated one from the same port apart, in either order", async () => {
    let port = 50_000;
    for (const family of FAMILIES) {
      await openShortFlow(lab, "tcp", newPath(lab, family));
      const published = {
        ...newPath(lab, family),
        address: family === 4 ? "10.77.0.2" : "fd77::2",
        port: PUBLISHED_PORT,
      };
      for (const translated of [vipPath(lab, family), published]) {
        const direct = { ...newPath(lab, family), port: translated.port };
        const listener = lab.keep(RawSocket.serve(direct.server, "tcp", family, direct.port));
        for (const paths of [
          [direct, translated],
          [translated, direct],
        ]) {
          port++;
          const flows = paths.map((path) => openFrom(port, path, listener));
          for (const flow of [...flows, ...flows]) flow.exchange(3);
        }
      }
    }
  });

  it("keeps a connection to a published port apart from a later one that has its translated port", async () => {
    const direct = { ...newPath(lab, 4), port: PUBLISHED_PORT };
    (await openShortFlow(lab, "tcp", direct)).finish();
    const listener = lab.keep(RawSocket.serve(direct.server, "tcp", 4, PUBLISHED_PORT));
    const published = openFrom(50_100, { ...direct, address: "10.77.0.2" }, listener);
    const entry = await runIn(lab.host(2), "conntrack -L -p tcp --sport 50100");
    const translatedPort = Number(/ dport=\d+ .* dport=(\d+) /.exec(entry)?.[1]);
    expect(translatedPort, entry).to.be.below(32_768);
    // The client's node can choose that port for a virtual IP, and so can a client with a wide range of ports.
    const later = openFrom(translatedPort, direct, listener);
    for (const flow of [published, later, published]) flow.exchange(3);
  });

  it("lowers the ports of translated connections before it becomes active, also after a recent change", async () => {
    const listEgressRules = () => runIn(lab.host(2), "nft list table inet dcos_egress");
    await lab.reload(2, { flow_cache: "off" });
    await waitForNetworks(lab, { state: "off" }, [2]);
    await retry(async () => expect(await listEgressRules()).to.not.include("jump ports"));
    await lab.reload(2, { flow_cache: "auto" });
    await waitForNetworks(lab, { state: "active" }, [2]);
    expect(await listEgressRules()).to.include("jump ports");
  });

  itAtFullLevel("gives way to an operator's rule, and returns when the rule is gone", async () => {
    const flows = await openAll();
    const path = newPath(lab, 4);
    await keepBusy(flows, async () => {
      await addRules(lab, "meta l4proto { tcp, udp } th dport 10000-19999 drop", { hosts: [lab.host(2)] });
      if (isKernelAtLeast(6, 17)) expect(() => RawFlow.open("tcp", path, PROBE_MS)).to.throw();
      const excluded = [{ network: "dcos", reason: "chain inet operator forward may apply to the traffic" }];
      await waitForNetworks(lab, { state: "suspended", excluded }, [2]);
    });
    expectCut(flows);
    expect(() => RawFlow.open("tcp", path, PROBE_MS)).to.throw();
    expect((await lab.tryCommand(2, "status", "--verbose")).stdout).to.match(
      /^flow cache +suspended: chain inet operator forward/m,
    );
    await lab.undo();
    await openShortFlow(lab, "tcp", path);
  });

  it("hands its connections to a new stateful firewall, also if their server speaks first", async () => {
    const flows = await openAll();
    const fromServer = FAMILIES.map((family) => {
      const header = family === 4 ? "ip" : "ip6";
      return `${header} daddr ${selectAddress(getClient(lab), family)} meta l4proto { tcp, udp } drop`;
    });
    await addRules(lab, ["ct state established,related accept", "ct state invalid drop", ...fromServer].join("; "));
    for (const node of lab.hosts)
      await retry(() => expect(lab.agentStatus(node).shortcut?.networks).not.to.include("dcos"));
    for (const flow of flows) for (const from of ["server", "client"] as const) flow.exchange(3, from);
  });

  for (const encryption of ["off", "required"] as const) describeEdgePolicies(lab, encryption);

  restAtFullLevel();

  it("carries flows within a bridge, and with real frames and software checksums", async () => {
    const neighbor = await attachBriefly(lab, 1);
    await changeBriefly(
      lab,
      lab.host(1),
      "ip link set m-dcos type bridge nf_call_iptables 1",
      "ip link set m-dcos type bridge nf_call_iptables 0",
    );
    await useRealFrames(lab);
    await verifyChecksums(lab);
    const local = await openAll((family) => newPath(lab, family, getClient(lab), neighbor));
    for (const flow of [...local, ...(await openAll())].filter(({ protocol }) => protocol === "tcp"))
      for (const from of ["client", "server"] as const) flow.transfer(10 * MIB, from);
    await retry(async () => {
      const flow = lab.keep(RawFlow.open("tcp", newPath(lab, 4, getClient(lab), neighbor)));
      expect(await countEntries(lab, 1, flow)).to.equal(0);
    });
  });

  it("leaves fragments, closed ports, absent containers and other networks as they were", async () => {
    for (const family of FAMILIES) {
      const flow = await openShortFlow(lab, "udp", newPath(lab, family));
      for (const [sender, receiver] of [
        [flow.client, flow.server],
        [flow.server, flow.client],
      ] as const) {
        // The first large datagram can be lost to path MTU discovery.
        await retry(() => {
          sender.send(new Uint8Array(5000));
          expect(drain(receiver, PROBE_MS)).to.have.length(5000);
        });
      }
      expect(() => RawFlow.open("tcp", { ...newPath(lab, family), serverPort: 9 })).to.throw(/refused/i);
    }
    const absent = { ...newPath(lab, 4), address: selectAddress(getServer(lab), 4).replace(/\d+$/, "99") };
    expect(() => RawFlow.open("tcp", absent, REPLY_MS)).to.throw("EHOSTUNREACH");
    const tenant = await attachBriefly(lab, 2, [], { overlay: "shut" });
    const peer = await attachBriefly(lab, 1, [], { overlay: "shut" });
    await openAll((family) => newPath(lab, family, peer, tenant));
    await waitForNetworks(lab, { state: "active", networks: ["dcos", "shut"], excluded: [] }, [2]);
    expect(() => RawFlow.open("tcp", newPath(lab, 4, getClient(lab), tenant), PROBE_MS)).to.throw();
  });

  it("reaches a container that replaces another at the same address, and one with a bandwidth limit", async () => {
    const first = await attachBriefly(lab, 2);
    await openShortFlow(lab, "tcp", newPath(lab, 4, getClient(lab), first));
    await first.detach();
    const second = await attachBriefly(lab, 2, first.addresses);
    const path = () => newPath(lab, 4, getClient(lab), second);
    openFlow(lab, "tcp", path()).exchange(3);
    await openShortFlow(lab, "tcp", path());

    const limited = await attachBriefly(lab, 2);
    const veth = findVeth(lab, limited);
    await runIn(lab.host(2), `tc qdisc add dev ${veth} root tbf rate 1gbit burst 1m limit 1m`);
    const flow = await openShortFlow(lab, "tcp", newPath(lab, 4, getClient(lab), limited));
    flow.transfer(MIB);
    const [qdisc] = JSON.parse(await runIn(lab.host(2), `tc -j -s qdisc show dev ${veth} root`));
    expect(qdisc.bytes).to.be.above(MIB);
  });

  it("ends before a policy change reports success", async () => {
    const flows = await openAll();
    lab.defer(() => enforcePolicies(lab, []));
    await keepBusy(flows, () => enforcePolicies(lab, [{ name: "server", tasks: { name: "server" }, ingress: [] }]));
    expectCut(flows);
    expect(() => RawFlow.open("tcp", newPath(lab, 4), PROBE_MS)).to.throw();

    // The peers spare the allowed connections the VXLAN driver, which counts only its own packets.
    await enforcePolicies(lab, [
      { name: "server", tasks: { name: "server" }, ingress: [{ from: [{ name: "client" }] }] },
    ]);
    const countByDriver = async () =>
      JSON.parse(await runIn(lab.host(1), "ip -j -s link show vtep1024"))[0].stats64.tx.packets;
    await retry(async () => {
      const [before, path] = [await countByDriver(), newPath(lab, 4)];
      for (let count = 0; count < 200; count++) RawFlow.open("tcp", path).finish();
      expect((await countByDriver()) - before).to.be.below(100);
    });
  });

  it("lets a policy revoke an idle connection to a published port, whose server sends next", async () => {
    const flows: RawFlow[] = [];
    for (const family of FAMILIES)
      flows.push(await openShortFlow(lab, "tcp", { ...newPath(lab, family), port: PUBLISHED_PORT }));
    // A delayed acknowledgment would show conntrack the client.
    await Bun.sleep(DELAYED_ACK_MS);
    lab.defer(() => enforcePolicies(lab, []));
    await enforcePolicies(lab, [{ name: "server", tasks: { name: "server" }, ingress: [] }]);
    expectCut(flows, "server");
  });

  it("counts its connections and bytes for the service map", async () => {
    await openAll();
    const paths = FAMILIES.map((family) => newPath(lab, family));
    for (const path of paths) {
      for (let count = 0; count < 20; count++) RawFlow.open("tcp", path).finish();
      expect(() => RawFlow.open("tcp", { ...path, serverPort: 9 })).to.throw(/refused/i);
      const flow = openFlow(lab, "tcp", path);
      flow.transfer(400 * MIB, "client", false);
    }
    await retry(async () => {
      const options = ["--json", "--minutes", "60", "--limit", "1000"];
      const { pairs }: TrafficReport = JSON.parse(await lab.command(1, "traffic", ...options));
      for (const path of paths) {
        const pair = pairs.find(({ port }) => port === path.port);
        expect(pair).to.deep.include({ successes: 21, failures: 1, client: { kind: "service", name: "client.shop" } });
        expect(pair?.sentBytes).to.be.closeTo(400 * MIB, 100 * MIB);
      }
    });
  });

  it("lets a trace see the rules of the tunnel and of the containers", async () => {
    const path = newPath(lab, 4);
    await openShortFlow(lab, "tcp", path);
    lab.keep(RawSocket.serve(path.server, "tcp", 4, path.port));
    const trace = () => lab.tryCommand(1, "trace", "--from", getClient(lab).netns, `${path.address}:${path.port}`);
    expect(await trace()).to.include({ status: 0 });
    await changeBriefly(
      lab,
      path.server,
      "nft 'table inet app { chain in { type filter hook input priority 0; drop; }; }'",
      "nft delete table inet app",
    );
    expect((await trace()).stdout).to.include("app");
    await lab.undo();

    await addRules(lab, "udp dport 64000 @th,312,8 6 drop", { hosts: [lab.host(2)], hook: "input" });
    await retry(async () =>
      expect((await trace()).stdout)
        .to.include("operator")
        .and.include("VXLAN packet"),
    );
  });

  it("works with a peer that has it turned off", async () => {
    const flows = await openAll();
    lab.defer(() => lab.reload(2, { flow_cache: "auto" }));
    await lab.reload(2, { flow_cache: "off" });
    await waitForNetworks(lab, { state: "off" }, [2]);
    expect(await listHooks(lab, 2)).to.deep.equal([]);
    for (const flow of flows) flow.exchange(3, "server");
    for (const family of FAMILIES) {
      for (const protocol of PROTOCOLS) {
        await openShortFlow(lab, protocol, newPath(lab, family), [lab.host(1)]);
        openFlow(lab, protocol, vipPath(lab, family)).close();
      }
    }
  });

  for (const signal of ["SIGSTOP", "SIGKILL", "SIGTERM"] as const) {
    it(`leaves its flows to the kernel after the agent gets ${signal}`, async () => {
      const flows = await openAll();
      await lab.signal(2, signal);
      lab.defer(() => (signal === "SIGSTOP" ? lab.signal(2, "SIGCONT") : lab.start(2)));
      for (const flow of flows) {
        const isTracked = async () => {
          flow.exchange(3);
          return (await countEntries(lab, 2, flow)) === 1;
        };
        await until(isTracked, "a conntrack entry");
      }
      await addRules(lab, "th dport 10000-19999 drop", { hosts: [lab.host(2)] });
      expectCut(flows);
      if (signal === "SIGSTOP") return;
      const { agent } = JSON.parse((await lab.tryCommand(2, "status", "--json")).stdout);
      expect([agent.flowCache.state, agent.shortcut.state]).to.deep.equal(["suspended", "suspended"]);
    });
  }

  // Mocha runs a suite's own tests before its suites, and this one must come last because it destroys the network.
  describe("cleanup", () => {
    it("leaves no program behind", async () => {
      await openAll();
      await lab.signal(1, "SIGKILL");
      await lab.command(1, "cleanup", "--force", "--cni-bin-dir", lab.path(1, "none"));
      expect(await listHooks(lab, 1)).to.deep.equal([]);
    });
  });
});
