import type { Overlay } from "./cluster.ts";

/** One end of a connection. Containers on local networks, such as Docker's default bridge, are `outside`. */
export type FenceEnd = Overlay | "node" | "outside";

/** How the client addresses the server. */
export type Access =
  | { readonly kind: "direct" }
  /** A query to the DNS server of the client's node, or a ping to the client's gateway. */
  | { readonly kind: "host-service" }
  | { readonly kind: "vip"; readonly isShared: boolean }
  | { readonly kind: "published"; readonly isOnClientNode: boolean };

export interface FenceBlock {
  readonly cause: string;
  readonly remedy: string;
}

/**
 * Explains why an isolated, closed or internal overlay blocks a connection, if one does. It mirrors the rules of
 * isolated.ts and closed.ts.
 */
export function explainFence(client: FenceEnd, server: FenceEnd, access: Access): FenceBlock | undefined {
  if (client === "node" || access.kind === "host-service") return undefined;
  const [source, target] = [client, server].map((end) => (typeof end === "string" ? undefined : end));
  if (source === target && source !== undefined && access.kind !== "published") return undefined;
  return (source && explainExit(source, target, access)) ?? (target && explainEntry(target, access));
}

function explainExit({ name, isolated, closed, internal }: Overlay, target: Overlay | undefined, access: Access) {
  if (access.kind === "vip") return undefined;
  const remedy = "connect through a virtual IP, or attach the client to a second network";
  if (isolated && !(access.kind === "published" && access.isOnClientNode)) {
    return {
      cause: `network ${name} is isolated, so its containers cannot connect to other networks or hosts`,
      remedy,
    };
  }
  if (internal === true) {
    return {
      cause: `network ${name} is internal, so its containers cannot connect to other networks or hosts`,
      remedy,
    };
  }
  if (closed !== true || target === undefined || access.kind !== "direct") return undefined;
  return { cause: `network ${name} is closed, which blocks direct connections to network ${target.name}`, remedy };
}

function explainEntry({ name, isolated, closed }: Overlay, access: Access): FenceBlock | undefined {
  if (isolated && access.kind === "vip" && !access.isShared) {
    return {
      cause: `network ${name} is isolated, and the virtual IP is not shared with other networks`,
      remedy: "add the label L4LB_SHARED=true to the server",
    };
  }
  if (access.kind !== "direct" || !(isolated || closed === true)) return undefined;
  return {
    cause: `network ${name} is ${isolated ? "isolated" : "closed"}, which blocks direct connections from outside`,
    remedy: `attach the client to network ${name}, or connect through a published port or a ${isolated ? "shared " : ""}virtual IP`,
  };
}
