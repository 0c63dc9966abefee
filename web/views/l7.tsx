import { type Address, linkTo } from "../address.ts";
import type { L7Row, L7View } from "../api/shape.ts";
import { COMMANDS } from "../commands.ts";
import { findingLink, stateColumn } from "../findings.tsx";
import { LinkList, State, TruncatedList, UserText } from "../state.tsx";
import { createSubscription } from "../stream.ts";
import { type Column, Pager, Table } from "../table.tsx";
import { formatDate } from "../time.tsx";
import type { View, ViewProps } from "../view.ts";
import { listQuery } from "./list.ts";

const COLUMNS: readonly Column<L7Row>[] = [
  {
    head: "Application",
    cell: ({ backend }) => <UserText text={backend} />,
    sort: "name",
    meaning: "The HAProxy backend name.",
  },
  stateColumn("The most severe problem in HAProxy, the certificates, the tasks or the paths to them."),
  {
    head: "Routes",
    cell: ({ routes }) => <LinkList links={routes.slice(0, 3)} total={routes.length} />,
    hasLinks: true,
    sort: "routes",
    kind: "code",
    meaning: "The hostnames, paths and ports that route to the application.",
  },
  {
    head: "Servers",
    sort: "servers",
    cell: ({ ready, servers }) => (
      <>
        {ready} <span class="faint">of {servers}</span>
      </>
    ),
    kind: "number",
    meaning: "The number of tasks that accept new connections and have no known fault, out of the total.",
  },
  {
    head: "Tasks",
    cell: ({ tasks, taskCount }) => <LinkList links={tasks} total={taskCount} />,
    hasLinks: true,
    kind: "extra",
    meaning: "The tasks that serve requests.",
  },
  {
    head: "Pool",
    cell: ({ pool }) => <UserText text={pool} />,
    kind: "extra",
    sort: "pool",
    meaning: "The load balancer pool.",
  },
];

const watchL7 = ({ query }: Address) => createSubscription("l7", listQuery(query));

function Body({ address, answers }: ViewProps) {
  const view = answers.of(watchL7(address));
  if (view === undefined) return null;
  return (
    <>
      <h1>Layer 7</h1>
      {view.problems.map(({ object, problem, remedy }) => (
        <p class="problem-notice" key={`${object} ${problem}`}>
          <State is="degraded">
            <UserText text={`${object}: ${problem}; ${remedy}`} />
          </State>
        </p>
      ))}
      <Pager rows={view} path={["l7"]} query={address.query} noun="applications" />
      <Table
        caption="Applications served by this node"
        sorting={address}
        linkOf={({ pool, backend }) => linkTo(["l7", pool, backend])}
        rows={view.rows}
        columns={COLUMNS}
        keyOf={({ pool, backend }) => `${pool} ${backend}`}
        nameOf={({ backend }) => backend}
        commandOf={COMMANDS.l7}
        empty="No matching applications."
      />
      <Certificates {...view} />
    </>
  );
}

function Certificates({ certificates }: L7View) {
  if (certificates.length === 0) return null;
  return (
    <Table
      caption="TLS certificates, earliest expiry first"
      rows={certificates}
      columns={[
        {
          head: "Names",
          cell: ({ names }) => <TruncatedList texts={names} />,
          meaning: "The hostnames that the certificate covers.",
        },
        {
          head: "Expires",
          cell: ({ until, condition }) => <State is={condition}>{formatDate(until)}</State>,
          link: findingLink,
          meaning: "Clients reject the certificate after this time.",
        },
        { head: "File", cell: ({ file }) => file, kind: "extra code", meaning: "The certificate's source file." },
      ]}
      keyOf={({ file }) => file}
      nameOf={({ file }) => file}
      commandOf={COMMANDS.l7}
      empty=""
    />
  );
}

export const L7: View = { title: "Layer 7", subscriptions: (address) => [watchL7(address)], Body };
