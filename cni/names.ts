/** The names under which the executable acts as a CNI plugin, including the names of the plugins it can replace. */
const PLUGIN_NAMES = [
  "dcos",
  "dcos-ipam",
  "dcos-l4lb",
  "dcos-portmap",
  "mesos-cni-port-mapper",
  "bridge",
  "host-local",
  "loopback",
  "portmap",
] as const;

/** The name by which the agent starts the executable as its CNI server. */
export const SERVER_NAME = "dcos-net-cni-server";

export type PluginName = (typeof PLUGIN_NAMES)[number];

export function isPluginName(name: string): name is PluginName {
  return PLUGIN_NAMES.some((known) => known === name);
}
