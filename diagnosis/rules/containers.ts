import { subjectsOf } from "../../agent/health/finding.ts";
import type { DiagnosisRule, RuleMatch } from "../../agent/health/rule.ts";
import { diagnoseListener } from "../listening.ts";
import type { AddressHolder, ContainerFault, Observations } from "../observations.ts";
import { explainExhaustion } from "../source-ports.ts";

function describeContainer({ container, address }: Pick<ContainerFault, "container" | "address">): string {
  return `container ${container}${address === undefined ? "" : ` (${address})`}`;
}

/** A finding's object has only the container's ID, so the cause adds the name by which users know the workload. */
function addWorkload(holders: readonly AddressHolder[], address: string | undefined, match: RuleMatch): RuleMatch {
  const holder = holders.find((each) => each.address === address);
  if (holder === undefined) return match;
  return { subjects: subjectsOf("task", holder.id), ...match, cause: `${match.cause} (workload ${holder.name})` };
}

/** Rules for problems inside local containers. */
export const CONTAINER_RULES: readonly DiagnosisRule<Observations>[] = [
  {
    kind: "address-twice",
    severity: "failing",
    *find({ duplicateAddresses = [] }) {
      for (const { address, containers } of duplicateAddresses) {
        const other = containers.at(-1);
        if (other === undefined) continue;
        const { id, pid, dev, prefix } = other;
        yield {
          object: address,
          cause: `containers ${containers.map((each) => each.id).join(" and ")} both have this address`,
          remedy: `remove the address from ${id}: \`nsenter --net=/proc/${pid}/ns/net ip address del ${prefix} dev ${dev}\``,
          impact: `connections to ${address} may reach either container`,
          scope: address,
        };
      }
    },
  },
  {
    kind: "address-outdated",
    severity: "failing",
    *find({ outdatedAddresses = [], containerHolders = [] }) {
      for (const { container, address } of outdatedAddresses) {
        yield addWorkload(containerHolders, address, {
          object: `container ${container}`,
          cause: `the address ${address} is in a subnet that no longer belongs to this node`,
          remedy: "restart the container, so that it gets a new address",
          impact: `other nodes cannot reach container ${container}`,
          scope: address,
        });
      }
    },
  },
  {
    kind: "container-disconnected",
    severity: "failing",
    *find({ disconnectedContainers = [], containerHolders = [] }) {
      for (const { container, address, change, command, remedy } of disconnectedContainers) {
        yield addWorkload(containerHolders, address, {
          object: describeContainer({ container, address }),
          cause: `the container's network has changed: ${change}`,
          remedy:
            command === undefined
              ? (remedy ?? "unless the change is intended, undo it in the container or restart the container")
              : `bring the link up: \`${command}\``,
          impact: `connections from and to container ${container} fail`,
          // A workload may change its own namespace on purpose.
          ...((command ?? remedy) === undefined && { severity: "degraded", area: "application" }),
        });
      }
    },
  },
  {
    kind: "container-resolver-dead",
    severity: "failing",
    area: "application",
    *find({ containerFaults = [], containerHolders = [] }) {
      for (const { problem, ...fault } of containerFaults) {
        if (problem.type !== "resolver") continue;
        yield addWorkload(containerHolders, fault.address, {
          object: describeContainer(fault),
          cause: `the container's resolv.conf lists only its own loopback interface (${problem.servers.join(", ")}), where no DNS server listens`,
          remedy: "start the container with the node's DNS server as its name server, not with the host's resolv.conf",
          impact: `container ${fault.container} cannot resolve names`,
        });
      }
    },
  },
  {
    kind: "container-mtu",
    severity: "degraded",
    area: "application",
    *find({ containerFaults = [], containerHolders = [] }) {
      for (const { problem, ...fault } of containerFaults) {
        if (problem.type !== "mtu") continue;
        const { link, mtu, hostMtu } = problem;
        yield addWorkload(containerHolders, fault.address, {
          object: describeContainer(fault),
          cause: `${link} in the container drops packets: its MTU is ${mtu}, but the host's end of the link has ${hostMtu}`,
          remedy: `correct the MTU: \`nsenter --net=/proc/${fault.pid}/ns/net ip link set dev ${link} mtu ${hostMtu}\``,
          impact: `large packets ${mtu < hostMtu ? "to" : "from"} container ${fault.container} are lost`,
        });
      }
    },
  },
  {
    kind: "container-ports-exhausted",
    severity: "failing",
    area: "application",
    *find({ containerFaults = [], containerHolders = [] }) {
      for (const { problem, ...fault } of containerFaults) {
        if (problem.type !== "ports") continue;
        yield addWorkload(containerHolders, fault.address, {
          object: describeContainer(fault),
          ...explainExhaustion(problem, `/proc/${fault.pid}/ns/net`),
          impact: `container ${fault.container} cannot open connections to ${problem.destination}`,
        });
      }
    },
  },
  {
    kind: "not-listening",
    severity: "failing",
    area: "application",
    *find({ missingListeners = [] }) {
      for (const { task, listening, ...wanted } of missingListeners) {
        const explanation = diagnoseListener(wanted, listening);
        if (explanation === undefined) continue;
        yield {
          object: `task ${task} (${wanted.address})`,
          subjects: subjectsOf("task", task),
          ...explanation,
          impact: `connections to task ${task} on port ${wanted.port} are refused`,
          scope: wanted.address,
        };
      }
    },
  },
  {
    kind: "accept-queue-full",
    severity: "failing",
    area: "application",
    *find({ overflowingListeners = [], containerHolders = [] }) {
      for (const { task, address, port, backlog } of overflowingListeners) {
        const container = containerHolders.find(({ id, isTask }) => id === task && !isTask);
        const name = container === undefined ? `task ${task}` : `container ${container.name}`;
        yield {
          object: `${name} (${address})`,
          subjects: subjectsOf("task", task),
          cause: `the accept queue of port ${port} overflows: the application does not accept connections fast enough for its backlog of ${backlog}`,
          remedy: "if the application is hung, restart it; otherwise add tasks or workers, or raise its listen backlog",
          impact: `connections to ${name} on port ${port} are slow or time out`,
          scope: address,
        };
      }
    },
  },
];
