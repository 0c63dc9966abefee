import { canonicalizeIp } from "../../../lib/address.ts";
import { asList, integerInRange, readArray, readMember, readString } from "../../../lib/formats/lenient-json.ts";
import { isObject } from "../../../lib/formats/object.ts";
import { ALLOCATION_ID } from "../../../lib/host/container-records.ts";
import { LIMIT } from "../../limit.ts";
import { isVipLabel } from "../../port-labels.ts";

// Nomad's responses contain environment variables, templates and the output of checks. These functions copy only the
// fields that the adapter uses. Nomad omits empty fields or sends null, so they read leniently.

export interface AllocationNames {
  readonly id: string;
  readonly namespace: string;
  readonly job: string | undefined;
  readonly group: string | undefined;
}

export interface Allocation extends AllocationNames {
  readonly modifyIndex: number;
  readonly phase: "pending" | "running" | "stopping" | "ended";
  /** True in the modes `bridge` and `cni/NAME`. */
  readonly hasOwnNetwork: boolean;
  /** The canonical addresses in the allocation's network namespace. */
  readonly addresses: readonly string[];
  readonly ports: readonly AllocatedPort[];
  /** These two fields cover only the services with the provider `nomad`. */
  readonly hasServices: boolean;
  readonly hasChecks: boolean;
  /** True if a service that is not in Nomad's catalog has load balancer tags. */
  readonly hasConsulLabels: boolean;
}

export interface AllocatedPort {
  readonly name: string;
  readonly hostAddress: string | undefined;
  readonly host: number;
  readonly container: number;
}

/** An entry of Nomad's service catalog. */
export interface Registration {
  /** Unique within the allocation. */
  readonly id: string;
  readonly name: string;
  /** Canonical if it is an IP address. Empty if the service has no port. */
  readonly address: string;
  readonly port: number | undefined;
  /** The tags of the form `KEY=VALUE`. */
  readonly labels: Readonly<Record<string, string>>;
}

export interface Check {
  readonly service: string;
  readonly isPassing: boolean;
}

/** Each parser returns undefined if the response has another form. */
export function parseAllocations(body: unknown): Allocation[] | undefined {
  if (!Array.isArray(body)) return undefined;
  const allocations = body.flatMap((each) => parseAllocation(each) ?? []);
  return allocations.length === body.length ? allocations : undefined;
}

export function parseRegistrations(body: unknown): Registration[] | undefined {
  if (body !== null && !Array.isArray(body)) return undefined;
  return asList(body).map((each) => {
    const address = readString(each, "Address") ?? "";
    return {
      id: (readString(each, "ID") ?? "").replace(/^_nomad-task-.{36}-/, ""),
      name: readString(each, "ServiceName") ?? "",
      address: readAddress(each, "Address") ?? address,
      port: readPort(each, "Port"),
      labels: parseTags(readArray(each, "Tags")),
    };
  });
}

/** The body is null before the checks start and after they stop. */
export function parseChecks(body: unknown): Check[] | undefined {
  if (body !== null && !isObject(body)) return undefined;
  return Object.values(body ?? {}).map((each) => ({
    service: readString(each, "Service") ?? "",
    isPassing: readString(each, "Status") === "success",
  }));
}

/** Node IDs have the same form as allocation IDs. */
export function parseNodeId(body: unknown, ...path: readonly string[]): string | undefined {
  const id = readMember(body, ...path);
  return typeof id === "string" && ALLOCATION_ID.test(id) ? id : undefined;
}

function parseAllocation(value: unknown): Allocation | undefined {
  const [id = "", namespace, group] = ["ID", "Namespace", "TaskGroup"].map((key) => readString(value, key));
  if (!ALLOCATION_ID.test(id) || !namespace) return undefined;
  const definition = readArray(readMember(value, "Job"), "TaskGroups").find((g) => readString(g, "Name") === group);
  const services = [definition, ...readArray(definition, "Tasks")].flatMap((each) => readArray(each, "Services"));
  const native = services.filter((each) => readString(each, "Provider") === "nomad");
  const shared = readMember(value, "AllocatedResources", "Shared");
  const mode = readString(readArray(definition, "Networks")[0], "Mode") ?? "";
  const status = readMember(value, "NetworkStatus");
  return {
    id,
    namespace,
    job: readString(value, "JobID"),
    group,
    modifyIndex: integerInRange(readMember(value, "ModifyIndex"), 0, Number.MAX_SAFE_INTEGER) ?? 0,
    phase: readPhase(value),
    hasOwnNetwork: mode === "bridge" || mode.startsWith("cni/"),
    addresses: [...new Set(["Address", "AddressIPv6"].flatMap((key) => readAddress(status, key) ?? []))],
    ports: readArray(shared, "Ports").slice(0, LIMIT.ports).flatMap(parsePort),
    hasServices: native.length > 0,
    hasChecks: native.some((each) => readArray(each, "Checks").length > 0),
    hasConsulLabels: services.some((each) => !native.includes(each) && hasBalancerTags(each)),
  };
}

/** The status `unknown` means that the servers have lost contact with the client, which still runs the allocation. */
function readPhase(allocation: unknown): Allocation["phase"] {
  const status = readString(allocation, "ClientStatus");
  if (status === "complete" || status === "failed" || status === "lost") return "ended";
  if (readString(allocation, "DesiredStatus") !== "run") return "stopping";
  return status === "pending" ? "pending" : "running";
}

function parsePort(value: unknown): AllocatedPort | [] {
  const [name, host] = [readString(value, "Label"), readPort(value, "Value")];
  if (!name || host === undefined) return [];
  return { name, hostAddress: readAddress(value, "HostIP"), host, container: readPort(value, "To") ?? host };
}

function hasBalancerTags(service: unknown): boolean {
  return Object.keys(parseTags(readArray(service, "Tags"))).some((key) => isVipLabel(key) || /^HAPROXY_/.test(key));
}

function parseTags(tags: readonly unknown[]): Record<string, string> {
  const pairs = tags.flatMap((tag) => {
    const [, key, value = ""] = (typeof tag === "string" && /^([^=]+)=(.*)$/s.exec(tag)) || [];
    return key === undefined ? [] : [[key, value] as const];
  });
  return Object.fromEntries(pairs);
}

function readPort(value: unknown, key: string): number | undefined {
  return integerInRange(readMember(value, key), 1, 65_535);
}

function readAddress(value: unknown, key: string): string | undefined {
  return canonicalizeIp(readString(value, key) ?? "");
}
