import type { Kernel } from "../../kernel/kernel.ts";
import type { Family } from "../../lib/address.ts";

export const FORWARDING: Readonly<Record<Family, string>> = {
  4: "net/ipv4/ip_forward",
  6: "net/ipv6/conf/all/forwarding",
};

export function isForwarding(kernel: Pick<Kernel, "sysctl">, family: Family): boolean {
  return (kernel.sysctl(FORWARDING[family]) ?? "0") !== "0";
}

/** Enables forwarding without a filter. `note` receives a description of each change. */
export function enableForwarding(kernel: Kernel, family: Family, note: (change: string) => void): void {
  if (isForwarding(kernel, family)) return;
  const change = (path: string, from: string, to: string): void => {
    if (kernel.sysctl(path) !== from) return;
    kernel.setSysctl(path, to);
    note(`changed sysctl ${path} from ${from} to ${to}`);
  };
  // A forwarding host drops its learned default routes, and ignores router advertisements, unless accept_ra is 2.
  // `default` covers the links that appear later.
  if (family === 6) {
    const links = kernel.links().filter(({ loopback, alias }) => !loopback && !alias?.startsWith("dcos-net"));
    for (const name of ["default", ...links.map((link) => link.name)])
      change(`net/ipv6/conf/${name}/accept_ra`, "1", "2");
  }
  change(FORWARDING[family], "0", "1");
}
