import type { L7Row, L7View } from "../../api/ui/shape.ts";
import type { Address } from "../address.ts";
import { COMMANDS } from "../commands.ts";
import { State, TruncatedList, UserText } from "../state.tsx";
import { createSubscription } from "../stream.ts";
import { type Column, Pager, Table } from "../table.tsx";
import { formatDate } from "../time.tsx";
import type { View, ViewProps } from "../view.ts";
import { listQuery } from "./list.ts";

const COLUMNS: readonly Column<L7Row>[] = [
  { head: "Application", cell: ({ backend }) => <UserText text={backend} />, meaning: "The HAProxy backend name." },
  {
    head: "State",
    cell: ({ condition, state }) => <State is={condition}>{state}</State>,
    meaning: "Whether the running HAProxy process can route requests to the application.",
  },
  {
    head: "Routes",
    cell: ({ reachedBy }) => <TruncatedList texts={reachedBy} />,
    kind: "code",
    meaning: "The hostnames, paths and ports that route to the application.",
  },
  {
    head: "Servers",
    cell: ({ ready, servers }) => (
      <>
        {ready} <span class="faint">of {servers}</span>
      </>
    ),
    kind: "number",
    meaning: "The number of tasks that accept new connections, out of the total.",
  },
  {
    head: "Tasks",
    cell: ({ tasks }) => <TruncatedList texts={tasks} maxItems={2} />,
    kind: "extra",
    meaning: "The tasks that serve requests.",
  },
  { head: "Pool", cell: ({ pool }) => <UserText text={pool} />, kind: "extra", meaning: "The load balancer pool." },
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
        caption="Applications served by this node, problems first"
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
      caption="TLS certificates"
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
