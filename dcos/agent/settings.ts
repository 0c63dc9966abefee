import { choice, optionalPath } from "../../agent/config/kinds.ts";

export const DCOS_SETTINGS = {
  dcos_ipset: choice(
    ["on", "off"],
    "on",
    "In the DC/OS mode, use IP sets to exempt virtual IPs from host ports that have the same port number.",
  ),
  dcos_plugin_dir: optionalPath({
    doc: "Directory in which the agent keeps its CNI plugins installed in the full mode.",
    inDcosMode: { values: [""], reason: "Mesos uses the CNI plugins of DC/OS" },
  }),
};

declare module "../../agent/config/schema.ts" {
  interface Schema extends Readonly<typeof DCOS_SETTINGS> {}
}
