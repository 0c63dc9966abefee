import { expect } from "chai";
import { formatIp } from "../../../../../lib/address.ts";
import { parseMemberships } from "../../../../../overlay/multicast/agent/groups.ts";

const IGMP = `Idx\tDevice    : Count Querier\tGroup    Users Timer\tReporter
1\tlo        :     1      V3
\t\t\t\t010000E0     1 0:00000000\t\t0
7\teth0      :     2      V3
\t\t\t\t030202EF     1 0:00000000\t\t0
\t\t\t\t010000E0     1 0:00000000\t\t0
9\tlong-interface0:     1      V3
\t\t\t\tFB0000E0     1 0:00000000\t\t0
`;
const IGMP6 = `1    lo              ff020000000000000000000000000001     1 0000000C 0
7    eth0            ff0e0000000000000000000800080008     1 00000004 0
7    eth0            ff0200000000000000000001ff00a1b2     1 00000004 0
7    eth0            ff010000000000000000000000000001     1 00000008 0
`;

describe("the multicast groups of a namespace", () => {
  it("are those that a program has joined, by interface", () => {
    expect(parseMemberships(IGMP, IGMP6).map(({ dev, group }) => `${dev} ${formatIp(group)}`)).to.deep.equal([
      "eth0 239.2.2.3",
      "long-interface0 224.0.0.251",
      "eth0 ff0e::8:8:8",
    ]);
  });
});
