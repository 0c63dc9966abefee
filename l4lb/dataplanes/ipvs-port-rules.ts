import type { Kernel, Operation, Route, Rule } from "../../kernel/kernel.ts";
import { IPVS_PORT_TABLE, RULE_PRIORITIES } from "../../kernel/packet-path/identifiers.ts";
import { FAMILIES, type Family, hostPrefix, type Ip } from "../../lib/address.ts";
import { VIP_DEVICE, VIP_ROUTE_PROTOCOL } from "../../lib/dcos/names.ts";
import { hasErrno } from "../../lib/error.ts";
import { type ServiceKey, serviceName } from "../service.ts";

/** The first kernel whose routing rules match ports. Older kernels ignore the selector and match the whole address. */
export const PORT_RULES_SINCE = [4, 17] as const;

/** RTPROT_KERNEL. systemd-networkd deletes rules that have any other origin. */
const RULE_PROTOCOL = 2;

/**
 * Makes single ports of an address local, so that IPVS sees their packets and all other traffic is routed as before.
 * Each service has a routing rule, which selects a table in which every address is local.
 */
export class IpvsPortRules {
  constructor(
    private readonly kernel: Kernel,
    /** Returns the source address for local clients. */
    private readonly sourceOf: (family: Family) => Ip | undefined,
  ) {}

  /** Keeps exactly the rules of these services. Returns descriptions of the created objects. */
  reconcile(keys: readonly ServiceKey[]): string[] {
    const present = new Map(this.#readRules().map((key) => [serviceName(key), key]));
    const missing = keys.filter((key) => !present.delete(serviceName(key)));
    const families = new Set(keys.map(({ ip }) => ip.family));
    const routes = this.kernel.routes({ table: IPVS_PORT_TABLE, local: true });
    const outdated = [...families]
      .map((family) => this.#buildRoute(family))
      .filter((route) => !routes.some((each) => Bun.deepEquals([each.dst, each.source], [route.dst, route.source])));
    const unused = routes.filter(({ dst }) => !families.has(dst.ip.family));
    const errors = this.#attempt([
      ...outdated.map((route): Operation => ({ do: "route.replace", route })),
      ...missing.map((key): Operation => ({ do: "rule.add", rule: buildRule(key) })),
      ...[...present.values()].map((key): Operation => ({ do: "rule.delete", rule: buildRule(key) })),
      ...unused.map((route): Operation => ({ do: "route.delete", route })),
    ]);
    for (const error of errors) if (error !== undefined) throw error;
    return [
      ...outdated.map(({ dst }) => `IPv${dst.ip.family} route in table ${IPVS_PORT_TABLE}`),
      ...missing.map((key) => `routing rule for ${serviceName(key)}`),
    ];
  }

  /** Returns one error or undefined per service. */
  add(keys: readonly ServiceKey[]): (Error | undefined)[] {
    const families = [...new Set(keys.map(({ ip }) => ip.family))];
    const routeErrors = this.#attempt(families.map((each) => ({ do: "route.replace", route: this.#buildRoute(each) })));
    const ruleErrors = this.#attempt(keys.map((key) => ({ do: "rule.add", rule: buildRule(key) })));
    return keys.map(({ ip }, index) => routeErrors[families.indexOf(ip.family)] ?? ruleErrors[index]);
  }

  /** Returns one error or undefined per service. The next `reconcile` removes an unused route. */
  delete(keys: readonly ServiceKey[]): (Error | undefined)[] {
    return this.#attempt(keys.map((key) => ({ do: "rule.delete", rule: buildRule(key) })));
  }

  /** An object that is already in the requested state is not an error. */
  #attempt(operations: readonly Operation[]): (Error | undefined)[] {
    if (operations.length === 0) return [];
    return this.kernel.attempt(operations).map((error, index) => {
      const harmless = operations[index]?.do.endsWith(".delete") ? ["ENOENT", "ESRCH"] : ["EEXIST"];
      return harmless.some((errno) => hasErrno(error, errno)) ? undefined : error;
    });
  }

  #readRules(): ServiceKey[] {
    return FAMILIES.flatMap((family) => this.kernel.rules(family)).flatMap(({ table, priority, to, toPort }) =>
      table === IPVS_PORT_TABLE && priority === RULE_PRIORITIES.ipvsPorts && to && toPort
        ? { ip: to.ip, ...toPort }
        : [],
    );
  }

  #buildRoute(family: Family): Route {
    const source = this.sourceOf(family);
    const dst = { ip: { family, value: 0n }, length: 0 };
    return {
      dst,
      dev: VIP_DEVICE,
      table: IPVS_PORT_TABLE,
      local: true,
      protocol: VIP_ROUTE_PROTOCOL,
      ...(source && { source }),
    };
  }
}

function buildRule({ protocol, ip, port }: ServiceKey): Rule {
  const selector = { family: ip.family, to: hostPrefix(ip), toPort: { protocol, port } };
  return { ...selector, table: IPVS_PORT_TABLE, priority: RULE_PRIORITIES.ipvsPorts, protocol: RULE_PROTOCOL };
}
