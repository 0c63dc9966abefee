import { existsSync, readFileSync, rmSync, statSync, symlinkSync, writeFileSync } from "node:fs";
import { expect } from "chai";
import type { NodeEntry } from "../../agent/http/nodes.ts";
import { Remedies } from "../support/diagnosis/remedies.ts";
import type { VipContainer } from "../support/l4lb/vip-lab.ts";
import { startBackend } from "../support/l4lb/vip-lab.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab } from "../support/lab/lab.ts";
import { atFullLevel, itAtFullLevel } from "../support/level.ts";
import {
  capturePlaintext,
  exchangeMarker,
  PROXY,
  SERVER_PORT,
  startHostBackend,
  startLabPeer,
  VIPS,
} from "../support/overlay/encryption/backends.ts";
import {
  canPing,
  expectFinding,
  expectNoLoss,
  expectPeers,
  findTunnels,
  listWireguardPeers,
  pathWithout,
  readEncryption,
} from "../support/overlay/encryption/peer-states.ts";
import { PROBE_SECONDS, retry, TEST_LIMIT_MS } from "../support/wait.ts";

const HAS_MODULE = existsSync("/sys/module/wireguard");

describeLab("tunnel encryption in a running cluster", function () {
  this.timeout(TEST_LIMIT_MS);
  this.bail(true);
  const lab = useClusterLab();
  let client: VipContainer;
  let backend: VipContainer;
  const privateKey = (host: number): string =>
    JSON.parse(readFileSync(lab.path(host, "state/wireguard.key"), "utf8")).privateKey;

  before(async () => {
    await lab.upAndAgree(3);
    [client, backend] = [await startBackend(lab, "client", 2), await startBackend(lab, "backend", 3)];
  });

  it("has no key, and refuses `required` without the stage `preferred`", async () => {
    expect(statSync(lab.path(1, "state/wireguard.key"), { throwIfNoEntry: false })).to.equal(undefined);
    const request = ["-H", "Content-Type: application/json", "-d", '{"mode":"required"}'];
    const response = await lab.onHost(1, "curl", "-sS", ...request, "http://127.0.0.1:62080/v1/encryption");
    expect(response).to.include("no tunnel key yet: n1, n2, n3");
    expect(await lab.refused(1, "encryption set preferred --port 64000")).to.include("vxlan_port");
    expect(await lab.refused(1, "encryption rotate")).to.include("encryption is off");
  });

  it("loses no request while it is enabled, disabled and enabled again", async () => {
    await expectNoLoss(lab, client, backend, async () => {
      for (const [host, mode, tunnel] of [
        [1, "required", "wireguard"],
        [2, "off", "vxlan"],
        [3, "required", "wireguard"],
      ] as const) {
        const { nodes } = JSON.parse(await lab.run(host, `encryption set ${mode} --json`));
        expect(nodes.map((node: { mode: string }) => node.mode)).to.deep.equal([mode, mode, mode]);
        expect(await findTunnels(lab, client, backend)).to.deep.equal([tunnel]);
      }
    });
  });

  it("carries the traffic of both load balancers to a backend on a host's own network", async () => {
    await lab.restart(1, { l7: "on" });
    await startHostBackend(lab);
    lab.defer(() => lab.setTask(2, "on-host"));
    const [peer, countPlaintext] = [await startLabPeer(lab, lab.host(1)), await capturePlaintext(lab)];
    await exchangeMarker(peer, [...VIPS, PROXY]);
    expect(await countPlaintext()).to.equal(0);
    await exchangeMarker(peer, [["tcp", "10.77.0.2", SERVER_PORT]]);
    expect(await countPlaintext(), "a direct connection").to.be.above(0);
  });

  it("shows the state of each peer", async () => {
    await expectPeers(lab, 2, { n1: "encrypted", n3: "encrypted" });
    const nodes: NodeEntry[] = JSON.parse(await lab.run(2, "node ls --json"));
    expect(nodes.map(({ encryption }) => encryption?.state)).to.deep.equal(["encrypted", undefined, "encrypted"]);
    expect(await lab.run(2, `trace ${backend.address}`)).to.include("traffic to n3 is encrypted");
    await retry(async () =>
      expect(await lab.run(2, "status --verbose")).to.match(/^encryption +required .* 2 encrypted$/m),
    );
    const metrics = await lab.onHost(2, "curl", "-sS", "http://127.0.0.1:62080/metrics");
    expect(metrics).to.include('dcos_net_encryption_peers{state="encrypted"} 2');
  });

  atFullLevel(() => {
    it("rotates all keys, and keeps the private keys out of logs, reports and backups", async () => {
      const before = lab.hosts.map(privateKey);
      await lab.run(1, "encryption rotate --all");
      expect(await findTunnels(lab, client, backend)).to.deep.equal(["wireguard"]);
      expect(lab.hosts.map(privateKey).filter((key) => before.includes(key))).to.deep.equal([]);
      expect(statSync(lab.path(1, "state/wireguard.key")).mode & 0o777).to.equal(0o600);
      const archive = lab.path(1, "report.tar.gz");
      await lab.run(1, `report ${archive}`);
      const backup = await lab.run(1, "overlay backup -");
      expect(backup).to.match(/"mode": ?"required"/);
      const published = [backup, await Bun.$`tar -xzOf ${archive}`.text(), lab.log(1)].join();
      for (const key of [before[0] ?? "", privateKey(1)])
        expect(published).not.to.include(key).and.not.include(Uint8Array.fromBase64(key).toHex());
    });

    it("keeps the mode on a node that has no peer and a lost or damaged file", async () => {
      await lab.plug(2, false);
      for (const damage of [() => {}, () => writeFileSync(lab.path(2, "state/encryption.json"), "{")]) {
        await lab.signal(2, "SIGKILL");
        rmSync(lab.path(2, "state/definition"), { force: true });
        damage();
        await lab.start(2);
        await retry(async () => expect((await readEncryption(lab, 2)).appliedMode).to.equal("required"));
      }
      await lab.plug(2, true);
      await expectPeers(lab, 2, { n1: "encrypted", n3: "encrypted" });
      await lab.agree();
    });

    it("refuses the key of a node whose identity is not pinned, until the identity is trusted", async () => {
      await lab.signal(3, "SIGTERM");
      rmSync(lab.path(3, "state/identity.pem"));
      await lab.start(3);
      await expectFinding(lab, 2, "encryption-key-refused", "n3");
      await expectPeers(lab, 2, { n1: "encrypted", n3: "cut-off" });
      await Remedies.inLab(lab, 2).follow("encryption-key-refused", /^run `dcos-net status` on n3$/, async () => {
        const { stdout } = await lab.tryCommand(3, "status", "--verbose");
        await lab.run(1, /node trust \S+ [0-9a-f]{64}/.exec(stdout.replace(/\s+/g, " "))?.[0] ?? expect.fail(stdout));
        await expectPeers(lab, 2, { n1: "encrypted", n3: "encrypted" });
      });
    });

    it("reports a blocked port between two other nodes, refuses `required`, and finishes when repeated", async () => {
      await lab.run(1, "encryption set off");
      const rule = "add rule inet block input ip saddr != HOST udp dport 64001 drop";
      const chain = "add table inet block; add chain inet block input { type filter hook input priority 0; }";
      const { private_ip: address = "" } = JSON.parse(await lab.run(1, "node show n1 --json"))[0];
      await lab.onHost(3, "nft", `${chain}; ${rule.replace("HOST", address)}`);
      await retry(async () => {
        const refusal = await lab.refused(1, `encryption set required --timeout ${PROBE_SECONDS}s`);
        expect(refusal)
          .to.include("the mode is now preferred")
          .and.match(/n2 does not reach n3|n3 does not reach n2/);
      });
      await expectFinding(lab, 2, "encryption-blocked", "n3");
      await expectPeers(lab, 2, { n1: "encrypted", n3: "plaintext" });
      expect(await findTunnels(lab, client, backend)).to.deep.equal(["vxlan"]);
      await Remedies.inLab(lab, 2).follow("encryption-blocked", /^allow UDP port \d+ between/, async ({ remedy }) => {
        await lab.onHost(3, "nft", `insert rule inet block input udp dport ${/\d+/.exec(remedy)?.[0]} accept`);
        await expectPeers(lab, 2, { n1: "encrypted", n3: "encrypted" });
      });
      await lab.onHost(3, "nft", "delete table inet block");
      await lab.run(1, "encryption set required");
    });

    if (!HAS_MODULE) {
      it("names a node that has neither the module nor wireguard-go", async () => {
        await lab.run(1, "encryption set off");
        await lab.signal(3, "SIGTERM");
        await lab.start(3, `PATH=${pathWithout("wireguard-go", lab.path(3, "bin"))}`);
        await lab.agree();
        expect(await lab.refused(1, "encryption set required")).to.match(/n3 cannot encrypt: .*wireguard-go/);
        await expectFinding(lab, 3, "encryption-unavailable", "wireguard-go");
        await expectFinding(lab, 2, "peer-plaintext", "n3 cannot encrypt");
        expect(await findTunnels(lab, client, backend)).to.deep.equal(["vxlan"]);
        await Remedies.inLab(lab, 2).follow("peer-plaintext", /^run `dcos-net status` on n3$/, async () => {
          expect((await lab.tryCommand(3, "status", "--verbose")).stdout).to.include("wireguard-go");
          await Remedies.inLab(lab, 3).follow("encryption-unavailable", /^install the wireguard-go package/, () =>
            symlinkSync(Bun.which("wireguard-go") ?? "", lab.path(3, "bin/wireguard-go")),
          );
          await expectPeers(lab, 2, { n1: "encrypted", n3: "encrypted" });
        });
        expect(await findTunnels(lab, client, backend)).to.deep.equal(["wireguard"]);
        await lab.restart(3);
        await lab.agree();
        await lab.run(1, "encryption set required");
      });
    }
  });

  itAtFullLevel("revokes a removed node on every node, also on one that was away, and after a restart", async () => {
    const tunnelAddress = async (name: string): Promise<string> =>
      JSON.parse(await lab.run(1, `node show ${name} --json`))[0].vtep[0].split("/")[0];
    const targets = [await tunnelAddress("n1"), client.address];
    for (const target of targets) expect(await canPing(lab, backend, target), target).to.equal(true);
    // With its agent stopped, the removed host keeps its key and its peers, as a stolen host would.
    await lab.signal(3, "SIGSTOP");
    await lab.signal(2, "SIGKILL");
    await lab.run(1, "node remove n3 --force");
    await lab.start(2);
    const expectRevoked = async (): Promise<void> => {
      await expectPeers(lab, 1, { n2: "encrypted" });
      await expectPeers(lab, 2, { n1: "encrypted" });
      const [{ publicKey: key1 } = {}, { publicKey: key2 } = {}] = (await readEncryption(lab, 1)).nodes;
      await retry(async () =>
        expect([await listWireguardPeers(lab, 1), await listWireguardPeers(lab, 2)]).to.deep.equal([[key2], [key1]]),
      );
      expect(await Promise.all(targets.map((target) => canPing(lab, backend, target)))).to.deep.equal([false, false]);
    };
    await expectRevoked();
    await lab.signal(3, "SIGCONT");
    for (const host of [1, 2]) await lab.restart(host, {}, "SIGKILL");
    await expectRevoked();
  });
});

atFullLevel(() => {
  describeLab("tunnel encryption in a static cluster", function () {
    this.timeout(TEST_LIMIT_MS);
    const lab = useClusterLab();

    it("is refused with the reason", async () => {
      await lab.up("--nodes", "1", "--static");
      for (const command of ["set required", "set preferred", "rotate", "status"])
        expect(await lab.refused(1, `encryption ${command}`)).to.include("static cluster have no identities");
    });
  });
});
