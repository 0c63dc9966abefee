import { expect } from "chai";
import type { WireguardImplementation } from "../../../../kernel/links/wireguard.ts";
import type { EncryptionStatus } from "../../../../overlay/encryption/status.ts";
import { printsLogsOfFailures } from "../../failure-logs.ts";
import { casesByLevel, IS_FULL, itAtFullLevel } from "../../level.ts";
import type { EncryptedLab } from "../../traffic/encrypted-lab.ts";
import { PROBE_SECONDS, retry } from "../../wait.ts";

const NODES = ["n1", "n2"];
/** Prints the PID of a node's wireguard-go. */
export const FIND_WIREGUARD_GO = `ss -Hulpn sport = 64001 | grep -o 'pid=[0-9]*' | head -n 1 | cut -c 5-`;

/** Declares the tests of the encrypted tunnel that hold for both implementations. They build on each other. */
export function describeEncryptedTunnel(
  implementation: WireguardImplementation,
  getLab: () => EncryptedLab,
  hasIpvs = false,
): void {
  let lab: EncryptedLab;
  let logs = "";
  const linkIndex = (node: string) => lab.in(node, "ip -oneline link show dcos-wg | cut -d : -f 1");
  // The canary's link and virtual IP appear shortly after start-up, independently of encryption. So do the
  // flow cache's filters, which have the last priority.
  const listState = async (node: string) => {
    const state = await lab.in(
      node,
      "ip -brief link | cut -d ' ' -f 1 | sort; ip route show table all | grep -v fe80 | sort; for hook in ingress egress; do tc filter show dev eth0 $hook; done",
    );
    return state.replaceAll(/^.*(?:dcos-net-canary|pref 65535|198\.51\.100\.8\b).*\n?/gm, "").trim();
  };
  const expectSecrecy = async (event: "sent" | "answered") => {
    await lab.waitForTraffic(event);
    expect(await lab.takePlaintext()).to.deep.equal([]);
  };
  const expectPlaintext = async () => {
    await retry(async () => expect(await lab.takePlaintext()).to.not.be.empty);
    await retry(async () => expect(await lab.injectPlaintext()).to.have.members([...lab.addressesOf("server")]));
  };
  // The node as a whole may be unhealthy, because a virtual machine has no upstream DNS server.
  const waitForTunnel = (node: string) =>
    retry(() => lab.command(node, "encryption status | grep 'peers: 1 encrypted'"));
  let plainState: string;

  before("start two nodes without encryption", async () => {
    lab = getLab();
    await lab.up();
    await lab.addForeignFilters();
    plainState = await listState("n2");
  });
  afterEach("read the logs", async function () {
    if (this.currentTest?.state === "failed") logs = `${await lab.readLogs()}\n${this.currentTest.err?.message}`;
  });
  printsLogsOfFailures(() => ({ lab: logs }));

  it("shows the marker and accepts plaintext while encryption is off", async () => {
    await lab.startTraffic({ lasting: true });
    await lab.waitForTraffic("answered");
    await expectPlaintext();
  });

  it("loses no datagram and no connection on the way to required", async () => {
    await lab.command("n1", "encryption set required");
    await lab.expectNoLoss();
    const { nodes }: EncryptionStatus = JSON.parse(await lab.command("n1", "encryption status --json"));
    expect(nodes.map((node) => node.implementation)).to.deep.equal([implementation, implementation]);
  });

  it("neither sends nor accepts plaintext", async () => {
    await lab.takePlaintext();
    await lab.injectPlaintext();
    await lab.startTraffic();
    await expectSecrecy("answered");
    expect(await lab.injectPlaintext()).to.deep.equal([]);
    for (const node of NODES) expect(await lab.in(node, "ip link show type vxlan")).to.equal("");
  });

  itAtFullLevel("lowers the MTU of a running container, and carries packets of the former size", async () => {
    expect(await lab.in("client", "ip link show eth0")).to.include("mtu 1440");
    for (const address of lab.addressesOf("server")) {
      const size = address.includes(":") ? 1402 : 1422;
      await retry(() => lab.in("client", `busybox ping -c 1 -W ${PROBE_SECONDS} -s ${size} ${address}`));
    }
    expect(await lab.in("n1", "ip link show dcos-wg")).to.include("mtu 1440");
  });

  it("keeps the device and loses nothing through an agent restart", async () => {
    const index = await linkIndex("n2");
    await lab.stopAgent("n2");
    await expectSecrecy("answered");
    await lab.startAgent("n2");
    await waitForTunnel("n2");
    await lab.expectNoLoss();
    expect(await linkIndex("n2")).to.equal(index);
    await lab.startTraffic();
    await expectSecrecy("answered");
  });

  it("shows nothing through a key rotation", async () => {
    await lab.command("n2", "encryption rotate");
    await expectSecrecy("answered");
  });

  it("shows nothing when the device is deleted, and creates it again", async () => {
    await lab.in("n1", "ip link delete dcos-wg");
    await retry(() => linkIndex("n1"));
    await expectSecrecy("answered");
  });

  if (implementation === "wireguard-go") {
    for (const signal of casesByLevel(["KILL", "STOP"], () => false)) {
      it(`shows nothing when wireguard-go gets SIG${signal}, and replaces the process`, async () => {
        const index = await linkIndex("n1");
        await lab.in("n1", `kill -${signal} $(${FIND_WIREGUARD_GO})`);
        await retry(async () => expect(await linkIndex("n1")).to.not.be.oneOf([index, ""]));
        await expectSecrecy("answered");
      });
    }
  }

  itAtFullLevel("shows nothing when the link is set down, and keeps the device", async () => {
    const index = await linkIndex("n1");
    await lab.in("n1", "ip link set dcos-wg down");
    await expectSecrecy("answered");
    expect(await linkIndex("n1")).to.equal(index);
  });

  itAtFullLevel("stays closed without agents, rulesets and devices", async () => {
    for (const node of NODES) await lab.stopAgent(node);
    for (const node of NODES) await lab.in(node, "nft flush ruleset");
    // The flush also removes masquerading, so new flows reach the other node with the container's address.
    await lab.stopTraffic();
    await lab.startTraffic();
    await expectSecrecy("answered");
    expect(await lab.injectPlaintext()).to.deep.equal([]);
    for (const node of NODES.toReversed()) {
      await lab.in(node, "ip link delete dcos-wg");
      await expectSecrecy("sent");
    }
    expect(await lab.injectPlaintext()).to.deep.equal([]);
    for (const node of NODES) await lab.startAgent(node);
    await lab.stopTraffic();
    await waitForTunnel("n1");
    await lab.startTraffic();
    await expectSecrecy("answered");
  });

  itAtFullLevel("shows nothing through a reboot, and starts no container before the agent", async () => {
    await lab.stopTraffic();
    await lab.cutPower("n1");
    const refusal = await lab.runContainer("n1", "early").catch((error: Error) => error.message);
    expect(refusal).to.include("dcos_encryption");
    await lab.startAgent("n1");
    await retry(() => lab.runContainer("n1", "client2"));
    await lab.startTraffic({ client: "client2" });
    await expectSecrecy("answered");
    expect(await lab.in("client2", "ip link show eth0")).to.include("mtu 1440");
  });

  if (hasIpvs) {
    itAtFullLevel(
      "encrypts the traffic of a container and of the host through IPVS to a backend on another node's address",
      async () => {
        await lab.stopTraffic();
        await lab.stopAgent("n1");
        await lab.in("n1", `sed -i 's/"nftables"/"ipvs"/' ${lab.path("n1", "config.json")}`);
        await lab.startAgent("n1");
        const tasks = [{ name: "on-host", addresses: ["10.77.0.2"], ports: [{ container: 7, vips: ["11.8.8.8:7"] }] }];
        await lab.in("n2", `echo '${JSON.stringify({ tasks })}' >${lab.path("n2", "tasks/on-host.json")}`);
        await retry(() => lab.in("n1", "ipvsadm -Ln -t 11.8.8.8:7 | grep -F 10.77.0.2:7"));
        for (const client of ["client2", "n1"]) {
          await retry(() =>
            lab.in(client, "exec 3<>/dev/tcp/11.8.8.8/7; echo plaintext-payload-marker >&3; read -t 30 <&3"),
          );
        }
        expect(await lab.takePlaintext()).to.deep.equal([]);
        await lab.stopAgent("n1");
        await lab.in("n1", `sed -i 's/"ipvs"/"nftables"/' ${lab.path("n1", "config.json")}`);
        await lab.startAgent("n1");
        await lab.in("n2", `rm ${lab.path("n2", "tasks/on-host.json")}`);
        // The earlier nftables table may still exist, so only the removal of IPVS shows that the switch is complete.
        await retry(async () => expect(await lab.in("n1", "ipvsadm -Ln")).to.not.include("TCP"));
        await retry(() => lab.in("n1", `nft list table inet dcos_l4lb | grep -F ${lab.addressesOf("twin")[0]}`));
        for (const node of NODES) await retry(() => lab.in(node, "! ip route show table all | grep -F 11.8.8.8"));
      },
    );
  }

  it("loses no datagram and no connection on the way to off, and leaves nothing behind", async () => {
    await lab.stopTraffic();
    await lab.addForeignFilters();
    await lab.startTraffic({ client: IS_FULL ? "client2" : "client", lasting: true });
    await lab.waitForTraffic("answered");
    await lab.command("n1", "encryption set off");
    await retry(async () => expect(await listState("n2")).to.equal(plainState));
    await expectPlaintext();
    await lab.expectNoLoss();
    expect(await lab.in(IS_FULL ? "client2" : "client", "ip link show eth0")).to.include("mtu 1450");
  });
}
