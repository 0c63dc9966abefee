import { expect } from "chai";
import type { EncryptionSetup } from "../../../../cluster/networks/applied.ts";
import type { ClusterNode } from "../../../../cluster/networks/cluster.ts";
import { formatPrefix, parseIp } from "../../../../lib/address.ts";
import { planOverlay } from "../../../../overlay/plan.ts";
import { computeDesiredState, type DesiredState } from "../../../../overlay/table.ts";
import { traceAddress } from "../../../../overlay/trace.ts";
import { settled } from "../../../bench/overlay.ts";
import { parseDcosNodes } from "../../../support/cluster/dcos-nodes.ts";

function compute(changes: Partial<EncryptionSetup>, file: object = {}) {
  const nodes = [1, 2, 3].map((number) => ({ name: `n${number}`, address: `10.0.0.${number}` }));
  const cluster = parseDcosNodes(JSON.stringify({ nodes, ...file }));
  const self = cluster.nodes[0] as ClusterNode;
  const defaults = {
    port: 64_001,
    linkIndex: 9,
    hasDevice: true,
    peers: new Set<string>(),
    revoked: new Set<string>(),
  };
  const underlay = { dev: "eth0", linkMtu: 1500, pathMtu: undefined };
  const encryption = { mode: "preferred", ...defaults, ...changes } as const;
  return { cluster, self, desired: computeDesiredState({ cluster, self, underlay, ipv6: true, encryption }) };
}

function listRoutes({ routes }: DesiredState): string[] {
  return [...routes.values()]
    .filter(({ dst }) => dst.ip.family === 4)
    .map(({ dst, dev, table }) => [formatPrefix(dst), dev ?? "unreachable", table].join(" ").trim());
}

const routesTo = (number: number, dev: string) => [
  `44.128.0.${number}/32 ${dev}`,
  `9.0.${number - 1}.0/24 ${dev}`,
  `10.0.0.${number}/32 ${dev} 42`,
];
const ALLOCATED = ["9.0.0.0/23 unreachable", "9.0.2.0/24 unreachable"];
const REJECTIONS = [
  "9.0.0.0/8 unreachable",
  "44.128.0.0/20 unreachable",
  "10.0.0.2/32 unreachable 42",
  "10.0.0.3/32 unreachable 42",
];

describe("the overlay's desired state with encryption", () => {
  it("routes only the probed peers through WireGuard", () => {
    const { desired } = compute({ peers: new Set(["n2"]) });
    expect(listRoutes(desired)).to.have.members([...routesTo(2, "dcos-wg"), ...routesTo(3, "vtep1024"), ...ALLOCATED]);
  });

  it("has no VXLAN if encryption is required, regardless of the probes", () => {
    const { desired } = compute({ mode: "required" });
    expect(listRoutes(desired)).to.have.members([...routesTo(2, "dcos-wg"), ...routesTo(3, "dcos-wg"), ...REJECTIONS]);
    expect([desired.vtep, desired.fdb.size, desired.neighbors.size]).to.deep.equal([undefined, 0, 0]);
  });

  it("only rejects if the required device is missing, and a trace names the device", () => {
    const input = compute({ mode: "required", hasDevice: false });
    expect(listRoutes(input.desired)).to.have.members(REJECTIONS);
    const plan = planOverlay(input.desired, settled(input.desired));
    expect(traceAddress(parseIp("9.0.1.5"), { ...input, plan }).missing).to.equal("wireguard dcos-wg");
  });

  it("has no route and no VXLAN entry for a revoked node", () => {
    const { desired } = compute({ revoked: new Set(["n2"]) });
    expect(listRoutes(desired)).to.have.members([...routesTo(3, "vtep1024"), ...ALLOCATED]);
    expect(desired.fdb.size).to.equal(1);
  });

  it("leaves room for WireGuard, also if the configured MTU does not", () => {
    const listMtus = ({ desired }: ReturnType<typeof compute>) => [
      desired.mtu.mtu,
      desired.vtep?.mtu,
      desired.wireguard?.mtu,
    ];
    expect(listMtus(compute({}))).to.deep.equal([1440, 1450, 1440]);
    expect(listMtus(compute({}, { overlay_mtu: 1450 }))).to.deep.equal([1450, 1450, 1440]);
    expect(listMtus(compute({}, { overlay_mtu: 1420 }))).to.deep.equal([1420, 1420, 1420]);
    expect(listMtus(compute({ mode: "off" }))).to.deep.equal([1450, 1450, 1440]);
  });
});
