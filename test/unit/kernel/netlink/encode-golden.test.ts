import { readFileSync } from "node:fs";
import { expect } from "chai";
import { encodeOperation } from "../../../../kernel/netlink/encode.ts";
import { attributeLines } from "../../../golden/attributes.ts";
import { CASES, type GoldenCase, type Recordings } from "../../../golden/cases.ts";

const FILE = new URL("../../../golden/iproute2.json", import.meta.url);
const HEADER = 16;
const NLM_F_REQUEST_ACK = 0x5;
const LINK = 16;
const VETH_PEER = "18/2/1";

/** Length of the struct after nlmsghdr for each object type: ifinfomsg, ifaddrmsg, rtmsg, ndmsg or fib_rule_hdr. */
const FIXED: Readonly<Record<number, number>> = { 16: 16, 20: 8, 24: 12, 28: 12, 32: 12 };

/** Nested attributes by object type and attribute path: IFLA_LINKINFO and its data, IFLA_AF_SPEC and RTA_METRICS. */
const NESTED: Readonly<Record<number, readonly string[]>> = {
  16: ["18", "18/2", VETH_PEER, "18/5", "26"],
  24: ["8"],
};

/** Formats a message in canonical order, with one line for the header and one per attribute. */
function linesOf(message: Uint8Array): string[] {
  const view = new DataView(message.buffer, message.byteOffset, message.length);
  expect(view.getUint32(0, true), "the length in the header").to.equal(message.length);
  const type = view.getUint16(4, true);
  const noun = type - (type % 4);
  const flags = view.getUint16(6, true) & ~NLM_F_REQUEST_ACK;
  const fixed = HEADER + (FIXED[noun] ?? 0);
  const head = `type ${type} flags 0x${flags.toString(16)} ${message.subarray(HEADER, fixed).toHex()}`;
  const describeAttribute = (path: string, payload: Uint8Array) => payloadLines(noun, path, payload);
  return [head, ...attributeLines("", message.subarray(fixed), describeAttribute).sort()];
}

function payloadLines(noun: number, path: string, payload: Uint8Array): string[] {
  if (!NESTED[noun]?.includes(path)) return [`${path} = ${payload.toHex()}`];
  // A veth peer has its own header. For VXLAN, the same attribute type is the 4-byte VNI.
  if (path === VETH_PEER && payload.length === 4) return [`${path} = ${payload.toHex()}`];
  const start = path === VETH_PEER ? (FIXED[LINK] ?? 0) : 0;
  const head = start === 0 ? [] : [`${path} = ${payload.subarray(0, start).toHex()} …`];
  const describeAttribute = (inner: string, content: Uint8Array) => payloadLines(noun, inner, content);
  return [...head, ...attributeLines(`${path}/`, payload.subarray(start), describeAttribute)];
}

/** Intended differences between the two encodings. */
interface Difference {
  readonly reason: string;
  readonly command: RegExp;
  readonly encoded?: RegExp;
  readonly reference?: RegExp;
}

const INTENDED: readonly Difference[] = [
  {
    reason: "the name of the kind ends in a zero, as the kernel's own messages have it",
    command: /^ip link add/,
    encoded: /^18\/1 = (\w\w)+00$/,
    reference: /^18\/1 = \w+$/,
  },
  {
    reason: "descriptors of a namespace have other numbers in other processes",
    command: /NETNS/,
    encoded: /^(18\/2\/1\/)?28 = 63000000$/,
    reference: /^(18\/2\/1\/)?28 = \w{8}$/,
  },
  {
    reason: "a link is deleted by its name, which saves asking for its number",
    command: /^ip link delete/,
    encoded: /^3 = 763000$|^type 17 flags 0x0 0{32}$/,
    reference: /^type 17 flags 0x0 00000000040000000{16}/,
  },
  {
    reason: "the kernel wants the kind of port in IFLA_INFO_SLAVE_KIND; it ignores the tool's made-up link kind",
    command: /bridge_slave/,
    encoded: /^18\/4 = 62726964676500$/,
    reference: /^18\/1 = 6272696467655f736c617665$/,
  },
  {
    reason: "only unicast routes are ours to delete, so the type is given",
    command: /^ip (-6 )?route delete/,
    encoded: /^type 25 flags 0x0 \w{8}fe00ff0100000000$/,
    reference: /^type 25 flags 0x0 \w{8}fe00(ff|00)0000000000$/,
  },
  {
    reason: "a default route needs no destination: its length of zero says it",
    command: /replace default via fe80::1/,
    reference: /^1 = 0{32}$/,
  },
  {
    reason: "only rules that lead to a table are ours to delete, so the action is given",
    command: /^ip rule delete/,
    encoded: /^type 33 flags 0x0 020008002a00000100000000$/,
    reference: /^type 33 flags 0x0 020008002a00000000000000$/,
  },
  {
    reason: "the kernel doesn't look at the state of a neighbour that it is to forget",
    command: /^ip neighbor delete/,
    encoded: /^type 29 flags 0x0 0200000005000000000000/,
    reference: /^type 29 flags 0x0 0200000005000000800000/,
  },
];

/** Returns the lines that are missing from `others`, excluding intended differences. */
function unexplained(
  command: string,
  lines: readonly string[],
  others: readonly string[],
  side: "encoded" | "reference",
): string[] {
  const explained = INTENDED.filter((difference) => difference.command.test(command));
  return lines.filter((line) => !others.includes(line) && !explained.some((each) => each[side]?.test(line) === true));
}

describe("netlink encoding compared with iproute2", () => {
  const { recordings, links }: Recordings = JSON.parse(readFileSync(FILE, "utf8"));
  const resolve = (dev: string) => {
    const index = links[dev];
    if (index === undefined) throw new Error(`${dev} is not in the recorded namespace`);
    return { index, bridge: dev === "br0" };
  };

  const bothSides = ({ command, operation }: GoldenCase) => {
    const recorded = recordings.find((recording) => recording.command === command);
    if (recorded === undefined) throw new Error(`${command} isn't recorded: run test/golden/record.ts`);
    return {
      encoded: linesOf(encodeOperation(operation, resolve)),
      reference: linesOf(Uint8Array.fromHex(recorded.hex)),
    };
  };

  for (const each of CASES) {
    it(each.command, () => {
      const { encoded, reference } = bothSides(each);
      expect({
        encoded: unexplained(each.command, encoded, reference, "encoded"),
        reference: unexplained(each.command, reference, encoded, "reference"),
      }).to.deep.equal({ encoded: [], reference: [] });
    });
  }

  it("produces every intended difference", () => {
    for (const { reason, command, encoded, reference } of INTENDED) {
      const found = CASES.filter((each) => command.test(each.command)).some((each) => {
        const lines = bothSides(each);
        const only = (side: readonly string[], other: readonly string[]) =>
          side.filter((line) => !other.includes(line));
        const ourLine =
          encoded === undefined || only(lines.encoded, lines.reference).some((line) => encoded.test(line));
        return (
          ourLine &&
          (reference === undefined || only(lines.reference, lines.encoded).some((line) => reference.test(line)))
        );
      });
      expect(found, reason).to.equal(true);
    }
  });

  it("covers every recording", () => {
    expect(recordings.map(({ command }) => command)).to.have.members(CASES.map(({ command }) => command));
  });

  it("covers every operation", () => {
    const verbs = [
      ...["link.add", "link.set", "link.delete", "port.set", "vlan.add", "vlan.delete"],
      ...["address.add", "address.replace", "address.delete"],
      ...["route.add", "route.append", "route.replace", "route.delete", "rule.add", "rule.delete"],
      ...["neighbor.add", "neighbor.replace", "neighbor.delete", "fdb.add", "fdb.replace", "fdb.delete"],
    ];
    expect([...new Set(CASES.map(({ operation }) => operation.do))]).to.have.members(verbs);
  });
});
