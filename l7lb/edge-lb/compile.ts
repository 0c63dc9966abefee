import { ShapeError } from "../../lib/formats/shape.ts";
import type { Frontend, Listener, ManagementListener } from "../pool.ts";
import { type CompiledBackend, compileBackend } from "./compile-backend.ts";
import { compileFrontend, type FrontendOptions } from "./compile-frontend.ts";
import type { PoolDocument } from "./document.ts";
import { withFieldPath } from "./field-errors.ts";
import { compileStats, PortPicker } from "./ports.ts";
import { listLinkedBackends, resolveBackendProtocol, resolveFrontendProtocol } from "./protocols.ts";
import { type ClassifiedRemark, collectInto, reportBelow } from "./remark.ts";

export interface CompileOptions extends FrontendOptions {
  /** The node's `l7_statistics` setting. Absent if statistics are disabled. */
  readonly statistics?: Omit<Listener, "name"> | undefined;
}

/** A compiled pool definition. Matchers select each backend's servers later. */
export interface CompiledPool {
  /** The frontends that this node can serve. */
  readonly frontends: readonly Frontend[];
  /** The frontends that stay closed. `remarks` has the reasons. */
  readonly closed: readonly Listener[];
  readonly backends: readonly CompiledBackend[];
  readonly management: readonly ManagementListener[];
  readonly remarks: readonly ClassifiedRemark[];
}

/** Options that accept any certificate name and raw line, for results that must be the same on every node. */
export const NODE_INDEPENDENT_OPTIONS: CompileOptions = {
  tls: { list: "certificates" },
  certificate: (name) => name,
  templates: true,
};

/**
 * Compiles a pool definition. Throws a ShapeError with the path of an invalid field. A missing certificate or an
 * unusable raw line closes only its frontend or backend.
 */
export function compile(document: PoolDocument, options: CompileOptions): CompiledPool {
  const remarks: ClassifiedRemark[] = [];
  const report = collectInto(remarks);
  const { name, haproxy } = document;
  const { backends: backendSpecs = [], stats = {} } = haproxy;
  const names = new Set(backendSpecs.map((backend) => backend.name));
  if (names.size < backendSpecs.length) throw new ShapeError("haproxy.backends", "two backends have the same name");
  const ports = new PortPicker(
    name,
    [...haproxy.frontends, stats].flatMap(({ bindPort }) => bindPort ?? []),
  );
  const specs = haproxy.frontends.map((spec) => ({ spec, protocol: resolveFrontendProtocol(spec, backendSpecs) }));
  const backends = backendSpecs.map((spec, index) => {
    const at = `haproxy.backends[${index}]`;
    const clients = specs.flatMap((each) => (listLinkedBackends(each.spec).includes(spec.name) ? [each.protocol] : []));
    const protocol = resolveBackendProtocol(spec, clients, reportBelow(at, report));
    return withFieldPath(at, () => compileBackend(spec, protocol, options.templates === true, reportBelow(at, report)));
  });
  const frontendNames = new Set<string>();
  const all = specs.map(({ spec, protocol }, index) => {
    const at = `haproxy.frontends[${index}]`;
    const context = { ...options, protocol, ports, backends: names, report: reportBelow(at, report) };
    const { frontend, isOpen } = withFieldPath(at, () => compileFrontend(spec, context));
    // HAProxy requires unique names.
    const unique = frontendNames.has(frontend.name) ? `${frontend.name}:${index}` : frontend.name;
    frontendNames.add(unique);
    return { frontend: { ...frontend, name: unique }, isOpen };
  });
  const listeners = all.map(({ frontend }) => frontend);
  if (new Set(listeners.map(({ address, port }) => `${address} ${port}`)).size < listeners.length)
    throw new ShapeError("haproxy.frontends", "two frontends use the same port");
  const context = { frontends: listeners, ports, statistics: options.statistics };
  return {
    frontends: all.flatMap(({ frontend, isOpen }) => (isOpen ? [frontend] : [])),
    closed: all.flatMap(({ frontend, isOpen }) => (isOpen ? [] : [frontend])),
    backends,
    management: compileStats(stats, context, reportBelow("haproxy.stats", report)),
    remarks,
  };
}
