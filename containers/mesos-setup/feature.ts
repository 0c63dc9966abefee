import type { Feature } from "../../agent/feature.ts";
import type { FlagsReply } from "./flags.ts";
import { MESOS_SETUP_RULES, WRONG_FLAGS } from "./rules.ts";

declare module "../../agent/feature.ts" {
  interface Announcements {
    /** Follows the first request for the local Mesos agent's flags, and each later one with a different result. */
    mesosFlagsRead: FlagsReply;
  }
}

/** Polls and checks the local Mesos agent's flags, and maintains the directory from which it reads networks. */
export const mesosSetupFeature: Feature = {
  name: "mesos-setup",
  isOptional: true,
  needs: ["containers"],
  // A Mesos master's host can get a Mesos agent later, or have one that was stopped during `join`.
  isEnabled: (config) => config.mesos_agent !== "" || config.mesos_master !== "",
  start: async (context) => (await import("./start.ts")).startMesosSetup(context),
  // A Mesos agent that dcos-net no longer polls may still use the links.
  disable: async () => {},
  async resources(host) {
    const { listLinks } = await import("./links.ts");
    return listLinks(host).map((path) => ({ what: `link ${path}`, remove: () => void host.files.remove(path) }));
  },
  findings: { rules: MESOS_SETUP_RULES, observe: (state) => ({ wrongMesosFlags: WRONG_FLAGS.read(state) }) },
};
