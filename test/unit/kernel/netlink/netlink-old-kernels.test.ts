import { expect } from "chai";
import type { IpvsOperation } from "../../../../kernel/ipvs/ipvs.ts";
import { decodeIpvsDestination, encodeIpvsMessage } from "../../../../kernel/ipvs/message.ts";
import type { Operation } from "../../../../kernel/kernel.ts";
import { decodeLink, encodeLinkDump } from "../../../../kernel/links/link.ts";
import { forEachAttribute, HEADER_LENGTH, MessageWriter, readU16 } from "../../../../kernel/netlink/attribute.ts";
import { encodeOperation } from "../../../../kernel/netlink/encode.ts";
import { decodeError, decodeMessages, type Message } from "../../../../kernel/netlink/netlink.ts";
import { decodeAddress, encodeAddressDump } from "../../../../kernel/routing/address.ts";
import { encodeFdbDump, encodeNeighborDump } from "../../../../kernel/routing/neighbor.ts";
import { decodeRoutes, encodeRouteDump } from "../../../../kernel/routing/route.ts";
import { decodeRouteLookup } from "../../../../kernel/routing/route-lookup.ts";
import { encodeRuleDump } from "../../../../kernel/routing/rule.ts";
import { ipBytes, parseIp, parsePrefix } from "../../../../lib/address.ts";
import { CASES } from "../../../golden/cases.ts";

/** An attribute namespace: its highest attribute in the headers of Linux 3.10, and its nested namespaces. */
interface Namespace {
  readonly name: string;
  readonly max: number;
  readonly nested?: Readonly<Record<number, Namespace>>;
}

const IPVS_TYPE = 100;
const VXLAN: Namespace = { name: "IFLA_VXLAN", max: 15 };
const link = (info: Namespace["nested"] = {}): Namespace => ({
  name: "IFLA",
  max: 33,
  nested: { 18: { name: "IFLA_INFO", max: 3, nested: info } },
});
const IPVS_PARTS = { 1: { name: "IPVS_SVC_ATTR", max: 11 }, 2: { name: "IPVS_DEST_ATTR", max: 10 } };

/** The header length and attributes of each object type, by its RTM_NEW* number. */
const OBJECTS: Readonly<Record<number, readonly [header: number, attributes: Namespace]>> = {
  16: [16, link()],
  20: [8, { name: "IFA", max: 7 }],
  24: [12, { name: "RTA", max: 17, nested: { 8: { name: "RTAX", max: 14 } } }],
  28: [12, { name: "NDA", max: 8 }],
  32: [12, { name: "FRA", max: 17 }],
  [IPVS_TYPE]: [4, { name: "IPVS_CMD_ATTR", max: 6, nested: IPVS_PARTS }],
};

/** The attributes that dcos-net sends although Linux 3.10 ignores them, with the reason that this is safe. */
const IGNORED_BY_3_10: Readonly<Record<string, string>> = {
  "FRA 21": "FRA_PROTOCOL (4.17) only hides a rule from systemd-networkd, and is never compared",
  "IFLA_INFO 4": "IFLA_INFO_SLAVE_KIND (3.14) configures bridge ports, which the DC/OS mode does not manage",
  "IFLA_INFO 5": "IFLA_INFO_SLAVE_DATA (3.14) configures bridge ports, which the DC/OS mode does not manage",
  "IFLA_VXLAN 17": "IFLA_VXLAN_LOCAL6 (3.12) selects an IPv6 underlay, which DC/OS does not have",
  "IFLA_VXLAN 18": "IFLA_VXLAN_UDP_CSUM (3.16) is not set on the overlay's device",
  "IPVS_DEST_ATTR 11": "IPVS_DEST_ATTR_ADDR_FAMILY (3.18) always equals the service's family, which is the default",
};

function listNewerAttributes(bytes: Uint8Array, start: number, { name, max, nested }: Namespace): string[] {
  const found: string[] = [];
  forEachAttribute(bytes, start, (type, payload) => {
    const inner = nested?.[type];
    if (type > max) found.push(`${name} ${type}`);
    else if (inner !== undefined) found.push(...listNewerAttributes(payload, 0, inner));
  });
  return found;
}

function auditMessage(message: Uint8Array, override?: Namespace): string[] {
  const type = readU16(message, 4);
  const object = OBJECTS[type - (type % 4)];
  if (object === undefined) throw new Error(`message type ${type} has not been checked against Linux 3.10`);
  return listNewerAttributes(message, HEADER_LENGTH + object[0], override ?? object[1]);
}

const encode = (operation: Operation) => encodeOperation(operation, () => ({ index: 7, bridge: false }));

function auditOperation(operation: Operation): string[] {
  const isVxlan = operation.do === "link.add" && operation.link.kind === "vxlan";
  return auditMessage(encode(operation), isVxlan ? link({ 2: VXLAN }) : undefined);
}

/** Builds a reply from its fixed header bytes and attributes. */
function reply(header: readonly number[], fill: (writer: MessageWriter) => void = () => {}): Message {
  const writer = new MessageWriter(0, 0);
  for (const byte of header) writer.u8(byte);
  fill(writer);
  const [message] = decodeMessages(writer.finish());
  if (message === undefined) throw new Error("the reply is empty");
  return message;
}

/** Builds an IPv6 route to fd00::5/128 on link 7. */
function route6({ protocol = 3, type = 1, flags = 0 }): Message {
  return reply([10, 128, 0, 0, 254, protocol, 0, type], (writer) =>
    writer
      .u32(flags)
      .attribute(1, ipBytes(parseIp("fd00::5")))
      .attributeU32(4, 7),
  );
}

describe("netlink requests on Linux 3.10", () => {
  it("contain only attributes that the kernel knows or may safely ignore", () => {
    const service = { protocol: 6, ip: parseIp("11.0.0.1"), port: 80 };
    const settings = { scheduler: "wlc", persistence: 5, onePacket: false, schedulerFlags: 4 };
    const destination = { ip: parseIp("9.0.1.2"), port: 80, forwarding: "masquerade", weight: 1 } as const;
    const ipvs: IpvsOperation[] = [
      { do: "service.add", service: { ...service, ...settings } },
      { do: "service.delete", service },
      { do: "destination.set", service, destination },
      { do: "destination.delete", service, destination },
    ];
    const tunnel = { kind: "vxlan", name: "vtep1024", vni: 1024, port: 64_000, learning: false } as const;
    const operations: Operation[] = [
      ...CASES.map(({ operation }) => operation),
      { do: "link.add", link: { ...tunnel, local: parseIp("::"), udpChecksum: true } },
      { do: "rule.add", rule: { family: 4, from: parsePrefix("9.0.0.0/8"), table: 42, protocol: 2 } },
    ];
    const dumps = [
      encodeLinkDump(),
      encodeAddressDump(7),
      encodeRouteDump(6, 42, 7, { local: true }),
      encodeRuleDump(4),
    ];
    const messages = [...dumps, encodeNeighborDump(7), ...ipvs.map((each) => encodeIpvsMessage(IPVS_TYPE, each))];
    const newer = [...operations.flatMap(auditOperation), ...messages.flatMap((message) => auditMessage(message))];
    expect([...new Set(newer)]).to.have.members(Object.keys(IGNORED_BY_3_10));
  });

  it("disable duplicate address detection in the header", () => {
    const message = encode({
      do: "address.add",
      address: { dev: "x", address: parsePrefix("fd00::1/64"), noDad: true },
    });
    expect(message.subarray(HEADER_LENGTH, HEADER_LENGTH + 8).toHex()).to.equal("0a40020007000000");
  });

  it("select the link of an FDB dump with struct ifinfomsg", () => {
    expect(encodeFdbDump(9, false).subarray(HEADER_LENGTH).toHex()).to.equal("07000000090000000000000000000000");
  });
});

describe("netlink replies of Linux 3.10", () => {
  it("report errors without an extended acknowledgment, followed by the whole request", () => {
    const message = reply([], (writer) =>
      writer
        .u32(-17 >>> 0)
        .u32(24)
        .u32(0)
        .u32(0)
        .u32(0)
        .attributeU32(1, 5),
    );
    expect(decodeError(message)).to.deep.equal({ errno: 17, text: "" });
  });

  it("report address flags in the header", () => {
    const message = reply([10, 64, 0x48, 0, 7, 0, 0, 0], (writer) => writer.attribute(1, ipBytes(parseIp("fd00::1"))));
    expect(decodeAddress(message)).to.include({ tentative: true, dadFailed: true });
  });

  it("report a bridge without its settings", () => {
    const message = reply(new Array(16).fill(0), (writer) =>
      writer.nest(18, (info) => info.attributeText(1, "bridge")),
    );
    expect(decodeLink(message)).to.deep.include({ bridge: { vlanFiltering: false, active: false } });
  });

  it("include cached IPv6 routes, which are not configuration", () => {
    expect(decodeRoutes(route6({}))).to.have.length(1);
    expect(decodeRoutes(route6({ flags: 0x200 }))).to.deep.equal([]);
  });

  it("include the local routes of IPv6 addresses without a protocol", () => {
    expect(decodeRoutes(route6({ type: 2 }))).to.have.length(1);
    expect(decodeRoutes(route6({ type: 2, protocol: 0 }))).to.deep.equal([]);
  });

  it("answer an unroutable IPv6 lookup with an unreachable route", () => {
    expect(decodeRouteLookup(route6({}))).to.deep.equal({ link: 7, table: 254 });
    expect(decodeRouteLookup(route6({ type: 7 }))).to.equal(undefined);
  });

  it("report IPVS destinations without a family and with 32-bit counters", () => {
    const ip = parseIp("fd01:b::2");
    const bytes = new Uint8Array(BigUint64Array.of(2n ** 33n).buffer);
    const message = reply([0, 0, 0, 0], (writer) =>
      writer.nest(2, (destination) => {
        destination.attribute(1, ipBytes(ip)).attributeU16Network(2, 80).attributeU32(3, 0).attributeU32(4, 1);
        destination.attributeU32(7, 2).attributeU32(8, 3);
        destination.nest(10, (stats) =>
          stats.attributeU32(1, 4).attributeU32(2, 5).attributeU32(3, 6).attribute(4, bytes).attribute(5, bytes),
        );
      }),
    );
    expect(decodeIpvsDestination(message, 6)).to.deep.include({
      ip,
      counters: { connections: 4, packetsIn: 5, packetsOut: 6, bytesIn: 2 ** 33, bytesOut: 2 ** 33 },
    });
  });
});
