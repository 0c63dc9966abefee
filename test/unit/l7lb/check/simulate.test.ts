import { expect } from "chai";
import { type MarathonApp, tasksOfApp } from "../../../../inventory/adapters/mesos/marathon-apps.ts";
import { simulateDeployment } from "../../../../l7lb/check/simulate.ts";
import { readDefinition } from "../../../../l7lb/marathon-lb/definition.ts";

describe("simulateDeployment", () => {
  it("assigns free service ports and host ports as Marathon does", () => {
    const portMappings = [{ containerPort: 80 }, { containerPort: 81, hostPort: 0, servicePort: 10_001 }];
    const apps = simulateDeployment([
      { id: "/default" },
      { id: "/none", portDefinitions: [] },
      { id: "/legacy", ports: [0, 10_000], labels: { HAPROXY_0_PORT: 10_003 } },
      { id: "/bridge", container: { docker: { network: "BRIDGE", portMappings: [{ containerPort: 80 }] } } },
      { id: "/overlay", networks: [{ name: "dcos" }], container: { portMappings } },
    ]);
    const servicePorts = apps.map((app) => readDefinition(app)?.definition.servicePorts);
    expect(servicePorts).to.deep.equal([[10_002], [], [10_004, 10_000], [10_005], [10_006, 10_001]]);
    const ports = apps.map((app) =>
      tasksOfApp(app as unknown as MarathonApp).flatMap((task) =>
        task.ports.map(({ host, container }) => host ?? container),
      ),
    );
    expect(ports).to.deep.equal([[31_000], [], [31_000, 31_001], [31_000], [80, 31_000]]);
  });

  it("applies a health check without a port to the first port", () => {
    const [app] = simulateDeployment([{ id: "/a", healthChecks: [{ path: "/ping" }, { protocol: "COMMAND" }] }]);
    const checks = readDefinition(app)?.definition.checks.map(({ protocol, portIndex }) => [protocol, portIndex]);
    expect(checks).to.deep.equal([
      ["HTTP", 0],
      ["COMMAND", undefined],
    ]);
  });
});
