import { createBridgePlugin } from "./bridge.ts";
import { hostLocal } from "./host-local.ts";
import { isPluginName, type PluginName } from "./names.ts";
import type { Plugin } from "./protocol.ts";

const bridge = createBridgePlugin("bridge", "dcos-net replacement for the reference bridge plugin", false);
const loadRare = () => require("./rare.ts") as typeof import("./rare.ts");

const PLUGINS: Readonly<Record<PluginName, () => Plugin>> = {
  dcos: () =>
    createBridgePlugin("dcos", "dcos-net plugin: bridge, addresses, masquerading and host ports in one process", true),
  bridge: () => bridge,
  "dcos-ipam": () => hostLocal,
  "host-local": () => hostLocal,
  "dcos-portmap": () => loadRare().createPortmapPlugin("dcos-portmap"),
  portmap: () => loadRare().createPortmapPlugin("portmap"),
  "dcos-l4lb": () => loadRare().createL4lbPlugin((type) => (isPluginName(type) ? pluginFor(type) : undefined)),
  // The delegate must not map host ports, so `dcos` is replaced with `bridge`.
  "mesos-cni-port-mapper": () =>
    loadRare().createPortMapperPlugin((type) => (type === "bridge" || type === "dcos" ? bridge : undefined)),
  firewall: () => (require("./firewall.ts") as typeof import("./firewall.ts")).firewall,
  loopback: () => loadRare().loopback,
};

/**
 * Wraps a plugin to retry a call after the CNI server died. ADD first runs DEL to remove partial state, as a runtime
 * would after an error. The other verbs are idempotent.
 */
export function withInterruptedCallCleanup(plugin: Plugin): Plugin {
  return {
    ...plugin,
    add(call, host) {
      call.note("retried: the CNI server exited during the call");
      plugin.del({ ...call, verb: "DEL" }, host);
      return plugin.add(call, host);
    },
  };
}

export function pluginFor(name: PluginName): Plugin {
  return PLUGINS[name]();
}
