/** The plugins that only dcos-net and DC/OS provide. */
export const OWN_PLUGINS = ["dcos", "dcos-ipam", "dcos-l4lb", "dcos-portmap", "mesos-cni-port-mapper"] as const;
/** The reference plugins that dcos-net also implements. */
export const REFERENCE_PLUGINS = ["bridge", "firewall", "host-local", "loopback", "portmap"] as const;
/** The release of the reference plugins whose configurations these plugins accept. */
export const REFERENCE_RELEASE = "v1.9.1";

/** The names under which the executable acts as a CNI plugin. */
export const PLUGIN_NAMES = [...OWN_PLUGINS, ...REFERENCE_PLUGINS] as const;

/** The name by which the agent starts the executable as its CNI server. */
export const SERVER_NAME = "dcos-net-cni-server";

export type PluginName = (typeof PLUGIN_NAMES)[number];

export function isPluginName(name: string): name is PluginName {
  return PLUGIN_NAMES.some((known) => known === name);
}
