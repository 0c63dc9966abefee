import { equalIp } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";
import { type Backend, backendName, compareBackends, type Service, serviceName, WEIGHT_MAX } from "../service.ts";

/** Maximum backends per service. The socket data plane uses 16-bit backend indexes. */
export const BACKENDS_MAX = 65_535;
const PORT_MAX = 65_535;
const AFFINITY_MAX = 86_400;

/** Throws an `invalid` NetError if the service is malformed. */
export function checkService(service: Service): void {
  const said = fault(service);
  if (said === undefined) return;
  throw new NetError("invalid", {
    tried: `configure service ${serviceName(service)}`,
    said,
    remedy: "correct the service",
  });
}

function fault(service: Service): string | undefined {
  const { port, affinity, backends } = service;
  if (!isWhole(port, 1, PORT_MAX)) return `${port} is not a valid port`;
  if (!isWhole(affinity, 0, AFFINITY_MAX)) return `affinity ${affinity} s is not between 0 and ${AFFINITY_MAX}`;
  if (backends.length > BACKENDS_MAX) return `${backends.length} backends exceed the limit of ${BACKENDS_MAX}`;
  for (const [index, backend] of backends.entries()) {
    const said = backendFault(service, backend, backends[index - 1]);
    if (said !== undefined) return `backend ${backendName(backend)} ${said}`;
  }
  return undefined;
}

function backendFault({ ip, port }: Service, backend: Backend, previous: Backend | undefined): string | undefined {
  if (backend.ip.family !== ip.family) return "has a different address family";
  if (equalIp(backend.ip, ip) && backend.port === port) return "is the service itself";
  if (!isWhole(backend.port, 1, PORT_MAX)) return "has an invalid port";
  if (!isWhole(backend.weight, 0, WEIGHT_MAX)) return `has invalid weight ${backend.weight}`;
  const order = previous === undefined ? -1 : compareBackends(previous, backend);
  if (order === 0) return "is listed twice";
  return order > 0 ? "is not in ascending order" : undefined;
}

function isWhole(number: number, least: number, most: number): boolean {
  return Number.isInteger(number) && number >= least && number <= most;
}
