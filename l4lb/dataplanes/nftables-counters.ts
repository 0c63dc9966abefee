import type { Kernel } from "../../kernel/kernel.ts";
import type { BackendCounters, ServiceCounters } from "../dataplane.ts";
import { backendName, type Service } from "../service.ts";
import { decodeBackend, encodeServiceKey, extractServiceKey } from "./nftables-elements.ts";
import { L4LB_TABLE } from "./nftables-table.ts";
import { keyOfFlow, keyOfService } from "./vip-flows.ts";

/**
 * Reads backend counters. Totals come from set element counters, so changing a backend's weight resets its total.
 * Active connections come from conntrack.
 */
export function readCounters(kernel: Kernel, services: readonly Service[]): ServiceCounters[] {
  const totals = new Map<string, number>();
  const active = new Map<string, number>();
  for (const family of [4, 6] as const) {
    for (const element of kernel.nftables.rawElements("inet", L4LB_TABLE, `backends${family}`) ?? []) {
      const name = `${extractServiceKey(family, element.key)} ${backendName(decodeBackend(family, element))}`;
      totals.set(name, element.packets ?? 0);
    }
    for (const flow of kernel.conntrack.list(family)) {
      const name = `${keyOfFlow(flow)} ${backendName({ ip: flow.replySource, port: flow.replySourcePort })}`;
      active.set(name, (active.get(name) ?? 0) + 1);
    }
  }
  return services.map((service) => {
    const serviceKey = encodeServiceKey(service);
    const flows = keyOfService(service);
    const backends = service.backends.map(({ ip, port }): BackendCounters => {
      const name = backendName({ ip, port });
      return { ip, port, active: active.get(`${flows} ${name}`) ?? 0, total: totals.get(`${serviceKey} ${name}`) ?? 0 };
    });
    const { protocol, ip, port } = service;
    return { key: { protocol, ip, port }, backends };
  });
}
