import { expect } from "chai";
import { recordChain } from "../../../firewall/commands.ts";
import { flushFlowsAfterRestore, flushUdpFlows } from "../../../firewall/flows.ts";
import { buildMasqueradeEntries } from "../../../firewall/masquerade.ts";
import type { RestorePlan } from "../../../firewall/restore-plan.ts";
import { parseIp, parsePrefix } from "../../../lib/address.ts";
import { openFake } from "../../fake-kernel/kernel.ts";

const UDP = 17;
const TCP = 6;
const flow = (
  protocol: number,
  destination: string,
  port: number,
  replySource = destination,
  replySourcePort = port,
) => ({
  protocol,
  source: parseIp(destination.includes(":") ? "2001:db8::99" : "192.0.2.99"),
  sourcePort: 40000,
  destination: parseIp(destination),
  destinationPort: port,
  replySource: parseIp(replySource),
  replySourcePort,
});

/** Returns the flows that survive a flush for the mappings on a host with address 192.0.2.1. */
function left(
  flows: readonly ReturnType<typeof flow>[],
  set: string,
  key: readonly string[],
  data: readonly string[],
  change = "added",
) {
  const kernel = openFake();
  kernel.apply([
    { do: "link.add", link: { kind: "bridge", name: "out", up: true } },
    { do: "address.add", address: { dev: "out", address: parsePrefix("192.0.2.1/24") } },
    { do: "address.add", address: { dev: "out", address: parsePrefix("2001:db8::1/64"), noDad: true } },
  ]);
  for (const each of flows) kernel.addFlow(each);
  flushUdpFlows(kernel, { [change]: [{ set, key, data }] });
  return [...kernel.conntrack.list(4), ...kernel.conntrack.list(6)];
}

describe("flushing UDP flows", () => {
  const [misled, translated, direct] = [
    [flow(UDP, "192.0.2.1", 53), flow(UDP, "192.0.2.1", 53, "10.1.0.9", 5353), flow(UDP, "127.0.0.1", 53)],
    flow(UDP, "192.0.2.1", 53, "10.1.0.5", 5353),
    [flow(UDP, "10.1.0.5", 5353), flow(UDP, "11.0.0.1", 80, "10.1.0.5", 5353)],
  ];

  it("deletes only the flows to a new host port that do not lead to its container", () => {
    const kept = [translated, ...direct];
    expect(left([...misled, ...kept], "ports", ["udp", "53"], ["10.1.0.5", "5353"])).to.deep.equal(kept);
  });

  it("deletes the flows of a removed host port, even at a former address, but no other flows to the container", () => {
    const flows = [...misled, translated, flow(UDP, "192.0.2.7", 53, "10.1.0.5", 5353), ...direct];
    expect(left(flows, "ports", ["udp", "53"], ["10.1.0.5", "5353"], "removed")).to.deep.equal(direct);
  });

  it("keeps the unanswered flows that need no masquerading when the rules are restored", () => {
    const owner = { network: "dcos", containerId: "web", ifname: "eth0" };
    const [addresses, excludes] = [["9.0.0.2/25"], ["9.0.0.0/8", "10.9.9.9/32"]].map((each) => each.map(parsePrefix));
    const [entry] = buildMasqueradeEntries({ owner, addresses: addresses ?? [], excludes: excludes ?? [] });
    const { table, chains, elements } = entry ?? expect.fail("no entry");
    const kept = ["9.0.1.2", "10.9.9.9"].map((to) => ({ ...flow(UDP, to, 7000), source: parseIp("9.0.0.2") }));
    const kernel = openFake();
    for (const each of [...kept, { ...flow(UDP, "192.0.2.50", 7000), source: parseIp("9.0.0.2") }])
      kernel.addFlow(each);
    flushFlowsAfterRestore(kernel, table, {
      chains: chains.map(recordChain),
      restored: elements,
      removed: [],
    } as unknown as RestorePlan);
    expect(kernel.conntrack.list(4)).to.deep.equal(kept);
  });

  it("keeps TCP, other ports, and the same port of other machines", () => {
    const kept = [
      flow(TCP, "192.0.2.1", 53),
      flow(UDP, "192.0.2.1", 54),
      flow(UDP, "8.8.8.8", 53),
      flow(UDP, "10.1.0.5", 53),
      flow(UDP, "2001:db8::1", 53),
    ];
    expect(left(kept, "ports", ["udp", "53"], ["10.1.0.5", "5353"])).to.deep.equal(kept);
  });

  it("respects a mapping's host address", () => {
    const bound = [flow(UDP, "2001:db8::1", 53), flow(UDP, "2001:db8::2", 53)];
    expect(left(bound, "bound", ["2001:db8::2", "udp", "53"], ["fd01::5", "53"])).to.deep.equal([bound[0]]);
  });

  it("does nothing for TCP mappings and for elements of other kinds", () => {
    const kept = [flow(UDP, "192.0.2.1", 53)];
    expect(left(kept, "ports", ["tcp", "53"], ["10.1.0.5", "53"])).to.deep.equal(kept);
    expect(left(kept, "hairpins", ["10.1.0.5", "udp", "53"], ["goto x"])).to.deep.equal(kept);
  });
});
