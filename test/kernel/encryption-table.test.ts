import { expect } from "chai";
import type { ClusterNode } from "../../cluster/networks/cluster.ts";
import { ManagedTable } from "../../kernel/packet-path/drift/managed-table.ts";
import { buildBarrierTable } from "../../overlay/encryption/barrier-table.ts";
import { ENCRYPTION_TABLE } from "../../overlay/encryption/model.ts";
import { needsRoot } from "../support/needs-root.ts";
import { type OverlayNetwork, openOverlayNetwork, plug, type TestNamespace } from "../support/overlay/network.ts";
import { testCluster } from "../support/overlay/suite.ts";
import { PROBE_SECONDS, REPLY_SECONDS } from "../support/wait.ts";

/** `ours` and `theirs` are in an overlay, `node` is another member, and `outside` is not part of the cluster. */
const ADDRESSES = [
  { own: "10.0.0.1", node: "10.0.0.2", outside: "10.0.0.9", ours: "9.1.0.1", theirs: "9.1.0.2", length: 24 },
  { own: "fd00::1", node: "fd00::2", outside: "fd00::9", ours: "fd02:1::1", theirs: "fd02:1::2", length: 64 },
];

function run({ kernel }: TestNamespace, script: string) {
  const { success, stdout, stderr } = kernel.enter(() => Bun.spawnSync(["sh", "-ec", script]));
  return { success, output: `${stdout}${stderr}` };
}

// After a boot with a saved ruleset, the table works without routes and traffic filters.
for (const [form, count] of [
  ["direct comparisons", 1],
  ["sets", 6],
] as const) {
  describe(`the encryption table alone, with ${form}`, () => {
    const numbers = Array.from({ length: count }, (_, index) => index + 1);
    const overlays = numbers.map((n) => ({
      name: `net${n}`,
      subnet: `9.${n}.0.0/16`,
      prefix: 24,
      subnet6: `fd02:${n}::/64`,
      prefix6: 80,
    }));
    const cluster = testCluster(2, { overlays });
    let network: OverlayNetwork;
    let host: TestNamespace;
    let peer: TestNamespace;
    const load = () => {
      const uplinks = numbers.map((n) => `eth${n - 1}`);
      const commands = buildBarrierTable(cluster, cluster.nodes[0] as ClusterNode, uplinks);
      new ManagedTable(host.kernel.nftables, ENCRYPTION_TABLE).put(commands);
      return run(host, "nft list ruleset").output;
    };
    const ping = (from: TestNamespace, source: string, target: string, seconds: number) =>
      run(from, `ping -c 1 -W ${seconds} -I ${source} ${target}`).success;
    const countEchoes = (namespace: TestNamespace) =>
      run(namespace, "nstat -asz IcmpInEchos Icmp6InEchos | awk '/Echos/ { sum += $2 } END { print sum }'").output;

    before(needsRoot);
    beforeEach(() => {
      network = openOverlayNetwork(testCluster(1));
      [host, peer] = [network.namespace("host"), network.namespace("peer")];
      network.fabric.kernel.apply([{ do: "link.add", link: { kind: "bridge", name: "wire", up: true } }]);
      plug(network.fabric, "host", host, "eth0", "wire");
      plug(network.fabric, "peer", peer, "eth0", "wire");
      for (const { own, node, outside, ours, theirs, length } of ADDRESSES) {
        const add = (address: string) => `ip address add ${address}/${length} dev eth0 nodad`;
        expect(run(host, [own, ours].map(add).join(";")).success).to.equal(true);
        expect(run(peer, [node, outside, theirs].map(add).join(";")).success).to.equal(true);
        // These pings also fill the neighbor tables, so that only the rules can stop the later pings.
        for (const target of [node, outside, theirs]) expect(ping(host, ours, target, REPLY_SECONDS)).to.equal(true);
      }
      expect(load().includes("@private4")).to.equal(form === "sets");
    });
    afterEach(() => network.close());

    for (const { own, node, outside, ours, theirs } of ADDRESSES) {
      it(`drops plaintext, but not traffic between ${own} and other hosts`, () => {
        const before = [countEchoes(host), countEchoes(peer)];
        ping(host, own, theirs, PROBE_SECONDS / 10);
        ping(host, ours, node, PROBE_SECONDS / 10);
        ping(peer, outside, ours, PROBE_SECONDS / 10);
        expect([countEchoes(host), countEchoes(peer)]).to.deep.equal(before);
        for (const target of [node, outside]) expect(ping(host, own, target, REPLY_SECONDS)).to.equal(true);
        expect(countEchoes(peer)).to.not.equal(before[1]);
      });
    }
  });
}
