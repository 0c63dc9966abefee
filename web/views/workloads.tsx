import { type Address, linkTo } from "../address.ts";
import type { Rows, WorkloadRow } from "../api/shape.ts";
import { COMMANDS } from "../commands.ts";
import { stateColumn } from "../findings.tsx";
import { TruncatedList, UserText } from "../state.tsx";
import { createSubscription } from "../stream.ts";
import { type Column, Pager, Table } from "../table.tsx";
import type { View, ViewProps } from "../view.ts";
import { listQuery } from "./list.ts";
import { NoWorkloads } from "./services.tsx";

const COLUMNS: readonly Column<WorkloadRow>[] = [
  {
    head: "Service",
    cell: ({ name }) => <UserText text={name} />,
    sort: "name",
    meaning: "The name that all replicas share: the Compose service, the container name or the task name.",
  },
  {
    head: "Group",
    sort: "group",
    cell: ({ group }) => <UserText text={group} />,
    link: ({ group }) => linkTo(["services"], { group }),
    meaning: "The Compose project, Mesos framework or namespace. By default, the name of the runtime.",
  },
  stateColumn(
    "The state reported by the runtime and the health check, and the findings about the workload or the path to it. A workload on an unreachable node may still be running.",
  ),
  {
    head: "Node",
    sort: "node",
    cell: ({ node }) => <UserText text={node} />,
    link: ({ nodeId }) => linkTo(["nodes", nodeId]),
    meaning: "The node that runs the workload.",
  },
  {
    head: "Addresses",
    sort: "address",
    cell: ({ addresses }) =>
      addresses.length === 0 ? (
        <span class="none">host network</span>
      ) : (
        <TruncatedList texts={addresses} maxItems={2} />
      ),
    kind: "code",
    meaning: "The container addresses reported by the runtime. A workload without addresses uses the host network.",
    command: ({ addresses: [address], instance, node }) =>
      address === undefined ? COMMANDS.workload(instance, node) : COMMANDS.address(address),
  },
  {
    head: "Ports",
    cell: ({ ports }) => <TruncatedList texts={ports} maxItems={2} />,
    kind: "extra code",
    meaning:
      "Host port → container port, followed by the port name. A single number means that the port is not mapped.",
  },
  {
    head: "Virtual IPs",
    cell: ({ vips }) => <TruncatedList texts={vips} maxItems={2} />,
    kind: "extra code",
    meaning: "The virtual IP labels that register the workload as a backend.",
    command: COMMANDS.vips,
  },
  {
    head: "Runtime",
    cell: ({ runtime }) => <UserText text={runtime} />,
    kind: "extra",
    meaning: "The container runtime or other source that reports the workload.",
  },
];

/** `without` names a column to hide because all rows have the same value. */
export function WorkloadTable({
  workloads,
  caption,
  without,
  address,
}: {
  readonly workloads: Rows<WorkloadRow>;
  readonly caption: string;
  readonly without?: string;
  readonly address: Address;
}) {
  return (
    <Table
      caption={caption}
      rows={workloads.rows}
      columns={COLUMNS.filter(({ head }) => head !== without)}
      keyOf={({ key }) => key}
      nameOf={({ name }) => name}
      factOf={({ fact }) => fact}
      commandOf={({ instance, node }) => COMMANDS.workload(instance, node)}
      linkOf={({ key }) => linkTo(["tasks", key])}
      empty="No matching workloads."
      sorting={address}
    />
  );
}

const FILTERS = ["service", "group", "network"] as const;

const readFilters = ({ query }: Address) =>
  FILTERS.flatMap((name) => (query.get(name) ? [[name, query.get(name) ?? ""] as const] : []));

const watchWorkloads = (address: Address) =>
  createSubscription("tasks", { ...listQuery(address.query), ...Object.fromEntries(readFilters(address)) });

function Body({ address, answers }: ViewProps) {
  const workloads = answers.of(watchWorkloads(address));
  if (workloads === undefined) return null;
  const scope = readFilters(address).map(([name, value]) => `${name} ${value}`);
  return (
    <>
      <h1>Workloads {scope.length > 0 && <a href={linkTo(["tasks"])}>Show all workloads</a>}</h1>
      {workloads.total === 0 && address.query.size === 0 ? (
        <NoWorkloads />
      ) : (
        <>
          <Pager rows={workloads} path={["tasks"]} query={address.query} noun="workloads" />
          <WorkloadTable
            workloads={workloads}
            address={address}
            caption={`Workloads in ${scope.join(", ") || "the cluster"}`}
          />
        </>
      )}
    </>
  );
}

export const WORKLOADS: View = { title: "Workloads", subscriptions: (address) => [watchWorkloads(address)], Body };
