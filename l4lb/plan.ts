import { equalIp } from "../lib/address.ts";
import type { Change } from "./dataplane.ts";
import { type Backend, backendName, compareBackends, type Service, serviceName } from "./service.ts";

/** Returns the changes that turn `have` into `want`. Deletions come first to free their resources. */
export function planServices(have: Iterable<Service>, want: Iterable<Service>): Change[] {
  const unmatched = new Map([...have].map((service) => [serviceName(service), service]));
  const upserts: Change[] = [];
  for (const service of want) {
    const name = serviceName(service);
    const before = unmatched.get(name);
    unmatched.delete(name);
    if (before === undefined || !equalServices(before, service)) upserts.push({ do: "put", service, before });
  }
  const deletes = [...unmatched.values()].map((before): Change => ({ do: "delete", key: before, before }));
  return [...deletes, ...upserts];
}

/**
 * Merges existing backends into the desired service. During the initial sync, a backend may be missing from the table
 * only because its task fact has not arrived yet.
 */
export function mergeWithExisting(have: Service | undefined, want: Service | undefined): Service | undefined {
  if (have === undefined || want === undefined) return want ?? have;
  // A data plane can report a damaged service with itself as a backend. Keeping that backend would block the repair.
  const skipped = new Set([...want.backends, { ip: want.ip, port: want.port, weight: 0 }].map(backendName));
  const others = have.backends.filter((backend) => !skipped.has(backendName(backend)));
  return { ...want, backends: [...want.backends, ...others].sort(compareBackends) };
}

/** Compares two services. Both backend lists must be sorted. */
export function equalServices(a: Service, b: Service): boolean {
  if (a === b) return true;
  return (
    a.protocol === b.protocol &&
    a.port === b.port &&
    equalIp(a.ip, b.ip) &&
    a.scheduler === b.scheduler &&
    a.affinity === b.affinity &&
    a.backends.length === b.backends.length &&
    a.backends.every((backend, index) => equalBackends(backend, b.backends[index]))
  );
}

function equalBackends(a: Backend, b: Backend | undefined): boolean {
  return b !== undefined && a.port === b.port && a.weight === b.weight && equalIp(a.ip, b.ip);
}
