import { expect } from "chai";
import { needsEarlyQdisc } from "../../agent/host/early-qdisc.ts";
import { ProbeNamespace } from "../../agent/host/probe-namespace.ts";
import { ensurePair, hostVethName } from "../../cnm-driver/endpoint-link.ts";
import type { Kernel, Operation } from "../../kernel/kernel.ts";
import { listQdiscs, withRouteSocket } from "../../kernel/links/clsact.ts";
import { addEarlyQdisc } from "../../kernel/links/early-qdisc.ts";
import { linuxFiles } from "../../kernel/system/file.ts";
import { WireguardDevice } from "../../overlay/encryption/agent/wireguard/device.ts";
import { needsRoot } from "../support/needs-root.ts";
import { openRealFixture } from "./fixture.ts";
import { BridgeBench } from "./suite-bridge.ts";

function findFilterQdisc(kernel: Kernel, dev: string): string | undefined {
  const index = kernel.link(dev)?.index;
  return withRouteSocket(kernel, listQdiscs).find(({ link, place }) => link === index && place === "filters")?.kind;
}

describe("the qdisc of a new link", () => {
  let bench: BridgeBench;
  let kernel: Kernel;
  /** The qdisc that each bridge port had just before it came up. */
  let beforeUp: (string | undefined)[];

  before(needsRoot);
  beforeEach(() => {
    bench = new BridgeBench(openRealFixture());
    kernel = bench.fixture.kernel;
    beforeUp = [];
    kernel.apply([{ do: "link.add", link: { kind: "bridge", name: "br0", up: true } }]);
    const apply = kernel.apply.bind(kernel);
    kernel.apply = (operations: readonly Operation[]) => {
      for (const step of operations)
        if (step.do === "link.set" && step.set.up && step.set.master) beforeUp.push(findFilterQdisc(kernel, step.dev));
      apply(operations);
    };
  });
  afterEach(() => bench.close());

  function addContainer(clsact: boolean, bandwidth?: object): string {
    const dcosNet = { logFile: `${bench.directory}/cni.log`, clsact };
    const { interfaces } = bench.succeed("ADD", bench.config({ dcosNet, runtimeConfig: { bandwidth } }));
    return (interfaces as { name: string }[])[1]?.name ?? "";
  }

  const addIngressQdisc = (dev: string) =>
    kernel.enter(() => Bun.spawnSync(["tc", "qdisc", "add", "dev", dev, "ingress"])).success;

  it("is needed only by an enabled flow cache on a supported kernel without tcx", () => {
    for (const [flow_cache, release, hasTcx, isNeeded] of [
      ["auto", "6.1.0-37-amd64", false, true],
      ["auto", "5.15.0-91-generic", false, true],
      ["off", "6.1.0-37-amd64", false, false],
      ["auto", "6.1.0-backport", true, false],
      ["auto", "6.6.0", true, false],
      ["auto", "5.10.0", false, false],
    ] as const) {
      const host = { release: () => release, hasTcx: () => hasTcx };
      expect(needsEarlyQdisc({ flow_cache }, kernel, host), `${flow_cache} on ${release}`).to.equal(isNeeded);
    }
  });

  for (const clsact of [true, false]) {
    it(`is ${clsact ? "on" : "not on"} the ports of CNI, Docker and the canary before they come up`, () => {
      addContainer(clsact);
      const endpoint = "0123456789abcdef";
      ensurePair(kernel, { endpoint, bridge: "br0", mac: "02:42:0a:01:00:09", mtu: 1450, isolated: false, clsact });
      new ProbeNamespace(kernel, { link: "probe", network: "net", bridge: "br0", mtu: 1450, ips: [], clsact }).close();
      const expected = clsact ? "clsact" : undefined;
      expect(beforeUp).to.deep.equal([expected, expected, expected]);
      expect(findFilterQdisc(kernel, hostVethName(endpoint))).to.equal(expected);
    });
  }

  it("is on a new WireGuard device", async () => {
    const device = new WireguardDevice(kernel, linuxFiles);
    try {
      await device.create({ clsact: true });
      expect(findFilterQdisc(kernel, "dcos-wg")).to.equal("clsact");
    } finally {
      await device.remove();
    }
  });

  it("coexists with an ingress limit", () => {
    expect(findFilterQdisc(kernel, addContainer(true, { ingressRate: 8_000_000 }))).to.equal("clsact");
  });

  it("leaves room for the ingress qdisc with which a chained plugin limits egress", () => {
    expect(addIngressQdisc(addContainer(true, { egressRate: 8_000_000 }))).to.equal(true);
  });

  it("is skipped if the link is gone, has another qdisc, or cannot be changed", () => {
    addEarlyQdisc(kernel, "missing");
    expect(addIngressQdisc("br0")).to.equal(true);
    addEarlyQdisc(kernel, "br0");
    expect(findFilterQdisc(kernel, "br0")).to.equal("ingress");
    addEarlyQdisc({ link: () => kernel.link("lo"), enter: () => expect.fail() } as unknown as Kernel, "lo");
  });
});
