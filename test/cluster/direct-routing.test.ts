import { writeFileSync } from "node:fs";
import { expect } from "chai";
import type { DirectRoute } from "../../overlay/direct/cli/route.ts";
import type { Trace } from "../../overlay/trace.ts";
import type { VipContainer } from "../support/l4lb/vip-lab.ts";
import { declareTask, findVipAddress, readServices, startBackend } from "../support/l4lb/vip-lab.ts";
import { BACKEND_PORT } from "../support/l4lb/vip-network.ts";
import type { PeerConnection } from "../support/l4lb/vip-peers.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import {
  expectDirect,
  expectDirectPeer,
  expectLinks,
  filterUnderlay,
  findIpv6,
  findLinks,
  listDirectObjects,
  readDirectReport,
  runInHostNetns,
  setDirectRouting,
} from "../support/overlay/direct/direct-cluster.ts";
import { canPing } from "../support/overlay/encryption/peer-states.ts";
import { retry, TEST_LIMIT_MS, until } from "../support/wait.ts";

const TUNNEL = "vtep1024";
const UPLINK = "eth0";
const SILENT = "no probe arrives";

describeLab("direct routing", function () {
  this.timeout(TEST_LIMIT_MS);
  this.bail(true);
  const lab = useClusterLab();
  let client: VipContainer;
  let server: VipContainer;
  const connections: PeerConnection[] = [];
  const openConnections = async (...addresses: string[]) => {
    for (const address of addresses) connections.push(await client.peer.open("tcp", { address, port: BACKEND_PORT }));
  };
  const expectConnections = async () => {
    for (const connection of connections) expect(await connection.exchange("hello")).to.include("hello");
  };
  const explain = async (address: string): Promise<Trace & { readonly direct?: DirectRoute }> =>
    JSON.parse(await lab.run(1, `overlay explain ${address} --json`));
  const expectHealthy = () =>
    retry(async () => {
      for (const host of [1, 2]) expect(lab.agentStatus(host).findings).to.deep.equal([]);
    });
  /** Also forgets earlier failures, whose hold times would add up. */
  const restartProbes = async () => {
    await setDirectRouting(lab, 2, "off");
    await expectDirectPeer(lab, 1, 2, "direct_routing is off there");
    await setDirectRouting(lab, 2, "on");
    await expectDirect(lab, 1, 2);
  };

  before(async () => {
    await lab.upAndAgree(2);
    [client, server] = [await startBackend(lab, "client", 1), await startBackend(lab, "server", 2)];
    await server.peer.serve({ protocol: "tcp", address: findIpv6(server), port: BACKEND_PORT });
    declareTask(lab, server, { vips: { tcp: [`/web:${BACKEND_PORT}`] } });
    const vip = await retry(async () => {
      const address = (await findVipAddress(lab, 1, "web")) ?? "";
      expect(Object.keys(readServices(lab, 1))).to.include(`tcp ${address}:${BACKEND_PORT}`);
      return address;
    });
    await openConnections(server.address, findIpv6(server), vip);
  });

  it("stays in the tunnel while only one node has the setting", async () => {
    expect(await readDirectReport(lab, 1)).to.equal(undefined);
    await setDirectRouting(lab, 1, "on");
    await expectDirectPeer(lab, 1, 2, "direct_routing is off there");
    expect([...(await listDirectObjects(lab, 1)), ...(await listDirectObjects(lab, 2))]).to.deep.equal([]);
  });

  it("bypasses the tunnel in both families, and keeps open connections", async () => {
    await setDirectRouting(lab, 2, "on");
    await expectDirect(lab, 1, 2);
    await expectLinks(lab, client, server, UPLINK);
    await expectConnections();
    await openConnections(server.address, findIpv6(server), (await findVipAddress(lab, 1, "web")) ?? "");
    for (const { greeting } of connections)
      expect([client.address, findIpv6(client)]).to.include(greeting.split(" ")[1]);
    await retry(async () =>
      expect(await lab.run(1, "status --verbose")).to.match(/^direct routing +1 of 1 peer\n +direct +n2$/m),
    );
  });

  it("is shown by `overlay explain`, except for the peer's gateway", async () => {
    await retry(async () => {
      const text = await lab.run(1, `overlay explain ${server.address}`);
      const [own, remote] = [client, server].map(({ address }) => address.replace(/\d+$/, "0/24"));
      expect(text.split("\n").slice(1, 5)).to.deep.equal([
        `direct route, in use for the containers in ${own}:`,
        `  ok       rule from ${own} to 9.0.0.0/8 iif m-dcos lookup 4171`,
        `  ok       route ${remote} via 10.77.0.2 dev eth0 table 4171`,
        "tunnel, for the host and other networks, and as the fallback:",
      ]);
      const { direct, steps } = await explain(findIpv6(server));
      expect(direct?.nextHop).to.match(/^fe80:/);
      expect(steps[0]?.object).to.include(TUNNEL);
    });
    for (const address of [server.address.replace(/\d+$/, "1"), client.address])
      expect(await explain(address), address).to.not.have.property("direct");
  });

  restAtFullLevel();

  it("keeps IPv4 in the tunnel, and reports it on both nodes, while one uplink has `rp_filter=1`", async () => {
    lab.host(2).setSysctl("net/ipv4/conf/eth0/rp_filter", "1");
    lab.host(2).setSysctl("net/ipv4/conf/all/rp_filter", "0");
    for (const [host, peer, uplink, end] of [
      [1, "n2", "the uplink there", "; see"],
      [2, "n1", "eth0 on this node", "\n"],
    ] as const) {
      await retry(async () =>
        expect(await lab.run(host, "status --verbose")).to.include(
          [
            "direct routing  0 of 1 peer, and 1 in part",
            `  direct        ${peer} for dcos (IPv6)`,
            `  tunnel        ${peer} for dcos (IPv4): ${uplink} has strict reverse path filtering (rp_filter=1)${end}`,
          ].join("\n"),
        ),
      );
    }
    await expectLinks(lab, client, server, TUNNEL, [4]);
    await expectLinks(lab, client, server, UPLINK, [6]);
    expect(await explain(server.address)).to.not.have.property("direct");
    lab.host(2).setSysctl("net/ipv4/conf/eth0/rp_filter", "2");
    await expectDirect(lab, 1, 2);
  });

  it("falls back while the underlay filters source addresses", async () => {
    await filterUnderlay(lab, "iifname n1 ip saddr != 10.77.0.1", "iifname n1 ip6 saddr fd01::/16");
    await expectConnections();
    await expectDirectPeer(lab, 1, 2, "those of this node are lost");
    await expectDirectPeer(lab, 2, 1, SILENT);
    await expectLinks(lab, client, server, TUNNEL);
    const metrics = await runInHostNetns(lab, 1, "curl", "-sS", "http://127.0.0.1:62080/metrics");
    expect(metrics).to.include('dcos_net_direct_peers{state="tunnel"} 1');
    expect(metrics).to.match(/^dcos_net_direct_fallbacks_total [1-9]/m);
  });

  it("returns when the underlay stops filtering", async () => {
    await expectHealthy();
    await filterUnderlay(lab);
    await expectDirect(lab, 1, 2);
    await expectLinks(lab, client, server, UPLINK);
    await expectConnections();
  });

  it("is followed by `trace`, and is neither a finding nor traffic of the service map", async () => {
    const netns = await lab.netnsOf("client");
    const [v4, v6] = [server.address, findIpv6(server)];
    for (const address of [v4, v6]) await server.peer.serve({ protocol: "tcp", address, port: 9000 });
    await retry(async () => {
      expect(await lab.run(1, `trace --from ${netns} ${v4}:9000`)).to.include("directly to 10.77.0.2 on eth0");
      expect(await lab.run(1, `trace --from ${netns} [${v6}]:9000`)).to.include("directly to fe80:");
      // The server does not speak HTTP, so a later hop fails.
      const { stdout } = await lab.tryCommand(1, "trace", "--from", netns, `web.lab:${BACKEND_PORT}`);
      expect(stdout).to.include("directly to 10.77.0.2 on eth0");
    });
    await expectHealthy();
    await retry(async () => {
      await client.peer.probe({ address: v4, port: 9000 }, 1);
      expect(await lab.run(1, "traffic --json"))
        .to.match(/\b9000\b/)
        .and.not.match(/\b62511\b/);
    });
  });

  it("takes over busy connections from the flow cache, and hands them back", async () => {
    const keepBusy = (isDone: () => Promise<boolean>) =>
      until(async () => {
        for (let round = 0; round < 50; round++) await expectConnections();
        return isDone();
      }, "a change of the path");
    const isCached = async () => lab.agentStatus(1).flowCache?.state === "active";
    const counter = "add rule inet plain checks iifname eth0 tcp sport 8080 counter";
    const chain = "add chain inet plain checks { type filter hook prerouting priority -400; }";
    // The rule with which earlier tests count arrivals would suspend the cache.
    await runInHostNetns(lab, 1, "nft", "add table inet arrivals; delete table inet arrivals");
    await setDirectRouting(lab, 1, "off");
    await keepBusy(isCached);
    await runInHostNetns(lab, 1, "nft", `add table inet plain; ${chain}; ${counter}`);
    await setDirectRouting(lab, 1, "on");
    await keepBusy(async () => lab.agentStatus(1).flowCache?.state === "suspended");
    await keepBusy(async () => /packets \d{4}/.test(await runInHostNetns(lab, 1, "nft", "list table inet plain")));
    await runInHostNetns(lab, 1, "nft", "delete table inet plain");
    await filterUnderlay(lab, "ip saddr 9.0.0.0/8", "ip6 saddr fd01::/16");
    await keepBusy(async () => (await readDirectReport(lab, 1))?.peers.tunnel === 1);
    await filterUnderlay(lab);
    await expectDirect(lab, 1, 2);
  });

  it("keeps the traffic of hosts in the tunnel", async () => {
    const gateway = server.address.replace(/\d+$/, "1");
    expect(await findLinks(lab, client, 2, gateway)).to.deep.equal([TUNNEL, TUNNEL]);
    expect(await runInHostNetns(lab, 1, "ip", "route", "get", server.address)).to.include(TUNNEL);
  });

  it("decides for each family, and needs full-size packets", async () => {
    await restartProbes();
    await filterUnderlay(lab, "ip6 saddr fd01::/16 meta length > 1400");
    await retry(async () => expect((await readDirectReport(lab, 1))?.peers.partial).to.equal(1));
    await expectLinks(lab, client, server, TUNNEL, [6]);
    await expectLinks(lab, client, server, UPLINK, [4]);
    await filterUnderlay(lab);
  });

  for (const [name, chain, rule] of [
    ["a stateful firewall", "filter hook forward priority 0", "iifname eth0 ct state new drop"],
    ["masquerading", "nat hook postrouting priority 0", "oifname eth0 masquerade"],
  ]) {
    it(`falls back behind ${name} on the uplink`, async () => {
      await restartProbes();
      const table = `add table inet other; add chain inet other checks { type ${chain}; }`;
      await runInHostNetns(lab, 2, "nft", `${table}; add rule inet other checks ${rule}`);
      await retry(async () => expect((await readDirectReport(lab, 1))?.peers.tunnel).to.equal(1));
      await expectLinks(lab, client, server, TUNNEL);
      await expectConnections();
      await runInHostNetns(lab, 2, "nft", "delete table inet other");
    });
  }

  it("repairs its routes, rules and links", async () => {
    for (const command of [
      `ip route flush table 4171`,
      "ip rule delete priority 32041",
      "ip link delete dcos-net-probe0",
      "ip link set dcos-net-probe1 nomaster",
    ]) {
      await runInHostNetns(lab, 1, ...command.split(" "));
      await retry(async () =>
        expect(await runInHostNetns(lab, 1, "ip", "link", "show", "master", "m-dcos")).to.match(
          /probe0[\s\S]*probe1|probe1[\s\S]*probe0/,
        ),
      );
      await expectLinks(lab, client, server, UPLINK);
    }
  });

  it("is subject to network policies", async () => {
    const target = { address: server.address, port: BACKEND_PORT };
    const path = lab.path(1, "policy.json");
    const apply = (from: string) => {
      const ingress = [{ from: [{ name: from }] }];
      writeFileSync(path, JSON.stringify({ name: "server", tasks: { name: "server" }, ingress }));
      return lab.run(1, `policy apply ${path}`);
    };
    declareTask(lab, client, { vips: {} });
    await apply("client");
    await restartProbes();
    await expectLinks(lab, client, server, UPLINK, [4]);
    for (const address of [server.address, (await findVipAddress(lab, 1, "web")) ?? ""])
      expect(await client.peer.probe({ ...target, address }, 1)).to.deep.equal({ [server.address]: 1 });
    await apply("other");
    expect(await client.peer.probe(target, 1)).to.deep.equal({ refused: 1 });
    await expectDirect(lab, 1, 2);
    await lab.run(1, "policy rm server");
    connections.length = 0;
    await openConnections(server.address, findIpv6(server));
  });

  it("keeps closed and isolated networks in the tunnel, and closed to the uplink", async () => {
    await lab.run(1, "network create shop --subnet 10.90.0.0/16");
    await lab.run(1, "network update dcos --isolated");
    await retry(async () =>
      expect(await lab.run(1, "status --verbose")).to.include("network dcos, network shop: closed and"),
    );
    await retry(async () =>
      expect([...(await listDirectObjects(lab, 1)), ...(await listDirectObjects(lab, 2))]).to.deep.equal([]),
    );
    await expectLinks(lab, client, server, TUNNEL);
    await expectConnections();
    const route = [server.address, "via", "10.77.0.2", "dev", UPLINK];
    await runInHostNetns(lab, 1, "ip", "route", "add", ...route);
    expect(await canPing(lab, client, server.address)).to.equal(false);
    await runInHostNetns(lab, 1, "ip", "route", "delete", ...route);
    await lab.run(1, "network update dcos --no-isolated");
    await expectDirect(lab, 1, 2);
    await expectLinks(lab, client, server, UPLINK);
  });

  it("has no direct route once encryption is enabled", async () => {
    await lab.run(1, "encryption set preferred");
    expect([...(await listDirectObjects(lab, 1)), ...(await listDirectObjects(lab, 2))]).to.deep.equal([]);
    await expectLinks(lab, client, server, "dcos-wg");
    await retry(async () => expect((await readDirectReport(lab, 1))?.problem).to.equal("encryption is enabled"));
    await lab.run(1, "encryption set off");
    await expectDirect(lab, 1, 2);
    await expectConnections();
  });

  it("keeps connections while a killed agent's node disagrees with its peer", async () => {
    await retry(async () => {
      await expectDirect(lab, 1, 2);
      await lab.signal(2, "SIGSTOP");
      const isDirect = (await listDirectObjects(lab, 2)).some((line) => /^9\.0\.\d+\.0\/24 /.test(line));
      await lab.signal(2, isDirect ? "SIGKILL" : "SIGCONT");
      expect(isDirect).to.equal(true);
    });
    await expectDirectPeer(lab, 1, 2, SILENT);
    expect(await findLinks(lab, client, 2, server.address)).to.deep.equal([TUNNEL, UPLINK]);
    await expectConnections();
    await openConnections(server.address, findIpv6(server));
    expect((await lab.tryCommand(2, "status", "--verbose")).stdout).to.include("direct routing  not probed");
    expect((await lab.tryCommand(2, "cleanup", "--dry-run")).stdout).to.include("direct routes in table 4171");
  });

  it("removes a killed agent's routes at the next start, even if the setting is off", async () => {
    lab.configure(2, { ...lab.config(2), direct_routing: "off" });
    await lab.start(2);
    expect(await listDirectObjects(lab, 2)).to.deep.equal([]);
    await restartProbes();
  });

  it("returns to the tunnel when the agent stops", async () => {
    await lab.signal(2, "SIGTERM");
    expect(await listDirectObjects(lab, 2)).to.deep.equal([]);
    await expectLinks(lab, client, server, TUNNEL);
    await expectConnections();
    await lab.start(2);
    await expectDirect(lab, 1, 2);
  });

  it("removes everything from both nodes when one turns it off", async () => {
    await setDirectRouting(lab, 2, "off");
    await retry(async () =>
      expect([...(await listDirectObjects(lab, 1)), ...(await listDirectObjects(lab, 2))]).to.deep.equal([]),
    );
    await expectConnections();
  });

  it("does not count a node that has left, until it returns", async () => {
    // `leave` stops the agent with this signal.
    await lab.signal(2, "SIGUSR1");
    await retry(async () =>
      expect(await readDirectReport(lab, 1)).to.deep.include({
        peers: { direct: 0, partial: 0, tunnel: 0 },
        groups: [],
      }),
    );
    await lab.start(2);
    await expectDirectPeer(lab, 1, 2, "direct_routing is off there");
  });

  it("leaves nothing after `cleanup`, nor on the peer once the node is forgotten", async () => {
    await restartProbes();
    await lab.signal(2, "SIGKILL");
    await lab.command(2, "cleanup", "--force");
    expect(await listDirectObjects(lab, 2)).to.deep.equal([]);
    await retry(() => lab.run(1, "node forget n2"));
    await retry(async () => expect(await listDirectObjects(lab, 1)).to.deep.equal([]));
  });
});
