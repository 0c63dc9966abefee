import { expect } from "chai";
import { chooseHostPorts, type HostListener } from "../../../cnm-driver/host-port-choice.ts";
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
