import type { NetworkRow } from "../../api/ui/shape.ts";
import { type Address, linkTo } from "../address.ts";
import { COMMANDS } from "../commands.ts";
import { State, TruncatedList, UserText } from "../state.tsx";
import { createSubscription } from "../stream.ts";
import { type Column, Pager, Table } from "../table.tsx";
import type { View, ViewProps } from "../view.ts";
import { listQuery } from "./list.ts";
import { STATUS_CONDITION } from "./node.tsx";

const COLUMNS: readonly Column<NetworkRow>[] = [
  {
    head: "Network",
    cell: ({ name }) => <UserText text={name} />,
    meaning: "The name that containers use to join the network.",
  },
  {
    head: "State",
    cell: ({ failing }) =>
      failing === 0 ? <State is="ok">ok</State> : <State is="failing">{failing.toLocaleString()} failing</State>,
    meaning: "The number of nodes that report a failure for this network.",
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
    cell: ({ nodes, capacity }) =>
      nodes === undefined ? <span class="none">–</span> : <UsageMeter used={nodes} of={capacity} />,
    meaning: "The number of nodes with a subnet, out of the total number of subnets.",
  },
  {
    head: "Tasks",
    cell: ({ tasks }) => tasks.toLocaleString(),
    kind: "number",
    meaning: "The number of tasks with an address in this network.",
  },
  {
    head: "Isolated",
    cell: ({ isolated, closed }) => closed ?? (isolated ? "yes" : "no"),
    kind: "extra",
    meaning: "Whether traffic from containers on other networks is blocked.",
  },
];

/** Shows usage as a number and a meter. */
export function UsageMeter({ used, of }: { readonly used: number; readonly of: number | undefined }) {
  if (of === undefined) return <>{used.toLocaleString()}</>;
  return (
    <span class="share">
      <meter min={0} max={of} value={used} aria-hidden="true" />
      {used.toLocaleString()} <span class="faint">of {of.toLocaleString()}</span>
    </span>
  );
}

function ListBody({ answers }: ViewProps) {
  const view = answers.of(createSubscription("networks"));
  if (view === undefined) return null;
  return (
    <>
      <h1>Networks</h1>
      <Table
        caption="Container networks"
        rows={view.networks}
        columns={COLUMNS}
        keyOf={({ name }) => name}
        nameOf={({ name }) => name}
        factOf={({ fact }) => fact}
        commandOf={COMMANDS.overlay}
        linkOf={({ name }) => linkTo(["networks", name])}
        empty="No overlay subnets have been allocated, and no task uses another network."
      />
    </>
  );
}

export const NETWORKS: View = {
  title: "Networks",
  subscriptions: () => [createSubscription("networks")],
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
        <UserText text={name} /> {network === undefined && <State is="unknown">not in use</State>}
      </h1>
      <p class="summary">
        {network !== undefined && network.ranges.length > 0 && (
          <span class="code">
            <TruncatedList texts={network.ranges} />
          </span>
        )}
        <a href={linkTo(["tasks"], { network: name })}>
          {(network?.tasks ?? 0).toLocaleString()} tasks in this network
        </a>
      </p>
      {network?.kind === "overlay" && (
        <>
          <Pager rows={view} path={["networks", name]} query={address.query} noun="nodes" />
          <Table
            caption="Subnets by node"
            rows={view.rows}
            columns={[
              { head: "Node", cell: ({ node }) => <UserText text={node} />, meaning: "The node that owns the subnet." },
              {
                head: "State",
                cell: ({ status, error, state }) =>
                  state === "unreachable" ? (
                    <State is="failing">unreachable</State>
                  ) : (
                    <State is={STATUS_CONDITION[status] ?? "unknown"}>
                      {error === undefined ? status : `${status}: ${error}`}
                    </State>
                  ),
                meaning: "The overlay status that the node reports.",
              },
              {
                head: "Subnets",
                cell: ({ subnets }) => <TruncatedList texts={subnets} />,
                kind: "code",
                meaning: "The container subnets that the leader allocated to the node.",
              },
              {
                head: "Addresses in use",
                cell: ({ used, size }) => <UsageMeter used={used} of={size} />,
                meaning: "The number of attached containers, out of the subnet's capacity.",
              },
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
