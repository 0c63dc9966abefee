import { equalIp } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";
import { type Backend, backendName, compareBackends, MAX_WEIGHT, type Service, serviceName } from "../service.ts";

/** Maximum backends per service. The socket data plane uses 16-bit backend indexes. */
export const MAX_BACKENDS = 65_535;
const MAX_PORT = 65_535;
const MAX_AFFINITY = 86_400;

/** Throws an `invalid` NetError if the service is malformed. */
export function checkService(service: Service): void {
  const reason = findServiceProblem(service);
  if (reason === undefined) return;
  throw new NetError("invalid", {
    tried: `configure service ${serviceName(service)}`,
    reason,
    remedy: "correct the service",
  });
}

function findServiceProblem(service: Service): string | undefined {
  const { port, affinity, backends } = service;
  if (!isIntegerInRange(port, 1, MAX_PORT)) return `${port} is not a valid port`;
  if (!isIntegerInRange(affinity, 0, MAX_AFFINITY))
    return `affinity ${affinity} s is not between 0 and ${MAX_AFFINITY}`;
  if (backends.length > MAX_BACKENDS) return `${backends.length} backends exceed the limit of ${MAX_BACKENDS}`;
  for (const [index, backend] of backends.entries()) {
    const reason = findBackendProblem(service, backend, backends[index - 1]);
    if (reason !== undefined) return `backend ${backendName(backend)} ${reason}`;
  }
  return undefined;
}

function findBackendProblem(
  { ip, port }: Service,
  backend: Backend,
  previous: Backend | undefined,
): string | undefined {
  if (backend.ip.family !== ip.family) return "has a different address family";
  if (equalIp(backend.ip, ip) && backend.port === port) return "is the service itself";
  if (!isIntegerInRange(backend.port, 1, MAX_PORT)) return "has an invalid port";
  if (!isIntegerInRange(backend.weight, 0, MAX_WEIGHT)) return `has invalid weight ${backend.weight}`;
  const order = previous === undefined ? -1 : compareBackends(previous, backend);
  if (order === 0) return "is listed twice";
  return order > 0 ? "is not in ascending order" : undefined;
}

function isIntegerInRange(number: number, min: number, max: number): boolean {
  return Number.isInteger(number) && number >= min && number <= max;
}
