import { type Address, linkTo } from "../address.ts";
import type { NetworkRow } from "../api/shape.ts";
import { COMMANDS } from "../commands.ts";
import { Findings, stateColumn, VerdictText } from "../findings.tsx";
import { POOLS_COLUMN, Pool, UsageMeter } from "../pools.tsx";
import { State, TruncatedList, UserText } from "../state.tsx";
import { createSubscription } from "../stream.ts";
import { type Column, Pager, Table } from "../table.tsx";
import type { View, ViewProps } from "../view.ts";
import { listQuery } from "./list.ts";

const COLUMNS: readonly Column<NetworkRow>[] = [
  {
    head: "Network",
    sort: "name",
    cell: ({ name }) => <UserText text={name} />,
    meaning: "The name that containers use to join the network.",
  },
  stateColumn("The most severe problem on any node: a failure, a full address pool or a broken tunnel."),
  {
    head: "Fullest pool",
    sort: "usage",
    cell: ({ fullest }) =>
      fullest === undefined ? (
        <span class="none">–</span>
      ) : (
        <span class="unbroken">
          <Pool {...fullest} /> on <UserText text={fullest.node} />
        </span>
      ),
    meaning: "The address pool that will run out first. Each node has one pool for CNI and one for Docker.",
  },
  {
    head: "Range",
    cell: ({ ranges, kind }) =>
      kind === "other" ? <span class="none">runtime-managed</span> : <TruncatedList texts={ranges} />,
    kind: "code",
    meaning: "The network's address range. Not available for networks that a container runtime manages.",
  },
  {
    head: "Nodes",
    sort: "nodes",
    cell: ({ nodes, capacity }) =>
      nodes === undefined ? <span class="none">–</span> : <UsageMeter used={nodes} of={capacity} />,
    meaning: "The number of nodes with a subnet, out of the maximum that the subnets and the tunnel endpoints allow.",
  },
  {
    head: "Workloads",
    sort: "tasks",
    cell: ({ tasks }) => tasks.toLocaleString(),
    kind: "number",
    meaning: "The number of workloads with an address in this network.",
  },
  {
    head: "Isolated",
    cell: ({ isolated, closed }) => closed ?? (isolated ? "yes" : "no"),
    kind: "extra",
    meaning: "Whether traffic from containers on other networks is blocked.",
  },
];

const watchNetworks = ({ query }: Address) => createSubscription("networks", { sort: listQuery(query).sort });

function ListBody({ address, answers }: ViewProps) {
  const view = answers.of(watchNetworks(address));
  if (view === undefined) return null;
  return (
    <>
      <h1>Networks</h1>
      <Table
        caption="Container networks"
        sorting={address}
        rows={view.networks}
        columns={COLUMNS}
        keyOf={({ name }) => name}
        nameOf={({ name }) => name}
        factOf={({ fact }) => fact}
        commandOf={COMMANDS.overlay}
        linkOf={({ name }) => linkTo(["networks", name])}
        empty="No overlay subnets have been allocated, and no workload uses another network."
      />
    </>
  );
}

export const NETWORKS: View = {
  title: "Networks",
  subscriptions: (address) => [watchNetworks(address)],
  Body: ListBody,
};

const networkNameParameter = ({ parts: [name = ""] }: Address): string => name;
const watchNetwork = (address: Address) =>
  createSubscription("network", { name: networkNameParameter(address), ...listQuery(address.query) });

function Body({ address, answers }: ViewProps) {
  const view = answers.of(watchNetwork(address));
  if (view === undefined) return null;
  const { network } = view;
  const name = networkNameParameter(address);
  return (
    <>
      <h1>
        <UserText text={name} />
        {network === undefined ? (
          <State is="unknown">not in use</State>
        ) : (
          <VerdictText condition={network.condition} state={network.state} />
        )}
      </h1>
      <Findings all={view.findings} />
      <p class="summary">
        {network !== undefined && network.ranges.length > 0 && (
          <span class="code">
            <TruncatedList texts={network.ranges} />
          </span>
        )}
        <a href={linkTo(["tasks"], { network: name })}>
          {(network?.tasks ?? 0).toLocaleString()} workloads in this network
        </a>
      </p>
      {network?.kind === "overlay" && (
        <>
          <Pager rows={view} path={["networks", name]} query={address.query} noun="nodes" />
          <Table
            caption="Subnets by node"
            sorting={address}
            rows={view.rows}
            columns={[
              {
                head: "Node",
                cell: ({ node }) => <UserText text={node} />,
                sort: "name",
                meaning: "The node that owns the subnet.",
              },
              stateColumn("The overlay status that the node reports, its free addresses, and the path to it."),
              {
                head: "Subnets",
                sort: "subnets",
                cell: ({ subnets }) => <TruncatedList texts={subnets} />,
                kind: "code",
                meaning: "The container subnets that the leader allocated to the node.",
              },
              POOLS_COLUMN,
            ]}
            keyOf={({ nodeId }) => nodeId}
            nameOf={({ node }) => node}
            factOf={({ fact }) => fact}
            commandOf={COMMANDS.nodes}
            linkOf={({ nodeId }) => linkTo(["nodes", nodeId])}
            empty="No matching nodes."
          />
        </>
      )}
    </>
  );
}

export const NETWORK: View = {
  title: "Network",
  subscriptions: (address) => [watchNetwork(address)],
  Body,
};
