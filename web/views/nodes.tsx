import { type Address, linkTo } from "../address.ts";
import type { Condition, NodePath, NodeRow, NodeState } from "../api/shape.ts";
import { COMMANDS } from "../commands.ts";
import { stateColumn } from "../findings.tsx";
import { State, TruncatedList, UserText } from "../state.tsx";
import { createSubscription } from "../stream.ts";
import { type Column, Pager, Table } from "../table.tsx";
import { Age } from "../time.tsx";
import type { View, ViewProps } from "../view.ts";
import { listQuery } from "./list.ts";

const NODE_CONDITION: Readonly<Record<NodeState, Condition>> = {
  alive: "ok",
  remembered: "unknown",
  unreachable: "failing",
  left: "unknown",
  unknown: "unknown",
};

const COLUMNS: readonly Column<NodeRow>[] = [
  {
    head: "Node",
    sort: "name",
    cell: ({ name, self, leader }) => (
      <>
        <UserText text={name} />
        {leader && <span class="tag">leader</span>}
        {self && <span class="tag">this node</span>}
      </>
    ),
    meaning: "The name that the node reports.",
  },
  {
    ...stateColumn(
      "The node's gossip state, or the most severe finding about the node. The state “remembered” means that this agent has not contacted the node since the agent restarted. The state “left” means that the node announced its departure.",
    ),
    cell: ({ condition, state, membership, since }) => (
      <State is={condition}>
        <UserText text={state} />
        {membership !== "alive" && since !== undefined && (
          <span class="faint unbroken">
            <Age at={since} />
          </span>
        )}
      </State>
    ),
  },
  {
    head: "Address",
    cell: ({ address }) => address,
    kind: "code",
    sort: "address",
    meaning: "The primary underlay address.",
  },
  {
    head: "Subnets",
    cell: ({ subnets }) => <TruncatedList texts={subnets} maxItems={2} />,
    kind: "extra code",
    meaning: "The overlay subnets that the leader allocated to the node.",
    fact: ({ assignment }) => assignment,
  },
  {
    head: "Workloads",
    sort: "tasks",
    cell: ({ tasks }) => tasks.toLocaleString(),
    kind: "number",
    meaning: "The number of workloads on the node, from all runtimes.",
    command: ({ id }) => COMMANDS.workloadsOfNode(id),
  },
  {
    head: "Tunnel",
    cell: ({ path }) => <Path {...path} />,
    meaning: "Recent tunnel probe results: packet loss, round-trip time, and whether full-size packets are delivered.",
    command: COMMANDS.nodes,
  },
  {
    head: "Drained",
    cell: ({ drained }) => (drained === undefined ? <span class="none">–</span> : <Age at={drained} />),
    kind: "extra",
    meaning: "The time since an operator drained the node. Virtual IPs send no new connections to a drained node.",
    command: COMMANDS.drains,
  },
  {
    head: "Version",
    sort: "version",
    cell: ({ version }) => version,
    kind: "extra",
    meaning: "The node's dcos-net version.",
  },
];

const ENCRYPTION_CONDITION = { encrypted: "ok", plaintext: "degraded", "cut-off": "failing" } as const;

export const ENCRYPTION_MEANING =
  "Whether WireGuard carries the tunnel traffic between this agent's node and the node, in both directions.";

const ENCRYPTION_COLUMN: Column<NodeRow> = {
  head: "Encryption",
  cell: ({ encryption }) => <Encryption encryption={encryption} />,
  meaning: ENCRYPTION_MEANING,
  command: COMMANDS.nodes,
};

export function Encryption({ encryption }: { readonly encryption: NodeRow["encryption"] }) {
  if (encryption === undefined) return <span class="none">–</span>;
  return <State is={ENCRYPTION_CONDITION[encryption.state]}>{encryption.state.replace("-", " ")}</State>;
}

function selectColumns(rows: readonly NodeRow[]): readonly Column<NodeRow>[] {
  if (rows.every(({ encryption }) => encryption === undefined)) return COLUMNS;
  return COLUMNS.flatMap((column) => (column.head === "Tunnel" ? [column, ENCRYPTION_COLUMN] : column));
}

function Path({ condition, sent = 0, lost = 0, delayMs, full, silentSince, dropsPings }: Partial<NodePath>) {
  if (condition === undefined) return <span class="none">–</span>;
  if (dropsPings) return <State is={condition}>connects; pings are dropped</State>;
  if (silentSince !== undefined)
    return (
      <State is={condition}>
        no reply for <Age at={silentSince} />
      </State>
    );
  const loss = lost === 0 ? "" : `${Math.round((100 * lost) / sent)}% loss`;
  const size = full?.passes === false ? `${full.bytes}-byte packets dropped` : "";
  return (
    <State is={condition}>
      {[loss, size, delayMs === undefined ? "" : `${delayMs} ms`].filter(Boolean).join(", ") || "ok"}
    </State>
  );
}

export const nodeLink = ({ id }: { readonly id: string }): string => linkTo(["nodes", id]);

const watchNodes = ({ query }: Address) => createSubscription("nodes", listQuery(query));

function Body({ address, answers }: ViewProps) {
  const nodes = answers.of(watchNodes(address));
  if (nodes === undefined) return null;
  const { states } = nodes;
  return (
    <>
      <h1>
        Nodes
        {(Object.keys(states) as NodeState[])
          .filter((state) => states[state] > 0)
          .map((state) => (
            <State key={state} is={NODE_CONDITION[state]}>
              {states[state].toLocaleString()} {state}
            </State>
          ))}
      </h1>
      <Pager rows={nodes} path={["nodes"]} query={address.query} noun="nodes" />
      <Table
        caption="Cluster nodes"
        sorting={address}
        rows={nodes.rows}
        columns={selectColumns(nodes.rows)}
        keyOf={({ id }) => id}
        nameOf={({ name }) => name}
        factOf={({ fact }) => fact}
        commandOf={COMMANDS.nodes}
        linkOf={nodeLink}
        empty="No matching nodes."
      />
    </>
  );
}

export const NODES: View = { title: "Nodes", subscriptions: (address) => [watchNodes(address)], Body };
