import { ipBytes, parseIp } from "../lib/address.ts";
import { TYPE } from "./codes.ts";
import { isSendableName, type Name } from "./name.ts";

export interface AddressData {
  readonly type: "A" | "AAAA";
  /** The IPv4 or IPv6 address in canonical form. */
  readonly address: string;
}

/** RFC 2782. */
export interface ServiceData {
  readonly type: "SRV";
  readonly priority: number;
  readonly weight: number;
  readonly port: number;
  readonly target: Name;
}

export interface TargetData {
  readonly type: "CNAME" | "NS" | "PTR";
  readonly target: Name;
}

/** RFC 1035 section 3.3.13; times in seconds. */
export interface SoaData {
  readonly type: "SOA";
  readonly mname: Name;
  readonly rname: Name;
  readonly serial: number;
  readonly refresh: number;
  readonly retry: number;
  readonly expire: number;
  readonly minimum: number;
}

/** Content of a record, by type. */
export type RecordData = AddressData | ServiceData | TargetData | SoaData;

/** A resource record. */
export interface DnsRecord {
  readonly name: Name;
  /** Seconds. */
  readonly ttl: number;
  readonly data: RecordData;
}

export function recordType(data: RecordData): number {
  return TYPE[data.type];
}

/** Formats record data in canonical zone file syntax (RFC 1035 section 5.1). */
export function formatRecordData(data: RecordData): string {
  switch (data.type) {
    case "A":
    case "AAAA":
      return data.address;
    case "SRV":
      return `${data.priority} ${data.weight} ${data.port} ${data.target}.`;
    case "SOA": {
      const { mname, rname, serial, refresh, retry, expire, minimum } = data;
      return `${mname}. ${rname}. ${serial} ${refresh} ${retry} ${expire} ${minimum}`;
    }
    case "CNAME":
    case "NS":
    case "PTR":
      return `${data.target}.`;
  }
}

/** Returns A or AAAA data for a canonical address. */
export function addressData(address: string): AddressData {
  return { type: address.includes(":") ? "AAAA" : "A", address };
}

/** Returns true if every name in the record can be encoded in wire format. */
export function isSendable({ name, data }: DnsRecord): boolean {
  if (!isSendableName(name)) return false;
  if (data.type === "SOA") return isSendableName(data.mname) && isSendableName(data.rname);
  return !("target" in data) || isSendableName(data.target);
}

/** Encodes the address as 4 or 16 bytes. */
export function encodeAddress({ address }: AddressData): Uint8Array {
  return ipBytes(parseIp(address));
}

/** Writes the 4 or 16 address bytes at offset `at`. Does not allocate for IPv4. */
export function writeAddress(data: AddressData, to: Uint8Array, at: number): void {
  const { type, address } = data;
  if (type === "AAAA") {
    to.set(encodeAddress(data), at);
    return;
  }
  let value = 0;
  let octet = at;
  for (let index = 0; index < address.length; index++) {
    const code = address.charCodeAt(index);
    if (code === 0x2e) {
      to[octet++] = value;
      value = 0;
    } else value = value * 10 + code - 0x30;
  }
  to[octet] = value;
}
