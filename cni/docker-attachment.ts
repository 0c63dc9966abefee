import type { Kernel } from "../kernel/kernel.ts";
import { CniError, OWN_ERROR } from "./error.ts";

// Clusterd's Docker executor starts a container on a Docker network, and then also runs the CNI configuration of the
// same name. A second address on the overlay would have no identity, and would escape the task's network policy.

/** Returns the container's interface on the Docker half of the overlay whose CNI bridge is `bridge`. */
export function findDockerInterface(host: Kernel, container: Kernel, bridge: string): string | undefined {
  const dockerBridge = bridge.startsWith("m-") ? host.link(`d-${bridge.slice(2)}`) : undefined;
  if (dockerBridge === undefined) return undefined;
  return container.links().find(({ kind, index, peer }) => {
    const hostEnd = kind === "veth" && peer !== undefined ? host.linkAt(peer) : undefined;
    return hostEnd?.master === dockerBridge.index && hostEnd.peer === index;
  })?.name;
}

/**
 * After this error, Clusterd reports Docker's addresses. Returning those addresses as a result would not work, because
 * Clusterd reads only the IPv4 address of a result, and aborts if there is none. Later versions stop the task after any
 * error, and also if they find a conflist, so docs/mesos/tasks.md hides the files from their Docker executor.
 */
export function alreadyAttachedError(network: string, ifname: string): CniError {
  return new CniError(
    OWN_ERROR.attachedByDocker,
    `Docker has already attached the container to overlay ${network} as ${ifname}`,
    "use that interface; on Clusterd, this error is expected and the task keeps its Docker address",
  );
}
