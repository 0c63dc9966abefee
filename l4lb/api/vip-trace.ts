import { VIP_NAME_SERVER } from "../../agent/contracts/vip-names.ts";
import { readChoice, readNumber, readQuery } from "../../agent/http/query.ts";
import type { ApiState } from "../../agent/http/state.ts";
import type { Task } from "../../inventory/task.ts";
import { formatTask, shortenId } from "../../inventory/workload.ts";
import { type Family, formatIp, type Ip, parseIp } from "../../lib/address.ts";
import { VIP_ZONE } from "../../lib/dcos/names.ts";
import { findClosestMatch } from "../../lib/text/nearest.ts";
import { VIP_STATE } from "../agent/state.ts";
import { collectBackends } from "../row.ts";
import { isSharedBackend } from "../shared-backend.ts";
import type { TraceHop, VipTrace, VipTraceQuery } from "../trace-types.ts";
import { requireVips } from "./vips.ts";

/** A traced service and its backends, which the client can then probe. */
export interface TracedService {
  readonly protocol: string;
  readonly ip: string;
  readonly port: number;
  readonly family: Family;
  /** The fully qualified DNS name. Absent if the label specifies an address. */
  readonly name?: string;
  readonly backends: readonly {
    readonly ip: string;
    readonly port: number;
    readonly weight: number;
    readonly task: string;
    /** The tasks' instance names. */
    readonly workload: string;
    /** Set if other networks can use the backend even on an isolated overlay. */
    readonly shared?: true;
    /** Set if the backend is a host port. */
    readonly container?: PortTarget;
  }[];
}

/** The container to which a host port leads. */
export interface PortTarget {
  readonly addresses: readonly string[];
  readonly port: number;
}

/** Returns the target if the task publishes `port` on the node address `ip`. */
export function findPortTarget(task: Task, protocol: string, ip: Ip, port: number): PortTarget | undefined {
  const mapping = task.ports.find((each) => each.protocol === protocol && each.host === port);
  const addresses = task.addresses.map(({ address }) => address).filter((each) => parseIp(each).family === ip.family);
  if (mapping?.container === undefined || addresses.length === 0 || addresses.includes(formatIp(ip))) return undefined;
  return { addresses, port: mapping.container };
}

/** The response of `GET /v1/vips/trace`. */
export interface VipTraceBody {
  readonly hops: readonly TraceHop[];
  readonly services: readonly TracedService[];
}

/**
 * Traces a virtual IP from its labels to the local kernel. Accepts `name` (a name or address), `port` and `protocol`.
 * Throws a NetError `unavailable` if the load balancer is not running.
 */
export function buildVipTraceBody(state: ApiState, query: URLSearchParams): VipTraceBody {
  const { hops, rows } = buildVipTrace(state, readTraceQuery(query));
  const { inventory } = state.facts();
  const services = rows.map((row) => {
    const { protocol, ip, port } = row.service;
    return {
      protocol,
      ip: formatIp(ip),
      port,
      family: ip.family,
      ...(row.vip.host.kind === "name" && { name: `${row.vip.host.name}.${VIP_ZONE}` }),
      backends: collectBackends(row).map((backend) => {
        const [container] = backend.members.flatMap(
          ({ fact }) => findPortTarget(fact.body, protocol, backend.ip, backend.port) ?? [],
        );
        return {
          ip: formatIp(backend.ip),
          port: backend.port,
          weight: backend.weight,
          task: backend.members.map(({ fact }) => fact.body.id).join(" "),
          workload: backend.members.map(({ fact }) => shortenId(inventory.ofTask(fact).instance)).join(" "),
          ...(isSharedBackend(backend, protocol) && { shared: true as const }),
          ...(container && { container }),
        };
      }),
    };
  });
  return { hops, services };
}

/** Throws a NetError `unavailable` if the load balancer is not running. */
export function buildVipTrace(state: ApiState, query: VipTraceQuery): VipTrace {
  const vips = requireVips(VIP_STATE.read(state));
  const snapshot = state.facts();
  return vips.trace(query, {
    tasks: [...snapshot.inventory.registrations.values()],
    nodeOf: (id) => snapshot.nodes.get(id),
    formatTask: (task) => formatTask(snapshot.inventory, task),
    hasDns: VIP_NAME_SERVER.read(state) !== undefined,
    suggest: (word, among) => findClosestMatch(word, among),
    now: state.now(),
  });
}

function readTraceQuery(query: URLSearchParams): VipTraceQuery {
  const { name = "", port, protocol } = readQuery(query, ["name", "port", "protocol"]);
  const number = readNumber("port", port, { min: 1, max: 65_535, fallback: 0 });
  return {
    name,
    port: number === 0 ? undefined : number,
    protocol: readChoice("protocol", protocol, ["tcp", "udp"]),
  };
}
