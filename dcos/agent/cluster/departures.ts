import { dcosNodeId, isDcosNodeId } from "../../../cluster/allocation/dcos-id.ts";
import type { KnownMember } from "../../../cluster/membership/member.ts";
import type { NodeBody } from "../../../facts/fact.ts";
import { messageOf } from "../../../lib/error.ts";
import { truncateList } from "../../../lib/log.ts";
import { type Controller, startController } from "../../../lib/scheduling/controller.ts";
import type { Services } from "../../../lib/services.ts";
import type { MesosAgent } from "./inventory.ts";

const POLL_MS = 15_000;
/** Longer than a reboot, so that `status` keeps reporting a host that is expected to return. */
const TERMINATED_AFTER_MS = 600_000;
const MAX_HOSTS_SHOWN = 10;

export interface DepartureOptions extends Pick<Services, "log" | "clock"> {
  /** Returns the role of this node if it watches the hosts for the whole cluster, and otherwise undefined. */
  readonly coordinatorRole: () => NodeBody["role"] | undefined;
  readonly members: () => Iterable<KnownMember>;
  readonly nodeOf: (id: string) => NodeBody | undefined;
  readonly isServing: (id: string) => boolean;
  readonly masters: () => readonly string[];
  /** Rejects unless Mesos returns a complete list. */
  readonly readAgents: () => Promise<readonly MesosAgent[]>;
  readonly forget: (ids: readonly string[]) => Promise<void>;
}

/**
 * Forgets the unreachable nodes whose hosts DC/OS has terminated or replaced. Gossip would report such a node for three
 * days, and attribute its tasks to a new host at its address. A forgotten node keeps its allocation and can return.
 */
export function watchDepartures(options: DepartureOptions): Controller {
  const { clock, log, forget } = options;
  return startController(clock, {
    name: "departures",
    run: async () => {
      const departed = await findDeparted(options);
      if (departed.length === 0) return;
      await forget(departed);
      log.info("departed DC/OS hosts forgotten", { nodes: truncateList(departed, MAX_HOSTS_SHOWN) });
    },
    pace: POLL_MS,
    minGapMs: POLL_MS,
    random: () => 1 / 2,
    onFailure: (error) => log.debug("departed DC/OS hosts not forgotten", { problem: messageOf(error) }),
  });
}

async function findDeparted(options: DepartureOptions): Promise<string[]> {
  const { coordinatorRole, members, nodeOf, isServing, masters, readAgents, clock } = options;
  const listMissing = () => [...members()].filter(({ id, status }) => status === "unreachable" && isDcosNodeId(id));
  const role = coordinatorRole();
  if (role === undefined || masters().length === 0 || listMissing().length === 0) return [];
  const registered = Map.groupBy(await readAgents(), ({ address }) => dcosNodeId(address));
  const masterIds = new Set(masters().map(dcosNodeId));
  const hasDeparted = ({ id, since }: KnownMember): boolean => {
    const node = nodeOf(id);
    // Without a running master, the facts of the last master may be the only copy of the routes.
    if (node === undefined || masterIds.has(id) || (node.role === "master" && role !== "master")) return false;
    const agents = registered.get(id);
    if (agents === undefined) return clock.now() - since >= TERMINATED_AFTER_MS && !isServing(id);
    // A new host registers with a new Mesos agent ID.
    const known = node.authority.agents;
    return known.length > 0 && agents.every((agent) => agent.id !== undefined && !known.includes(agent.id));
  };
  return listMissing().flatMap((member) => (hasDeparted(member) ? member.id : []));
}
