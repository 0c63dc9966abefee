import type { Kernel, LinkSpec, Operation, Route } from "../../kernel/kernel.ts";
import { FENCE_TABLE, LOCAL_TABLE, MAIN_TABLE } from "../../kernel/packet-path/identifiers.ts";
import { formatIp, hostPrefix, type Ip } from "../../lib/address.ts";
import { VIP_DEVICE, VIP_DEVICE_ALIAS, VIP_ROUTE_PROTOCOL } from "../../lib/dcos/names.ts";
import { hasErrno, messageOf, NetError } from "../../lib/error.ts";
import { runSteps, type Steps } from "../../lib/scheduling/steps.ts";

/**
 * How long an address stays on the device after its last service. Clients keep sending while a deployment replaces the
 * last task, and their packets must not follow the default route.
 */
export const LINGER_MS = 60_000;

/**
 * Ensures that the device exists and is up, and returns descriptions of the repairs. If the kernel lacks the dummy
 * driver, uses an empty bridge, which also discards packets. Reuses an existing link with the same name.
 */
export function prepareVipDevice(kernel: Kernel): string[] {
  const repairs = ensureLink(kernel);
  // If the host disables IPv6 by default, the kernel rejects IPv6 routes through the device.
  const path = `net/ipv6/conf/${VIP_DEVICE}/disable_ipv6`;
  if (kernel.sysctl(path) !== "1") return repairs;
  kernel.setSysctl(path, "0");
  return [...repairs, `IPv6 on link ${VIP_DEVICE}`];
}

function ensureLink(kernel: Kernel): string[] {
  const present = kernel.link(VIP_DEVICE);
  if (present?.up === true) return [];
  if (present !== undefined) {
    kernel.apply([{ do: "link.set", dev: VIP_DEVICE, set: { up: true } }]);
    return [`link ${VIP_DEVICE} (it was down)`];
  }
  removeRenamedDevices(kernel);
  const common = { name: VIP_DEVICE, up: true, alias: VIP_DEVICE_ALIAS } as const;
  const kinds: readonly LinkSpec[] = [
    { kind: "dummy", ...common },
    { kind: "bridge", ...common },
  ];
  const refusals: unknown[] = [];
  for (const link of kinds) {
    const [error] = kernel.attempt([{ do: "link.add", link }]);
    if (error === undefined || hasErrno(error, "EEXIST")) return [`link ${VIP_DEVICE}`];
    refusals.push(error);
  }
  throw new NetError("unsupported", {
    tried: `create link ${VIP_DEVICE}`,
    reason: refusals.map(messageOf).join("; "),
    remedy: "load the kernel module dummy",
  });
}

/** Removes the device if the agent created it and no virtual IP routes remain. Another data plane may still use it. */
export function removeVipDevice(kernel: Kernel): void {
  removeRenamedDevices(kernel);
  if (kernel.link(VIP_DEVICE)?.alias !== VIP_DEVICE_ALIAS || runSteps(listManagedRoutes(kernel)).length > 0) return;
  if (kernel.routes({ table: LOCAL_TABLE, dev: VIP_DEVICE, local: true }).length > 0) return;
  if (kernel.routes({ table: FENCE_TABLE, dev: VIP_DEVICE }).length > 0) return;
  kernel.apply([{ do: "link.delete", dev: VIP_DEVICE }]);
}

function removeRenamedDevices(kernel: Kernel): void {
  const renamed = kernel.links().filter(({ name, alias }) => alias === VIP_DEVICE_ALIAS && name !== VIP_DEVICE);
  kernel.apply(renamed.map(({ name }): Operation => ({ do: "link.delete", dev: name })));
}

/** Removes the virtual IP routes from the main table. */
export function removeVipRoutes(kernel: Kernel): void {
  kernel.apply(runSteps(listManagedRoutes(kernel)).map((route): Operation => ({ do: "route.delete", route })));
}

/** Returns the addresses that have a virtual IP route. */
export function* readVipRoutes(kernel: Kernel): Steps<Ip[]> {
  return (yield* listManagedRoutes(kernel)).map(({ dst }) => dst.ip);
}

function* listManagedRoutes(kernel: Kernel): Steps<Route[]> {
  const routes = yield* kernel.inSteps.routes({ table: MAIN_TABLE, dev: VIP_DEVICE });
  return routes.filter(({ dst, protocol }) => protocol === VIP_ROUTE_PROTOCOL && isHostPrefix(dst));
}

function isHostPrefix({ ip, length }: Route["dst"]): boolean {
  return length === hostPrefix(ip).length;
}

/**
 * Adds or deletes the routes that let host processes reach virtual IPs regardless of other routes. Returns one error or
 * undefined per address. A deletion succeeds if the route or device is already gone.
 */
export function changeVipRoutes(
  kernel: Kernel,
  verb: "add" | "delete",
  addresses: readonly Ip[],
): (Error | undefined)[] {
  const outcome =
    verb === "add"
      ? appendRoutes(kernel, addresses)
      : kernel.attempt(addresses.map((ip) => ({ do: "route.delete", route: buildRoute(ip) })));
  return outcome.map((error, index) => {
    if (error === undefined) return undefined;
    if (verb === "delete" && ["ESRCH", "ENODEV"].some((errno) => hasErrno(error, errno))) return undefined;
    const ip = addresses[index];
    return ip === undefined
      ? error
      : new NetError("kernel", {
          tried: `${verb} the route of virtual IP ${formatIp(ip)}`,
          reason: messageOf(error),
          cause: error,
        });
  });
}

/**
 * Appends the routes instead of replacing them, so that an administrator's route to the same address is kept.
 * Translation works with either route.
 */
function appendRoutes(kernel: Kernel, addresses: readonly Ip[]): (Error | undefined)[] {
  const routes = addresses.map(buildRoute);
  const outcome = kernel.attempt(routes.map((route) => ({ do: "route.append", route })));
  return routes.map((route, index) => {
    if (!hasErrno(outcome[index], "EEXIST")) return outcome[index];
    // The device already has a route to the address, possibly with another protocol.
    return kernel.attempt([
      { do: "route.delete", route: { dst: route.dst, dev: VIP_DEVICE } },
      { do: "route.append", route },
    ])[1];
  });
}

function buildRoute(ip: Ip): Route {
  return { dst: hostPrefix(ip), dev: VIP_DEVICE, protocol: VIP_ROUTE_PROTOCOL };
}
