import { readFileSync, readlinkSync } from "node:fs";
import { containerKernel } from "../../agent/l4lb/container-netns.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { formatIp, type Ip } from "../../lib/address.ts";
import type { App } from "../app.ts";

/** Where a walk begins: this node, or a container on it. */
export interface Place {
  /** `this node`, `container web`. */
  readonly name: string;
  readonly kernel: Kernel;
  /** Of the container, on an overlay. */
  readonly address?: Ip;
  /** Whom its programs ask for names, where that is another one than this node's. */
  readonly resolver?: string;
  close(): void;
}

/** `from`: as `--from` names a container; undefined for this node. Throws a NetError `not-found`. */
export function placeOf({ kernel }: App, from: string | undefined): Place {
  if (from === undefined) return { name: "this node", kernel, close: () => {} };
  const inside = containerKernel(kernel, from);
  const address = inside.addresses().find(({ scope, address: { ip } }) => scope === "global" && ip.family === 4);
  const resolver = resolverOf(from);
  return {
    name: `container ${from}`,
    kernel: inside,
    close: () => inside.close(),
    ...(address && { address: address.address.ip }),
    ...(resolver !== undefined && { resolver }),
  };
}

/** The first name server of a container's own resolv.conf, where it has files of its own. */
function resolverOf(container: string): string | undefined {
  const [, pid] = /^(?:\/proc\/)?(\d+)(?:\/ns\/net)?$/.exec(container) ?? [];
  if (pid === undefined) return undefined;
  try {
    if (readlinkSync(`/proc/${pid}/ns/mnt`) === readlinkSync("/proc/self/ns/mnt")) return undefined;
    return /^nameserver\s+(\S+)/m.exec(readFileSync(`/proc/${pid}/root/etc/resolv.conf`, "utf8"))?.[1];
  } catch {
    return undefined;
  }
}

/** The gateway that containers of a bridge have, where the place is a container. */
export function gatewayFor(host: Kernel, { address }: Place): string | undefined {
  if (address === undefined) return undefined;
  const near = host.addresses().find(({ address: { ip, length } }) => {
    const shift = BigInt(32 - length);
    return ip.family === 4 && length < 32 && ip.value >> shift === address.value >> shift;
  });
  return near && formatIp(near.address.ip);
}
