import type { Rows, TaskRow } from "../../api/ui/shape.ts";
import { type Address, linkTo } from "../address.ts";
import { COMMANDS } from "../commands.ts";
import { State, TruncatedList, UserText } from "../state.tsx";
import { createSubscription } from "../stream.ts";
import { type Column, Pager, Table } from "../table.tsx";
import type { View, ViewProps } from "../view.ts";
import { listQuery } from "./list.ts";

/** Returns the label for a task's state. */
function stateLabel({ lost, health, state }: TaskRow): string {
  if (lost) return "node unreachable";
  if (state === "running") return health === "unknown" ? "running" : health;
  return state === "killing" ? "stopping" : "starting";
}

const COLUMNS: readonly Column<TaskRow>[] = [
  { head: "Task", cell: ({ name }) => <UserText text={name} />, meaning: "The task name assigned by the framework." },
  {
    head: "State",
    cell: (task) => <State is={task.condition}>{stateLabel(task)}</State>,
    meaning:
      "The state reported by the runtime and the health check. A task on an unreachable node may still be running.",
  },
  {
    head: "Node",
    cell: ({ node }) => <UserText text={node} />,
    link: ({ nodeId }) => linkTo(["nodes", nodeId]),
    meaning: "The node that runs the task.",
  },
  {
    head: "Addresses",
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
}: {
  readonly tasks: Rows<TaskRow>;
  readonly caption: string;
  readonly without?: string;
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
    />
  );
}

const readNetwork = ({ query }: Address): string | undefined => query.get("network") ?? undefined;

const watchTasks = (address: Address) => {
  const [key] = address.parts;
  return createSubscription("tasks", { ...listQuery(address.query), key, network: readNetwork(address) });
};

function Body({ address, answers }: ViewProps) {
  const tasks = answers.of(watchTasks(address));
  const [key] = address.parts;
  if (tasks === undefined) return null;
  const [only] = tasks.rows;
  if (key !== undefined) return only === undefined ? <TaskNotFound /> : <TaskDetails task={only} />;
  const network = readNetwork(address);
  const scope = network === undefined ? "in the cluster" : `in network ${network}`;
  return (
    <>
      <h1>Tasks</h1>
      <Pager rows={tasks} path={["tasks"]} query={address.query} noun="tasks" />
      <TaskTable tasks={tasks} caption={`Tasks ${scope}, problems first`} />
    </>
  );
}

function TaskNotFound() {
  return (
    <p class="empty">
      This task has ended or has not been reported yet. <a href={linkTo(["history"])}>Recent changes</a>
    </p>
  );
}

function TaskDetails({ task }: { readonly task: TaskRow }) {
  const { name, networks, vips, condition } = task;
  return (
    <>
      <h1>
        <UserText text={name} /> <State is={condition}>{stateLabel(task)}</State>
      </h1>
      <TaskTable tasks={{ rows: [task], from: 0, total: 1 }} caption="Task details" />
      <p class="links">
        {networks.map((network) => (
          <a key={network} href={linkTo(["networks", network])}>
            Network <UserText text={network} />
          </a>
        ))}
        {vips.map((vip) => (
          <a key={vip} href={linkTo(["vips"], { search: vip.replace(/^\/|:\d+$/g, "") })}>
            Virtual IP <UserText text={vip} />
          </a>
        ))}
      </p>
    </>
  );
}

export const TASKS: View = { title: "Tasks", subscriptions: (address) => [watchTasks(address)], Body };
