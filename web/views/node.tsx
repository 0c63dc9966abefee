import { type Address, linkTo } from "../address.ts";
import type { NodeView } from "../api/shape.ts";
import { COMMANDS } from "../commands.ts";
import { Value } from "../explain.tsx";
import { Findings, stateColumn, VerdictText } from "../findings.tsx";
import { POOLS_COLUMN } from "../pools.tsx";
import { TruncatedList, UserText } from "../state.tsx";
import { createSubscription } from "../stream.ts";
import { Pager, Table } from "../table.tsx";
import { Age } from "../time.tsx";
import { TrafficSection } from "../traffic/section.tsx";
import type { View, ViewProps } from "../view.ts";
import { listQuery } from "./list.ts";
import { ENCRYPTION_MEANING, Encryption } from "./nodes.tsx";
import { WorkloadTable } from "./workloads.tsx";

const nodeIdParameter = ({ parts: [id = ""] }: Address): string => id;
const watchNode = (address: Address) => createSubscription("node", { id: nodeIdParameter(address) });
const watchWorkloads = (address: Address) =>
  createSubscription("tasks", { node: nodeIdParameter(address), ...listQuery(address.query) });

function Body({ address, answers }: ViewProps) {
  const view = answers.of(watchNode(address));
  const workloads = answers.of(watchWorkloads(address));
  if (view === undefined) return null;
  if (view.node === undefined)
    return (
      <p class="empty">
        No node has the ID <UserText text={nodeIdParameter(address)} />. <a href={linkTo(["nodes"])}>All nodes</a>
      </p>
    );
  return (
    <>
      <NodeSummary {...view} />
      <TrafficSection title="Traffic from clients on this node" filter={{ node: nodeIdParameter(address) }} />
      <Table
        caption="Overlays on this node"
        rows={view.overlays}
        columns={[
          { head: "Overlay", cell: ({ name }) => <UserText text={name} />, meaning: "The overlay name." },
          stateColumn("The overlay status that the node reports, its free addresses, and the path to it."),
          {
            head: "Subnets",
            cell: ({ subnets }) => <TruncatedList texts={subnets} />,
            kind: "code",
            meaning: "The node's container subnets.",
          },
          POOLS_COLUMN,
        ]}
        keyOf={({ name }) => name}
        nameOf={({ name }) => name}
        factOf={() => view.assignment}
        commandOf={COMMANDS.nodes}
        linkOf={({ name }) => linkTo(["networks", name])}
        empty="This node has no overlay subnets."
      />
      {workloads !== undefined && (
        <>
          <Pager rows={workloads} path={["nodes", nodeIdParameter(address)]} query={address.query} noun="workloads" />
          <WorkloadTable address={address} workloads={workloads} caption="Workloads on this node" without="Node" />
        </>
      )}
    </>
  );
}

function NodeSummary({ node, addresses, versions, findings }: NodeView) {
  if (node === undefined) return null;
  const { id, name, role, membership, since, tunnel, drained, fact, leader, encryption } = node;
  const buildExplanation = (title: string, meaning: string) => {
    return { title, of: name, meaning, fact, command: COMMANDS.nodes() };
  };
  return (
    <>
      <h1>
        <UserText text={name} /> <VerdictText condition={node.condition} state={node.state} />
      </h1>
      <Findings all={findings} />
      <dl class="facts">
        <dt>Role</dt>
        <dd>
          <Value
            explanation={buildExplanation(
              "Role",
              "The master that is the overlay leader allocates subnets. All nodes can run containers.",
            )}
          >
            {role}
            {leader && ", overlay leader"}
          </Value>
        </dd>
        {since !== undefined && (
          <>
            <dt>{membership} for</dt>
            <dd>
              <Value explanation={buildExplanation("State duration", "The time since the last observed state change.")}>
                <Age at={since} />
              </Value>
            </dd>
          </>
        )}
        <dt>Addresses</dt>
        <dd class="code">
          <Value explanation={buildExplanation("Addresses", "The node's underlay addresses, in order of preference.")}>
            <TruncatedList texts={addresses} maxItems={6} />
          </Value>
        </dd>
        {tunnel !== undefined && (
          <>
            <dt>Tunnel endpoint</dt>
            <dd class="code">
              <Value explanation={buildExplanation("Tunnel endpoint", "The node's address in the tunnel (VTEP).")}>
                {tunnel}
              </Value>
            </dd>
          </>
        )}
        {encryption !== undefined && (
          <>
            <dt>Encryption</dt>
            <dd>
              <Value explanation={buildExplanation("Encryption", ENCRYPTION_MEANING)}>
                <Encryption encryption={encryption} />
                {encryption.cause !== undefined && <UserText text={`: ${encryption.cause}`} />}
              </Value>
            </dd>
          </>
        )}
        {drained !== undefined && (
          <>
            <dt>Drained for</dt>
            <dd>
              <Value
                explanation={{
                  ...buildExplanation("Drain", "Virtual IPs send no new connections to the tasks on this node."),
                  command: COMMANDS.drains(),
                }}
              >
                <Age at={drained} />
              </Value>
            </dd>
          </>
        )}
        <dt>Versions</dt>
        <dd>
          <Value explanation={buildExplanation("Versions", "The software versions that the node reports.")}>
            {Object.entries(versions)
              .map(([program, version]) => `${program} ${version}`)
              .join(", ")}
          </Value>
        </dd>
        <dt>ID</dt>
        <dd class="code">{id}</dd>
      </dl>
    </>
  );
}

export const NODE: View = {
  title: "Node",
  subscriptions: (address) => [watchNode(address), watchWorkloads(address)],
  Body,
};
