import { formatIp, ipFromBytes } from "../../lib/address.ts";
import { CLASS, FLAG, formatRcode, formatRecordType, TYPE } from "../codes.ts";
import { HEADER_BYTES, readRecord, u16, type WireRecord } from "../message.ts";
import { encodeName, type Name, readName } from "../name.ts";
import type { Forwarding } from "./forwarder.ts";

/** The response to a query for an external name, in readable form. */
export interface ExternalAnswer {
  /** The response code, such as `NXDOMAIN`. */
  readonly status: string;
  readonly records: readonly {
    readonly name: Name;
    readonly type: string;
    readonly ttl: number;
    readonly data: string;
  }[];
  /** The extended DNS error text of a response that this server generated. */
  readonly reason?: string;
}

const MAX_RECORDS = 100;
const MAX_HEX_BYTES = 64;

/** Resolves an external name through the cache and the upstreams, as for a client. Never rejects. */
export async function lookUpExternal(
  forwarder: Pick<Forwarding, "forward">,
  name: Name,
  type: number,
): Promise<ExternalAnswer> {
  const question = Uint8Array.of(...(encodeName(name) ?? [0]), type >> 8, type & 0xff, 0, CLASS.IN);
  const response = await forwarder.forward({ id: 0, flags: FLAG.RD, name, type, question, edns: undefined }, "tcp");
  if (!(response instanceof Uint8Array)) {
    const reason = response.extendedError?.text;
    return { status: formatRcode(response.rcode), records: [], ...(reason !== undefined && { reason }) };
  }
  const records: ExternalAnswer["records"][number][] = [];
  let offset = HEADER_BYTES + question.length;
  while (records.length < Math.min(u16(response, 6), MAX_RECORDS)) {
    const record = readRecord(response, offset);
    if (record === undefined) break;
    const data = formatData(response, record);
    records.push({ name: record.name, type: formatRecordType(record.type), ttl: record.ttl, data });
    offset = record.end;
  }
  return { status: formatRcode(u16(response, 2) & 0xf), records };
}

/** For record types that end in a name, the count of 16-bit numbers before that name. */
const NUMBERS_BEFORE_NAME: ReadonlyMap<number, number> = new Map([
  [TYPE.CNAME, 0],
  [TYPE.NS, 0],
  [TYPE.PTR, 0],
  [TYPE.MX, 1],
  [TYPE.SRV, 3],
]);

function formatData(message: Uint8Array, { type, dataAt, end }: WireRecord): string {
  const data = message.subarray(dataAt, end);
  if ((type === TYPE.A && data.length === 4) || (type === TYPE.AAAA && data.length === 16))
    return formatIp(ipFromBytes(data));
  const count = NUMBERS_BEFORE_NAME.get(type);
  const target = count === undefined ? undefined : readName(message, dataAt + 2 * count);
  if (target !== undefined)
    return [...Array.from({ length: count ?? 0 }, (_, index) => u16(data, 2 * index)), `${target.name}.`].join(" ");
  if (type === TYPE.TXT) return formatStrings(data);
  // The generic syntax of RFC 3597 section 5.
  return `\\# ${data.length} ${data.subarray(0, MAX_HEX_BYTES).toHex()}${data.length > MAX_HEX_BYTES ? "…" : ""}`;
}

function formatStrings(data: Uint8Array): string {
  const strings: string[] = [];
  for (let at = 0; at < data.length; at += 1 + (data[at] ?? 0))
    strings.push(JSON.stringify(new TextDecoder().decode(data.subarray(at + 1, at + 1 + (data[at] ?? 0)))));
  return strings.join(" ");
}
