import { type Address, linkTo } from "../address.ts";
import type { PolicyRow } from "../api/shape-policy.ts";
import { COMMANDS } from "../commands.ts";
import { CoverageNotes } from "../coverage.tsx";
import { FirstStep } from "../empty.tsx";
import { formatCount, State, UserText } from "../state.tsx";
import { createSubscription } from "../stream.ts";
import { type Column, Pager, Table } from "../table.tsx";
import { Age } from "../time.tsx";
import type { View, ViewProps } from "../view.ts";
import { listQuery } from "./list.ts";

export function Mode({ mode }: Pick<PolicyRow, "mode">) {
  return <State is={mode === "enforce" ? "ok" : "unknown"}>{mode}</State>;
}

function RuleCount({ text }: { readonly text: string }) {
  return <span class={text === "unrestricted" ? "faint" : undefined}>{text}</span>;
}

const COLUMNS: readonly Column<PolicyRow>[] = [
  { head: "Policy", cell: ({ name }) => <UserText text={name} />, sort: "name", meaning: "The policy's name." },
  {
    head: "Mode",
    cell: Mode,
    sort: "mode",
    kind: "verdict-cell",
    meaning: "An enforced policy refuses connections. An audit policy only records those that it would refuse.",
  },
  {
    head: "Selects",
    cell: ({ selector }) => <UserText text={selector} />,
    kind: "code",
    meaning: "The selector for the workloads that the policy applies to.",
  },
  {
    head: "Workloads",
    cell: ({ selected }) => (selected === 0 ? <State is="degraded">0</State> : (selected?.toLocaleString() ?? "…")),
    sort: "selected",
    kind: "number",
    meaning: "The number of workloads that the selector matches. A policy that selects none has no effect.",
  },
  {
    head: "Ingress",
    cell: ({ ingress }) => <RuleCount text={ingress} />,
    meaning: "The rules that allow connections to the selected workloads. A closed direction allows none.",
  },
  {
    head: "Egress",
    cell: ({ egress }) => <RuleCount text={egress} />,
    meaning: "The rules that allow connections from the selected workloads. A closed direction allows none.",
  },
  {
    head: "Denials",
    cell: ({ denials }) =>
      denials === undefined ? (
        <span class="none">–</span>
      ) : (
        <>
          {formatCount(denials.count, "path")}
          <span class="faint">
            , last <Age at={denials.lastAt} /> ago
          </span>
        </>
      ),
    sort: "denied",
    meaning: "The combinations of client, server and port that the policy has refused or audited within 30 days.",
    command: ({ name }) => COMMANDS.policyDenials(name),
  },
];

const watchPolicies = ({ query }: Address) => createSubscription("policies", listQuery(query));

function Body({ address, answers }: ViewProps) {
  const view = answers.of(watchPolicies(address));
  if (view === undefined) return null;
  return (
    <>
      <h1>Policies</h1>
      <CoverageNotes coverage={view.coverage} />
      {view.total === 0 && address.query.size === 0 ? (
        <FirstStep title="No policies yet" command={COMMANDS.firstPolicy()}>
          A network policy limits the connections to and from the workloads that it selects. Save the example in a file,
          edit it, and run <code>dcos-net policy apply FILE</code>.
        </FirstStep>
      ) : (
        <>
          <Pager rows={view} path={["policies"]} query={address.query} noun="policies" />
          <Table
            caption="Network policies"
            sorting={address}
            rows={view.rows}
            columns={COLUMNS}
            keyOf={({ name }) => name}
            nameOf={({ name }) => name}
            linkOf={({ name }) => linkTo(["policies", name])}
            commandOf={COMMANDS.policies}
            empty="No matching policies."
          />
        </>
      )}
    </>
  );
}

export const POLICIES: View = { title: "Policies", subscriptions: (address) => [watchPolicies(address)], Body };
