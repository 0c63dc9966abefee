import { type Address, linkTo } from "../address.ts";
import type { GroupSummary, ServiceRow } from "../api/shape.ts";
import { COMMANDS } from "../commands.ts";
import { FirstStep } from "../empty.tsx";
import { stateColumn } from "../findings.tsx";
import { formatCount, LinkList, ServiceLinks, UserText } from "../state.tsx";
import { createSubscription } from "../stream.ts";
import { type Column, Pager, Table } from "../table.tsx";
import type { View, ViewProps } from "../view.ts";
import { listQuery } from "./list.ts";

const MAX_LISTED = 2;

const COLUMNS: readonly Column<ServiceRow>[] = [
  {
    head: "Service",
    cell: ({ label }) => <UserText text={label} />,
    meaning: "The name that all replicas share: the Compose service, the container name or the task name.",
  },
  stateColumn("The state of the replica that most needs attention."),
  {
    head: "Replicas",
    cell: ({ ready, replicas }) => (
      <>
        {ready} <span class="faint">of {replicas}</span>
      </>
    ),
    kind: "number",
    meaning: "The number of replicas without a known fault, out of the total.",
  },
  {
    head: "Nodes",
    cell: ({ nodes }) => <LinkList {...nodes} />,
    hasLinks: true,
    meaning: "The nodes that run a replica.",
  },
  {
    head: "Backend of",
    cell: ({ frontends }) => <ServiceLinks links={frontends} maxItems={MAX_LISTED} />,
    hasLinks: true,
    meaning: "The hostnames and virtual IPs that route to the service.",
  },
  {
    head: "Policies",
    cell: ({ policies }) => <LinkList links={policies.slice(0, MAX_LISTED)} total={policies.length} />,
    hasLinks: true,
    meaning: "The network policies that select the first few replicas.",
    command: COMMANDS.policies,
  },
];

const readGroup = ({ query }: Address): string | undefined => query.get("group") || undefined;

const watchServices = (address: Address) =>
  createSubscription("services", { ...listQuery(address.query), group: readGroup(address) });

export function formatGroupSize({ workloads, nodes }: GroupSummary): string {
  return `${formatCount(workloads, "workload")} on ${formatCount(nodes, "node")}`;
}

function GroupHeading({ group }: { readonly group: GroupSummary }) {
  return (
    <>
      <a href={linkTo(["services"], { group: group.name })}>
        <UserText text={group.name} />
      </a>
      <span class="tag">{formatGroupSize(group)}</span>
    </>
  );
}

function Body({ address, answers }: ViewProps) {
  const view = answers.of(watchServices(address));
  if (view === undefined) return null;
  const group = readGroup(address);
  const summaries = new Map(view.groups.map((each) => [each.name, each]));
  return (
    <>
      <h1>
        <UserText text={group === undefined ? "Services" : `Services of ${group}`} />
        {group !== undefined && (
          <>
            <a href={linkTo(["tasks"], { group })}>Show workloads</a>
            <a href={linkTo(["traffic"], { group })}>Show traffic</a>
            <a href={linkTo(["services"])}>Show all groups</a>
          </>
        )}
      </h1>
      {view.total === 0 && address.query.size === 0 ? (
        <NoWorkloads />
      ) : (
        <>
          <Pager rows={view} path={["services"]} query={address.query} noun="services" />
          <Table
            caption="Services by Compose project, framework or namespace"
            rows={view.rows}
            columns={COLUMNS}
            keyOf={(row) => `${row.group}\n${row.name}`}
            nameOf={({ name }) => name}
            linkOf={({ link }) => `#/${link}`}
            commandOf={(row) => COMMANDS.service(`${row.name}.${row.group}`)}
            sections={{
              of: (row) => row.group,
              heading: (name) => {
                const summary = summaries.get(name);
                return summary === undefined ? <UserText text={name} /> : <GroupHeading group={summary} />;
              },
            }}
            empty="No matching services."
          />
        </>
      )}
    </>
  );
}

export function NoWorkloads() {
  return (
    <FirstStep title="No workloads yet" command={COMMANDS.firstWorkload()}>
      Containers appear here when they join a cluster network. To start a Compose project, run this command in its
      directory:
    </FirstStep>
  );
}

export const SERVICES: View = { title: "Services", subscriptions: (address) => [watchServices(address)], Body };
