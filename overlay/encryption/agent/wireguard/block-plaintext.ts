import type { Config } from "../../../../agent/config/config.ts";
import type { FeatureContext } from "../../../../agent/feature.ts";
import type { EncryptionSetup } from "../../../../cluster/networks/applied.ts";
import type { Cluster } from "../../../../cluster/networks/cluster.ts";
import type { Operation } from "../../../../kernel/kernel.ts";
import { hasErrno, messageOf } from "../../../../lib/error.ts";
import { findLinkConflicts } from "../../../foreign.ts";
import { readHostNetwork } from "../../../observe.ts";
import { isOwnLink } from "../../../plan.ts";
import { computeDesiredState } from "../../../table.ts";
import { collectDesiredStateInput } from "../../../table-input.ts";
import { filterUplinks } from "./barrier.ts";
import { markerPath } from "./marker.ts";

const REQUIRED_WITHOUT_DEVICE: EncryptionSetup = {
  mode: "required",
  port: undefined,
  linkIndex: undefined,
  peers: new Set(),
  revoked: new Set(),
  hasDevice: false,
};

interface BlockContext extends Pick<FeatureContext, "kernel" | "files" | "log"> {
  readonly config: Pick<Config, "run_dir">;
}

/**
 * Adds the unreachable routes and the traffic filters of the mode `required`, and deletes a leftover VXLAN device.
 * Working WireGuard routes take precedence. Omits the nftables table, because that table lets containers start.
 * Returns false if a step fails. The overlay's first pass then repeats the step and reports the problem.
 */
export function blockPlaintext({ config, kernel, files, log }: BlockContext, cluster: Cluster, node: string): boolean {
  try {
    const host = readHostNetwork(kernel);
    const input = collectDesiredStateInput(cluster, node, host);
    const desired = computeDesiredState({ ...input, encryption: REQUIRED_WITHOUT_DEVICE });
    // The overlay leaves a host with another installation's network unchanged.
    if (findLinkConflicts(cluster, node, desired, host).length > 0) return false;
    files.write(markerPath(config.run_dir), "");
    const errors = kernel.attempt([
      ...[...desired.routes.values()].map((route): Operation => ({ do: "route.add", route })),
      ...host.links
        .filter((link) => link.kind === "vxlan" && isOwnLink(link))
        .map(({ name }): Operation => ({ do: "link.delete", dev: name })),
    ]);
    filterUplinks(kernel, log, cluster, input.self);
    const failure = errors.find((error) => error !== undefined && !hasErrno(error, "EEXIST"));
    if (failure !== undefined) throw failure;
    return true;
  } catch (error) {
    log.warn("cannot block plaintext before the overlay starts", { problem: messageOf(error) });
    return false;
  }
}
