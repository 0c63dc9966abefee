import type { Link } from "../../kernel/kernel.ts";
import type { FakeLink } from "./state.ts";

/** Converts to a `Link`. */
export function reportLink(link: FakeLink): Link {
  return {
    index: link.index,
    name: link.name,
    kind: link.kind,
    mac: link.mac,
    mtu: link.mtu,
    up: link.up,
    loopback: isLoopback(link),
    running: isRunning(link),
    promiscuous: link.promiscuous,
    alias: link.alias,
    master: link.master?.index,
    peer: link.peer?.index,
    vxlan: link.vxlan,
    bridge: link.bridge && {
      vlanFiltering: link.bridge.vlanFiltering,
      active: link.up && portsOf(link).some(isRunning),
    },
    bridgePort: link.master && { ...link.port, forwarding: link.master.up && isRunning(link) },
  };
}

/** The loopback has no kind. */
export function isLoopback(link: FakeLink): boolean {
  return link.kind === undefined;
}

/** Reports whether frames can pass. A veth needs its peer up; a bridge that tracks its ports needs a running port. */
export function isRunning(link: FakeLink): boolean {
  if (!link.up) return false;
  if (link.kind === "veth") return link.peer?.up === true;
  if (link.bridge?.portsDecide === true) return portsOf(link).some(isRunning);
  return true;
}

/** Returns a bridge's ports, or an empty list for other links. */
export function portsOf(bridge: FakeLink): FakeLink[] {
  return bridge.bridge === undefined ? [] : bridge.stack.links.filter((link) => link.master === bridge);
}
