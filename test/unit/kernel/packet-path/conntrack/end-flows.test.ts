import { expect } from "chai";
import type { Flow } from "../../../../../kernel/conntrack/conntrack.ts";
import { endFlows, endFlowsAsync, type FlowScope } from "../../../../../kernel/packet-path/conntrack/end-flows.ts";
import { FAMILIES, parseIp } from "../../../../../lib/address.ts";
import { openFake } from "../../../../fake-kernel/kernel.ts";

const [TCP, UDP] = [6, 17];

function createFlow(protocol: number, client: string, address: string, port: number, server: string): Flow {
  const [source, destination, replySource] = [parseIp(client), parseIp(address), parseIp(server)];
  return { protocol, source, sourcePort: 40_000, destination, destinationPort: port, replySource, replySourcePort: 80 };
}

const FLOWS = {
  udp: createFlow(UDP, "10.0.0.1", "11.0.0.1", 53, "10.0.0.2"),
  tcp: createFlow(TCP, "10.0.0.1", "11.0.0.1", 53, "10.0.0.2"),
  otherPort: createFlow(UDP, "10.0.0.2", "11.0.0.1", 54, "10.0.0.3"),
  otherAddress: createFlow(UDP, "10.0.0.4", "11.0.0.2", 53, "10.0.0.3"),
  /** Its addresses have the numeric values of the first flow's. */
  ipv6: createFlow(UDP, "::a00:1", "::b00:1", 53, "::a00:2"),
};
const UNUSED = [1, 2, 3, 4].map((destinationPort) => ({ ...FLOWS.udp, destinationPort }));
const isAny = (): boolean => true;
const isUdp = ({ protocol }: Flow): boolean => protocol === UDP;

const CASES: readonly [string, FlowScope, (flow: Flow) => boolean, readonly string[]][] = [
  ["one family", { family: 4 }, isUdp, ["udp", "otherPort", "otherAddress"]],
  ["few destinations", { destinations: [FLOWS.udp] }, isAny, ["udp"]],
  ["many destinations", { destinations: [FLOWS.udp, ...UNUSED] }, isAny, ["udp"]],
  ["destinations in both families", { destinations: [FLOWS.udp, FLOWS.tcp, FLOWS.ipv6] }, isUdp, ["udp", "ipv6"]],
  ["an address, as client or server", { addresses: [parseIp("10.0.0.2")] }, isUdp, ["udp", "otherPort"]],
  ["no destination", { destinations: [] }, isAny, []],
  ["no address", { addresses: [] }, isAny, []],
];

for (const end of [endFlows, endFlowsAsync]) {
  describe(end.name, () => {
    for (const [title, scope, isStale, ended] of CASES) {
      it(`ends only the matching flows of ${title}`, async () => {
        const kernel = openFake();
        for (const flow of Object.values(FLOWS)) kernel.addFlow(flow);
        await end(kernel.conntrack, scope, isStale);
        const left = FAMILIES.flatMap((family) => kernel.conntrack.list(family));
        expect(Object.entries(FLOWS).flatMap(([name, flow]) => (left.includes(flow) ? [] : name))).to.deep.equal(ended);
      });
    }
  });
}
