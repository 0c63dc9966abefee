import { expect } from "chai";
import type { Task, TaskPort } from "../../../inventory/task.ts";
import { parseTaskVips } from "../../../l4lb/declare.ts";
import { backendName } from "../../../l4lb/service.ts";
import { registeredTask, sampleTask } from "../../support/cluster/facts.ts";

const port = (overrides: Partial<TaskPort>): TaskPort => ({ protocol: "tcp", container: 80, vips: [], ...overrides });

function declared(task: Partial<Task>, families: readonly (4 | 6)[] = [4, 6]) {
  const { memberships, problems } = parseTaskVips(registeredTask(sampleTask(task)), false, new Set(families));
  const vips = memberships.map(({ id, endpoints }) => `${id} → ${endpoints.map(backendName).join(" ")}`);
  return { vips, problems };
}

describe("task VIP labels", () => {
  it("reports a mistyped address, which stays in effect as a name", () => {
    const parse = (vip: string) =>
      parseTaskVips(registeredTask(sampleTask({ ports: [port({ vips: [vip] })] })), false, new Set([4]));
    for (const vip of ["10.200.1.999:80", "10.200.1:80", "[fd00::g]:80", "fd00:::1:80"]) {
      expect(parse(vip).memberships, vip).to.have.length(1);
      expect(parse(vip).problems.join(), vip).to.include("is not a valid address, so it declares the name");
    }
    for (const vip of ["/1.2.3:80", "v1.2.3:80", "10.200.1.9:80"]) expect(parse(vip).problems, vip).to.deep.equal([]);
  });

  it("declare every port's virtual IPs, separately for TCP and UDP", () => {
    const ports = [
      port({ vips: ["/app:80", "11.0.0.1:81"] }),
      port({ protocol: "udp", container: 53, vips: ["/app:80"] }),
    ];
    expect(declared({ ports })).to.deep.equal({
      vips: ["tcp app.marathon:80 → 9.0.1.6:80", "tcp ip 11.0.0.1:81 → 9.0.1.6:80", "udp app.marathon:80 → 9.0.1.6:53"],
      problems: [],
    });
  });

  it("make both ports backends if they share a virtual IP", () => {
    const ports = [port({ vips: ["/app:80"] }), port({ container: 81, vips: ["app:80"] })];
    expect(declared({ ports }).vips).to.deep.equal(["tcp app.marathon:80 → 9.0.1.6:80 9.0.1.6:81"]);
  });

  it("are reported if invalid, without affecting valid labels", () => {
    const ports = [
      port({ vips: ["/app", "/good:80"], balance: { weight: "many" } }),
      port({ protocol: "sctp", vips: ["/s:1"] }),
    ];
    expect(declared({ ports })).to.deep.equal({
      vips: ["tcp good.marathon:80 → 9.0.1.6:80"],
      problems: [
        'label L4LB_WEIGHT: "many" is not an integer from 0 to 65535',
        'VIP label "/app" is not <name or address>:<port>, such as /app:80',
        "VIP labels of port 80/sctp: virtual IPs support only TCP and UDP",
      ],
    });
  });

  it("use only backends in a literal address's family, and report if there are none", () => {
    const ports = [port({ vips: ["[fd01:c::1]:80"] })];
    expect(declared({ ports })).to.deep.equal({
      vips: ["tcp ip [fd01:c::1]:80 → "],
      problems: ["tcp ip [fd01:c::1]:80 gets no backend from this task: the task has no IPv6 address"],
    });
    const addresses = [{ address: "9.0.1.6" }, { address: "fd01:b::6" }];
    expect(declared({ ports, addresses }).vips).to.deep.equal(["tcp ip [fd01:c::1]:80 → [fd01:b::6]:80"]);
  });

  it("use only backends in families with a pool for named virtual IPs", () => {
    const addresses = [{ address: "9.0.1.6" }, { address: "fd01:b::6" }];
    const ports = [port({ vips: ["/app:80"] })];
    expect(declared({ ports, addresses }).vips).to.deep.equal(["tcp app.marathon:80 → 9.0.1.6:80 [fd01:b::6]:80"]);
    expect(declared({ ports, addresses }, [4]).vips).to.deep.equal(["tcp app.marathon:80 → 9.0.1.6:80"]);
    expect(declared({ ports, addresses: addresses.slice(1) }, [4]).problems).to.deep.equal([
      "tcp app.marathon:80 gets no backend from this task: no virtual IP pool matches the task's address family",
    ]);
  });
});
