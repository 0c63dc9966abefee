import type { Overlay } from "../../cluster/networks/cluster.ts";
import { findOverlayContaining } from "../../cluster/networks/subnet.ts";
import { clusterFromFacts } from "../../cluster/view/facts-cluster.ts";
import { isSharedPort, type RegisteredTask } from "../../inventory/task.ts";
import { type IsolatedContainer, inspectContainers, listCustomBridges } from "../../isolation/agent/containers.ts";
import { listDeclaredVips } from "../../l4lb/declare.ts";
import { formatVip } from "../../l4lb/label.ts";
import { parseIp } from "../../lib/address.ts";
import { systemClock } from "../../lib/clock.ts";
import { runSliced } from "../../lib/scheduling/time-slice.ts";
import type { UpgradeCheck, UpgradeContext } from "./check.ts";

/** The gaps in the isolation of 0.1.0. A check does not stop the upgrade unless it shows that a gap is in use. */
export const ISOLATION_CHECKS: readonly UpgradeCheck[] = [
  {
    name: "virtual IPs of isolated overlays",
    change: "clients on other networks are refused unless the service is shared",
    since: "0.3.0",
    // The old agent does not report L4LB_SHARED, so the operator could not clear a failure.
    stopsService: false,
    remedy: "if other networks use a virtual IP, label its tasks L4LB_SHARED=true and upgrade their nodes first",
    async find(context) {
      const [{ inventory }, isolated] = [await context.view(), await listIsolated(context)];
      return [...new Set([...inventory.registrations.values()].flatMap((task) => listUnshared(task, isolated)))].sort();
    },
  },
  {
    name: "isolated overlays",
    change: "single-host networks such as docker0, and machines that route to a node, are refused",
    since: "0.3.0",
    stopsService: false,
    remedy: "attach such clients to the overlay, share the service, or publish its port",
    find: async (context) => [
      ...(await listIsolated(context)).map(({ name }) => `overlay ${name}`),
      ...(await describeContainers(context, () => true)),
    ],
  },
  {
    name: "additional addresses of isolated containers",
    change: "a container can send only from its leased addresses",
    since: "0.3.0",
    stopsService: true,
    remedy: "replace the address with a virtual IP, or move the container to a network that is not isolated",
    find: (context) => describeContainers(context, ({ hasExtraAddress }) => hasExtraAddress),
  },
  {
    name: "gateways on isolated overlays",
    change: "a container cannot forward packets from other addresses into the overlay",
    since: "0.3.0",
    stopsService: true,
    remedy: "move the gateway and its clients to a network that is not isolated",
    find: (context) => describeContainers(context, ({ gatewayFor }) => gatewayFor.length > 0),
  },
  {
    name: "custom bridges of isolated overlays",
    change: "containers can use only the overlay's own bridge",
    since: "0.3.0",
    stopsService: true,
    remedy: "recreate the Docker network without com.docker.network.bridge.name",
    find: async (context) =>
      listCustomBridges(context.kernel, await listIsolated(context)).map(
        ({ name, overlay }) => `${name} on overlay ${overlay}`,
      ),
  },
];

async function listIsolated({ view, node }: UpgradeContext): Promise<Overlay[]> {
  return clusterFromFacts(await view(), node, undefined)?.overlays.filter(({ isolated }) => isolated) ?? [];
}

function listUnshared({ body: task, group }: RegisteredTask, isolated: readonly Overlay[]): string[] {
  if (task.state === "terminal") return [];
  const vips = listDeclaredVips({ group, body: { ...task, ports: task.ports.filter((port) => !isSharedPort(port)) } });
  return task.addresses
    .flatMap(({ address }) => findOverlayContaining(isolated, parseIp(address)) ?? [])
    .flatMap(({ name }) => vips.map((vip) => `${formatVip(vip)} of task ${task.name} on overlay ${name}`));
}

async function describeContainers(
  context: UpgradeContext,
  isAffected: (container: IsolatedContainer) => boolean,
): Promise<string[]> {
  const containers = await runSliced(inspectContainers(context, await listIsolated(context)), systemClock);
  return containers
    .filter(isAffected)
    .map(({ name, overlay, addresses }) => `${name} on overlay ${overlay}: ${addresses.join(", ")}`);
}
