import type { Feature } from "../../../agent/feature.ts";

/**
 * Keeps the CNI plugins installed in `dcos_plugin_dir`. Disabling the feature removes nothing, because containers need
 * the plugins to disconnect.
 */
export const cniPluginsFeature: Feature = {
  name: "cni_plugins",
  isEnabled: (config) => config.dcos_plugin_dir !== "",
  start: async (context) => (await import("./reconciler.ts")).startPluginReconciler(context),
};
