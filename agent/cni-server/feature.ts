import type { Feature } from "../feature.ts";
import { CniServer, isCniServerEnabled } from "./start.ts";

/** The child process that executes CNI calls for the relay. It exits with the agent, so it has no managed resources. */
export const cniServerFeature: Feature = {
  name: "cni_server",
  isEnabled: isCniServerEnabled,
  start: async ({ retries, log }) => new CniServer(retries, log),
};
