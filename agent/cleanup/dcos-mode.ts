import { profileOf } from "../../lib/dcos/profile.ts";
import { NetError } from "../../lib/error.ts";
import type { Config } from "../config/config.ts";

/** Throws in the DC/OS mode, in which the tunnel, the DNS addresses and the virtual IPs belong to DC/OS. */
export function rejectInDcosMode(config: Config, tried: string): void {
  if (profileOf(config).service) return;
  throw new NetError("conflict", {
    tried,
    reason: "this host runs in the DC/OS mode, and DC/OS needs the network resources that the agent maintains",
    remedy: "run `dcos-net migrate undo` to return them to the DC/OS daemon; nothing was changed",
  });
}
