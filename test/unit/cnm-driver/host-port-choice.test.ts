import { expect } from "chai";
import { chooseHostPorts, type HostListener, mergeReportedPorts } from "../../../cnm-driver/host-port-choice.ts";
import type { RecordedPort } from "../../../cnm-driver/record.ts";
import { parseIp } from "../../../lib/address.ts";
import { openFake } from "../../fake-kernel/kernel.ts";

const listener = (address: string, bypassesNat: boolean) =>
  ({ protocol: "udp", ip: parseIp(address), port: 53, bypassesNat }) as HostListener;

function publish(listeners: readonly HostListener[], binding?: string): number | undefined {
  const request = { protocol: "udp", hostPort: 53, hostPortEnd: 53, containerPort: 53, hostIp: undefined } as const;
  return chooseHostPorts({ kernel: openFake(), listeners: () => listeners }, [request], binding)[0]?.hostPort;
}

describe("publishing port 53", () => {
  const agent = listener("198.51.100.1", true);

  it("succeeds beside the agent's DNS server", () => {
    for (const binding of [undefined, "0.0.0.0", "192.168.7.11"]) expect(publish([agent], binding)).to.equal(53);
  });

  it("fails on the agent's own address, and if it would divert the clients of a listener", () => {
    expect(() => publish([agent], "198.51.100.1")).to.throw("listens on 198.51.100.1");
    expect(() => publish([agent, listener("127.0.0.53", false)])).to.throw("listens on 127.0.0.53");
    expect(publish([agent, listener("127.0.0.53", false)], "192.168.7.11")).to.equal(53);
  });
});

describe("the ports that Docker reports for a gateway link", () => {
  const port = (hostPort: number, hostIp?: string): RecordedPort => ({
    protocol: "tcp",
    hostPort,
    containerPort: 80,
    ...(hostIp !== undefined && { hostIp }),
  });
  const everywhere = (hostPort: number) => [port(hostPort, "0.0.0.0"), port(hostPort, "::")];

  it("replace the requests if there is no default address", () => {
    const reported = [...everywhere(8080), ...everywhere(32_768)];
    expect(mergeReportedPorts({ ports: [port(8080)] }, reported)).to.deep.equal(reported);
  });

  it("keep the default address if Docker's gateway network lacks it", () => {
    const requested = { ports: [port(5432, "127.0.0.1"), port(8080, "0.0.0.0")], binding: "127.0.0.1" };
    const reported = [...everywhere(5432), port(8080, "0.0.0.0"), ...everywhere(32_768), port(32_769, "10.0.0.1")];
    expect(mergeReportedPorts(requested, reported)).to.deep.equal([
      ...requested.ports,
      port(32_768, "127.0.0.1"),
      port(32_769, "10.0.0.1"),
    ]);
  });
});
