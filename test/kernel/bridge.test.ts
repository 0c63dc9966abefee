import { expect } from "chai";
import type { Kernel } from "../../kernel/kernel.ts";
import type { FailurePoint } from "../fake-kernel/failure.ts";
import { type FakeKernel, openFake } from "../fake-kernel/kernel.ts";
import { needsRoot } from "../support/needs-root.ts";
import { type Fixture, openFixture, openRealFixture } from "./fixture.ts";
import { BridgeBench, bridgeSuite } from "./suite-bridge.ts";

function fakeFixture(machine: FakeKernel): Fixture {
  return openFixture(machine, "/run/netns", () => undefined);
}

describe("bridge plugin on the fake kernel", () => {
  bridgeSuite(() => fakeFixture(openFake()));

  it("lets loopback clients reach a host port through the VLAN's gateway, if there is one", () => {
    for (const isGateway of [true, false]) {
      const bench = new BridgeBench(fakeFixture(openFake()));
      const read = (dev: string) => bench.fixture.kernel.sysctl(`net/ipv4/conf/${dev}/route_localnet`);
      try {
        const runtimeConfig = { portMappings: [{ hostPort: 8080, containerPort: 80 }] };
        bench.succeed("ADD", bench.config({ vlan: 7, isGateway, runtimeConfig }));
        expect([read("br0"), read("br0.7")]).to.deep.equal(["0", isGateway ? "1" : undefined]);
      } finally {
        bench.close();
      }
    }
  });

  /** Every kind of change that an ADD makes. */
  const POINTS: readonly FailurePoint[] = [
    "link.add",
    "link.set",
    "port.set",
    "address.add",
    "route.append",
    "sysctl",
    "nftables",
  ];

  for (const point of POINTS) {
    it(`rolls back a partial ADD if ${point} fails`, () => {
      const machine = openFake();
      const bench = new BridgeBench(fakeFixture(machine));
      try {
        const ports = [{ hostPort: 8080, containerPort: 80, protocol: "tcp" }];
        const config = bench.config({ hairpinMode: true, ipMasq: true, runtimeConfig: { portMappings: ports } });
        for (let passing = 0; ; passing++) {
          machine.failNext("ENOMEM", point, passing);
          const { exitCode } = bench.call("ADD", config);
          if (machine.forgetFailures() > 0) {
            expect(exitCode).to.equal(0);
            expect(passing, "changes of this kind").to.be.greaterThan(0);
            break;
          }
          expect(exitCode).to.equal(1);
          bench.expectNothingLeft();
        }
        bench.succeed("DEL", config);
        bench.expectNothingLeft();
      } finally {
        bench.close();
      }
    });
  }
});

describe("bridge plugin on the real kernel", () => {
  before(needsRoot);
  bridgeSuite(openRealFixture);

  it("applies every route scope, with a gateway only below link scope", () => {
    const bench = new BridgeBench(openRealFixture());
    const scoped = (...scopes: number[]) => {
      const routes = scopes.map((scope, index) => ({ dst: `10.9.${index}.0/24`, scope }));
      return bench.config({ ipam: bench.ipam({ subnet: "10.1.0.0/24", routes }) });
    };
    try {
      expect(bench.fail("ADD", scoped(256)).msg).to.include("scope");
      bench.succeed("ADD", scoped(200, 253, 254));
      expect(bench.container.kernel.enter(() => Bun.spawnSync(["ip", "route"]).stdout.toString()))
        .to.match(/10.9.0.0.24 via 10.1.0.1 dev eth0 .*scope site/)
        .and.match(/10.9.1.0.24 dev eth0 .*scope link/)
        .and.match(/10.9.2.0.24 dev eth0 .*scope host/);
    } finally {
      bench.close();
    }
  });

  it("limits bandwidth in each direction, and rejects an invalid limit before making changes", () => {
    const bench = new BridgeBench(openRealFixture());
    const queues = (kernel: Kernel) => kernel.enter(() => Bun.spawnSync(["tc", "qdisc"]).stdout.toString());
    const limited = (bandwidth: object) => bench.config({ runtimeConfig: { bandwidth } });
    try {
      expect(bench.fail("ADD", limited({ egressRate: -1 })).msg).to.include("runtimeConfig.bandwidth.egressRate");
      bench.expectNothingLeft();
      bench.succeed("ADD", limited({ ingressRate: 8e6, ingressBurst: 80_000, egressRate: 40e9 }));
      expect(queues(bench.fixture.kernel)).to.match(/tbf .* rate 8Mbit burst 10000b lat 25(\.0)?ms/);
      expect(queues(bench.container.kernel)).to.match(/tbf .* dev eth0 .* rate 40Gbit/);
    } finally {
      bench.close();
    }
  });
});
