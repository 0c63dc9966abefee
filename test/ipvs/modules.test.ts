import { release } from "node:os";
import { expect } from "chai";
import { delayPackets } from "../../kernel/links/qdisc.ts";
import { openLinux } from "../../kernel/linux.ts";
import { ScratchNamespaces } from "../../kernel/netns/scratch.ts";
import { SERVER, SERVER_PORT, TrialNetwork } from "../../kernel/netns/trial-network.ts";
import { tryDataplane } from "../../l4lb/agent/trial.ts";
import { openIpvsDataplane } from "../../l4lb/dataplanes/ipvs.ts";
import { openRealFixture } from "../kernel/fixture.ts";
import { BridgeBench } from "../kernel/suite-bridge.ts";
import { seededRandom } from "../support/random.ts";
import { SEED } from "../support/seed.ts";
import { REPLY_SECONDS } from "../support/wait.ts";

const random = seededRandom(SEED);

describe("features that require optional kernel modules", () => {
  it("connects containers in two VLANs to their gateways and removes them from the default VLAN", () => {
    const bench = new BridgeBench(openRealFixture());
    try {
      // User-mode Linux cannot have the transit filter, without which the plugin does not enable forwarding.
      bench.fixture.kernel.setSysctl("net/ipv4/ip_forward", "1");
      for (const [index, vlan] of [7, 8, 7].entries()) {
        const { kernel, path } = bench.fixture.another();
        const env = { CNI_CONTAINERID: `c${index}`, CNI_NETNS: path };
        const ipam = bench.ipam({ subnet: `10.${vlan}.0.0/24` });
        const config = bench.config({ name: `vlan${vlan}`, vlan, preserveDefaultVlan: false, ipam });
        const prevResult = bench.succeed("ADD", config, env);
        bench.succeed("CHECK", { ...config, prevResult }, env);
        const ping = kernel.enter(() =>
          Bun.spawnSync(["ping", "-c", "1", "-w", String(REPLY_SECONDS), `10.${vlan}.0.1`]),
        );
        expect(ping.exitCode, ping.stdout.toString()).to.equal(0);
      }
      const vids = bench.ports().flatMap((port) => bench.fixture.kernel.vlans(port).map(({ vid }) => vid));
      expect(vids.sort()).to.deep.equal([7, 7, 7, 8, 8]);
    } finally {
      bench.close();
    }
  });

  it("delays packets", () => {
    using scratch = new ScratchNamespaces(openLinux());
    const network = new TrialNetwork(scratch);
    delayPackets(network.host, "server", 80);
    expect(network.host.enter(() => Bun.spawnSync(["tc", "qdisc"]).stdout.toString())).to.include("delay 80ms");
    const start = performance.now();
    network.connect(SERVER, SERVER_PORT);
    expect(performance.now() - start).to.be.at.least(80);
  });

  it("routes the preflight test connection through IPVS", () => {
    using scratch = new ScratchNamespaces(openLinux());
    const network = new TrialNetwork(scratch);
    expect(() =>
      tryDataplane(network, (kernel) => openIpvsDataplane(kernel, { release: release(), random })),
    ).to.not.throw();
  });
});
