import { type Address, linkTo } from "../address.ts";
import type { Rows, TaskRow } from "../api/shape.ts";
import { COMMANDS } from "../commands.ts";
import { stateColumn } from "../findings.tsx";
import { TruncatedList, UserText } from "../state.tsx";
import { createSubscription } from "../stream.ts";
import { type Column, Pager, Table } from "../table.tsx";
import type { View, ViewProps } from "../view.ts";
import { listQuery } from "./list.ts";

const COLUMNS: readonly Column<TaskRow>[] = [
  {
    head: "Task",
    cell: ({ name }) => <UserText text={name} />,
    sort: "name",
    meaning: "The task name assigned by the framework.",
  },
  stateColumn(
    "The state reported by the runtime and the health check, and the findings about the task or the path to it. A task on an unreachable node may still be running.",
  ),
  {
    head: "Node",
    sort: "node",
    cell: ({ node }) => <UserText text={node} />,
    link: ({ nodeId }) => linkTo(["nodes", nodeId]),
    meaning: "The node that runs the task.",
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
    meaning: "The container addresses reported by the runtime. A task without addresses uses the host network.",
    command: ({ addresses: [address], name }) =>
      address === undefined ? COMMANDS.tasks(name) : COMMANDS.address(address),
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
    meaning: "The virtual IP labels that register the task as a backend.",
    command: COMMANDS.vips,
  },
  {
    head: "Framework",
    sort: "framework",
    cell: ({ framework }) => <UserText text={framework} />,
    kind: "extra",
    meaning: "The framework that started the task.",
  },
];

/** `without` names a column to hide because all rows have the same value. */
export function TaskTable({
  tasks,
  caption,
  without,
  address,
}: {
  readonly tasks: Rows<TaskRow>;
  readonly caption: string;
  readonly without?: string;
  readonly address: Address;
}) {
  return (
    <Table
      caption={caption}
      rows={tasks.rows}
      columns={COLUMNS.filter(({ head }) => head !== without)}
      keyOf={({ key }) => key}
      nameOf={({ name }) => name}
      factOf={({ fact }) => fact}
      commandOf={({ name }) => COMMANDS.tasks(name)}
      linkOf={({ key }) => linkTo(["tasks", key])}
      empty="No tasks."
      sorting={address}
    />
  );
}

const readNetwork = ({ query }: Address): string | undefined => query.get("network") ?? undefined;

const watchTasks = (address: Address) =>
  createSubscription("tasks", { ...listQuery(address.query), network: readNetwork(address) });

function Body({ address, answers }: ViewProps) {
  const tasks = answers.of(watchTasks(address));
  if (tasks === undefined) return null;
  const network = readNetwork(address);
  const scope = network === undefined ? "in the cluster" : `in network ${network}`;
  return (
    <>
      <h1>Tasks</h1>
      <Pager rows={tasks} path={["tasks"]} query={address.query} noun="tasks" />
      <TaskTable tasks={tasks} address={address} caption={`Tasks ${scope}`} />
    </>
  );
}

export const TASKS: View = { title: "Tasks", subscriptions: (address) => [watchTasks(address)], Body };
