import { expect } from "chai";
import type { Kernel } from "../../kernel/kernel.ts";
import { requestName, serveName } from "../support/connectivity/traffic.ts";
import type { Container } from "../support/connectivity/workloads.ts";
import { findVipAddress, writeTasks } from "../support/l4lb/vip-lab.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { expectDirect, findIpv6, setDirectRouting } from "../support/overlay/direct/direct-cluster.ts";
import { PROBE_MS, retry } from "../support/wait.ts";

const NEIGHBOR = "10.77.0.200";

describeLab("access from the LAN", () => {
  const lab = useClusterLab();
  const toContainer = (kernel: Kernel, address = "") => ({ kernel, address, resolver: "198.51.100.1" }) as Container;
  const probes = new Map<string, (client: Kernel) => Promise<unknown>>();
  const containers: Kernel[] = [];

  async function runIn(kernel: Kernel, script: string) {
    const child = kernel.enter(() => Bun.spawn(["sh", "-ec", script], { stdout: "ignore" }));
    expect(await child.exited, script).to.equal(0);
  }
  function addProbes(name: string, address: string, port: number) {
    for (const protocol of address.includes(":") ? (["tcp"] as const) : (["tcp", "udp"] as const))
      probes.set(`${name}, ${protocol}`, (client) => requestName(toContainer(client), protocol, address, port));
  }
  /** Waits until the client reaches exactly the targets that match. */
  const expectAccess = (client: Kernel, allowed = /./) =>
    retry(async () => {
      const names = [...probes.keys()];
      const results = await Promise.allSettled([...probes.values()].map((probe) => probe(client)));
      const reached = names.filter((_, index) => results[index]?.status === "fulfilled");
      expect(reached).to.deep.equal(names.filter((name) => allowed.test(name)));
    });
  const expectClosed = () => expectAccess(lab.underlay, /published/);

  before(async () => {
    await lab.upAndAgree(2);
    const [own, own6] = (await lab.shell(1, "ip -br address show eth0")).match(/10\.77\.0\.\d+|fd77::\w+/g) ?? [];
    await runIn(
      lab.underlay,
      `ip address add ${NEIGHBOR}/24 dev underlay; ip route add default via ${own} src ${NEIGHBOR}
       ip address add fd77::200/64 dev underlay nodad; ip -6 route add default via ${own6}`,
    );
    for (const node of lab.hosts) {
      await lab.labs.ok("lab", "run", "--node", String(node), "--name", `web${node}`, "--", "sleep", "1h");
      containers.push(lab.openKernel(await lab.netnsOf(`web${node}`)));
    }
    const [kernel, address] = [containers[0] as Kernel, await lab.addressOf("web1")];
    for (const each of [address, findIpv6({ kernel })]) {
      await serveName(lab, toContainer(kernel, each), 8080, "web1");
      addProbes(`container ${each}`, each, 8080);
    }
    const ports = ["tcp", "udp"].map((protocol) => ({
      protocol,
      container: 8080,
      vips: ["/web:80", "203.0.113.1:80"],
    }));
    writeTasks(lab, 1, "web1", [{ name: "web", addresses: [address], ports }]);
    await retry(async () => expect(await findVipAddress(lab, 1, "web")).to.be.a("string"));
    addProbes("named virtual IP", (await findVipAddress(lab, 1, "web")) ?? "", 80);
    addProbes("literal virtual IP", "203.0.113.1", 80);
    await attachToSingleHostNetwork(own ?? "");
    for (const server of ["@198.51.100.1", "@198.51.100.3 +tcp", "@fd01:d::c633:6401"]) {
      const query = `dig +tries=1 +time=${PROBE_MS / 1000} ${server} ready.spartan`;
      probes.set(`DNS ${server}`, (client) => runIn(client, query));
    }
  });

  async function attachToSingleHostNetwork(nodeAddress: string) {
    const { kernel, path } = lab.createNamespace("single");
    const portMappings = ["tcp", "udp"].map((protocol) => ({ protocol, hostPort: 8000, containerPort: 8080 }));
    const ipam = { type: "dcos-ipam", subnet: "10.88.9.0/24", dataDir: lab.path(1, "single") };
    const network = { cniVersion: "1.0.0", name: "single", type: "dcos", bridge: "single0", isDefaultGateway: true };
    await lab.shell(
      1,
      `export CNI_COMMAND=ADD CNI_CONTAINERID=single CNI_NETNS=${path} CNI_IFNAME=eth0 CNI_PATH=/nonexistent
       echo '${JSON.stringify({ ...network, ipam, runtimeConfig: { portMappings } })}' | (exec -a dcos dcos-net)`,
    );
    await serveName(lab, toContainer(kernel, "10.88.9.2"), 8080, "single");
    addProbes("single-host network", "10.88.9.2", 8080);
    addProbes("published port", nodeAddress, 8000);
  }

  it("leaves a neighbor only the published ports, and does not affect the cluster", async () => {
    await retry(() => lab.shell(1, "nft list chain inet dcos_overlay from_lan"));
    await expectClosed();
    await expectAccess(lab.host(1));
    await expectAccess(containers[0] as Kernel);
    await expectAccess(containers[1] as Kernel, /^(?!single)/);
  });

  restAtFullLevel();

  it("admits the subnets in lan_clients", async () => {
    await lab.run(1, `config set lan_clients ${NEIGHBOR}/32,fd77::/64`);
    await expectAccess(lab.underlay);
    await lab.run(1, "config set lan_clients 10.77.0.201/32");
    await expectClosed();
  });

  it("stays closed while the agent is stopped, and after a restart", async () => {
    await lab.signal(1, "SIGTERM");
    await expectClosed();
    await lab.start(1);
    await lab.agree();
    await expectClosed();
  });

  it("lets a saved ruleset load, and closes again after a flush", async () => {
    await lab.reload(1, { protect_tables: "off" });
    await retry(async () => expect(await lab.shell(1, "nft list ruleset")).not.to.include("flags owner"));
    await lab.shell(1, '(echo "flush ruleset"; nft list ruleset) | nft -f -');
    await expectClosed();
    await lab.shell(1, "nft delete table inet dcos_overlay");
    await expectClosed();
  });

  it("works with direct routing and beside an isolated network", async () => {
    for (const host of lab.hosts) await setDirectRouting(lab, host, "on");
    await expectDirect(lab, 1, 2);
    await expectAccess(containers[1] as Kernel, /^(?!single)/);
    await lab.run(1, "network create red --isolated");
    await expectClosed();
    await lab.run(1, "network rm red");
  });
});
