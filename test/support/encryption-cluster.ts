import { mkdirSync, readdirSync, symlinkSync } from "node:fs";
import { release } from "node:os";
import { expect } from "chai";
import { linuxFiles } from "../../kernel/file.ts";
import { isReleaseAtLeast } from "../../lib/kernel-release.ts";
import { WireguardDevice } from "../../overlay/encryption/agent/wireguard/device.ts";
import type { EncryptionStatus, PeerState } from "../../overlay/encryption/status.ts";
import { EXECUTABLE } from "./lab.ts";
import { type VipContainer, VipLab } from "./vip-lab.ts";
import { expectServed } from "./vip-load-assertions.ts";
import { BACKEND_PORT } from "./vip-network.ts";
import { PROBE_SECONDS, REPLY_MS, REPLY_SECONDS, retry, until } from "./wait.ts";
import { COUNT_TUNNELS, MARKED_PING_BYTES, parseUsedTunnels } from "./wire-tunnels.ts";

const HAS_TCX = isReleaseAtLeast(release(), [6, 6]);

/** A lab with helpers that compare the reported encryption state with the packets on the underlay. */
export class EncryptionCluster extends VipLab {
  run(host: number, line: string): Promise<string> {
    return this.cluster.command(host, ...line.split(" "));
  }

  /** Runs a command that must fail, and returns its error output. */
  async refused(host: number, line: string): Promise<string> {
    const { status, stdout, stderr } = await this.cluster.tryCommand(host, ...line.split(" "));
    expect(status, stdout).not.to.equal(0);
    return stderr;
  }

  async encryption(host: number): Promise<EncryptionStatus> {
    return JSON.parse(await this.run(host, "encryption status --json"));
  }

  async expectPeers(host: number, states: Readonly<Record<string, PeerState>>): Promise<void> {
    await retry(async () => {
      const { nodes } = await this.encryption(host);
      const found = nodes.flatMap(({ name, tunnel }) => (tunnel === undefined ? [] : [[name, tunnel.state]]));
      expect(Object.fromEntries(found), JSON.stringify(nodes)).to.deep.equal(states);
    });
  }

  async expectFinding(host: number, kind: string, text: string): Promise<void> {
    await retry(async () => {
      const { findings = [] } = await this.status(host);
      expect(findings.find((finding) => finding.kind === kind)?.cause, JSON.stringify(findings)).to.include(text);
    });
  }

  /** Sends a connection and a datagram every 20 ms while `change` runs. */
  async expectNoLoss(client: VipContainer, server: VipContainer, change: () => Promise<void>): Promise<void> {
    const target = { address: server.address, port: BACKEND_PORT };
    const [before] = await this.countsOf(server);
    const load = this.load(client.kernel, {
      tcp: target,
      udp: { ...target, localPort: 5300 },
      everyMs: 20,
      timeoutMs: REPLY_MS,
    });
    await until(async () => (await this.countsOf(server))[0] > before, "the first request");
    await change();
    const report = await load.end();
    if (HAS_TCX) return expectServed(report, []);
    // A tc filter on an older kernel can drop a datagram when it is added or removed. Connections must survive that.
    expect(report.connects.filter(({ failure }) => failure !== undefined)).to.deep.equal([]);
  }

  /** Pings `to`, and returns the tunnels through which the request and the reply crossed the underlay. */
  async findTunnels(from: VipContainer, to: VipContainer): Promise<string[]> {
    const { cluster } = this;
    await cluster.onHost(to.node, "nft", COUNT_TUNNELS);
    await cluster.inContainer(from.name, "ping", "-c1", `-W${REPLY_SECONDS}`, `-s${MARKED_PING_BYTES}`, to.address);
    return parseUsedTunnels(await cluster.onHost(to.node, "nft", "list table inet wire"));
  }

  async reaches({ name }: VipContainer, address: string): Promise<boolean> {
    const ping = ["ping", "-c1", `-W${PROBE_SECONDS}`, address];
    return (await this.cluster.labs.exec({ name }, ...ping)).status === 0;
  }

  /** Reads the public keys of a host's peers from its WireGuard device. */
  async listPeers(host: number): Promise<string[]> {
    const device = await new WireguardDevice(this.kernel(host), linuxFiles).open()?.read();
    return (device?.peers ?? []).map(({ publicKey }) => Uint8Array.fromHex(publicKey).toBase64());
  }
}

/** Fills `directory` with links to the executable and to the system's programs except one, and returns it. */
export function pathWithout(program: string, directory: string): string {
  mkdirSync(directory);
  symlinkSync(EXECUTABLE, `${directory}/dcos-net`);
  for (const name of readdirSync("/usr/bin")) {
    if (name !== program && name !== "dcos-net") symlinkSync(`/usr/bin/${name}`, `${directory}/${name}`);
  }
  return directory;
}
