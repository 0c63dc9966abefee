import type { Feature } from "../../agent/feature.ts";
import { MESOS_SETUP_RULES, WRONG_FLAGS } from "./rules.ts";

/** Maintains the directory from which the local Mesos agent reads networks, and checks that agent's flags. */
export const mesosSetupFeature: Feature = {
  name: "mesos-setup",
  isOptional: true,
  isEnabled: (config) => config.mesos_agent !== "" && config.migration_mode === "none",
  start: async (context) => (await import("./start.ts")).startMesosSetup(context),
  // A Mesos agent that dcos-net no longer polls may still use the links.
  disable: async () => {},
  async resources(host) {
    const { listLinks } = await import("./links.ts");
    return listLinks(host).map((path) => ({ what: `link ${path}`, remove: () => void host.files.remove(path) }));
  },
  findings: { rules: MESOS_SETUP_RULES, observe: (state) => ({ wrongMesosFlags: WRONG_FLAGS.read(state) }) },
};
