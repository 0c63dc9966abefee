import type { Host } from "../../../agent/cleanup/host.ts";
import type { ManagedResource } from "../../../agent/cleanup/resource.ts";
import { removeLink } from "../../../agent/host/remove-link.ts";
import { PROBE_LINK_PREFIX } from "../../../firewall/agent-ports.ts";
import { DIRECT_TABLE } from "../../../kernel/packet-path/identifiers.ts";
import { NO_OBJECTS, planDirectObjects, readDirectObjects } from "../routes.ts";

/** The links normally disappear with the agent, but the routes and rules outlive a killed agent. */
export function listDirectResources({ kernel }: Pick<Host, "kernel">): ManagedResource[] {
  // Routes disappear with their link, so the removal reads them again.
  const planRemoval = () => planDirectObjects(NO_OBJECTS, readDirectObjects(kernel));
  const routes = {
    what: `direct routes in table ${DIRECT_TABLE}`,
    remove: () => kernel.apply(planRemoval()),
  };
  const links = kernel.links().filter(({ name, kind }) => kind === "veth" && name.startsWith(PROBE_LINK_PREFIX));
  return [
    ...(planRemoval().length === 0 ? [] : [routes]),
    ...links.map(({ name }) => ({
      what: `link ${name}`,
      remove: () => removeLink(kernel, name),
    })),
  ];
}
