import { type Address, linkTo } from "../address.ts";
import type { RuleRow } from "../api/shape-policy.ts";
import { COMMANDS } from "../commands.ts";
import { CoverageNotes } from "../coverage.tsx";
import { Command } from "../explain.tsx";
import { LinkList, TruncatedList, UserText } from "../state.tsx";
import { createSubscription } from "../stream.ts";
import { type Column, Pager, Table } from "../table.tsx";
import type { View, ViewProps } from "../view.ts";
import { Denials } from "./denials.tsx";
import { listQuery } from "./list.ts";
import { Mode } from "./policies.tsx";
import { WorkloadTable } from "./workloads.tsx";

const readName = ({ parts: [name = ""] }: Address): string => name;
const watchPolicy = (address: Address) => createSubscription("policy", { name: readName(address) });
const watchSelected = (address: Address) =>
  createSubscription("tasks", { ...listQuery(address.query), policy: readName(address) });

const nameRule = ({ direction, number }: RuleRow): string => `${direction} ${number}`;

const COLUMNS: readonly Column<RuleRow>[] = [
  { head: "Rule", cell: nameRule, meaning: "The rule's direction and position in the document." },
  {
    head: "Peers",
    cell: ({ direction, peers }) => (
      <>
        <span class="faint">{direction === "ingress" ? "from " : "to "}</span>
        <LinkList links={peers} />
      </>
    ),
    hasLinks: true,
    kind: "code",
    meaning: "The clients of an ingress rule, or the servers of an egress rule. One of them must match.",
  },
  {
    head: "Ports",
    cell: ({ ports }) => <TruncatedList texts={ports} maxItems={ports.length} />,
    kind: "code",
    meaning: "The server's container ports that the rule allows.",
  },
];

function Body({ address, answers }: ViewProps) {
  const view = answers.of(watchPolicy(address));
  const workloads = answers.of(watchSelected(address));
  if (view === undefined) return null;
  const { policy, denials } = view;
  if (policy === undefined)
    return (
      <p class="empty">
        This policy does not exist. <a href={linkTo(["policies"])}>All policies</a>
      </p>
    );
  const { name, description, mode, selector, rules } = policy;
  return (
    <>
      <div>
        <h1>
          <UserText text={name} /> <Mode mode={mode} />
        </h1>
        {description !== undefined && (
          <p class="faint">
            <UserText text={description} />
          </p>
        )}
      </div>
      <dl class="facts" aria-label="Policy details">
        <dt>Selects</dt>
        <dd class="code">
          <UserText text={selector} />
        </dd>
        <dt>Ingress</dt>
        <dd>{policy.ingress}</dd>
        <dt>Egress</dt>
        <dd>{policy.egress}</dd>
      </dl>
      {rules.length > 0 && (
        <Table
          caption="Allowed connections"
          rows={rules}
          columns={COLUMNS}
          keyOf={nameRule}
          nameOf={nameRule}
          commandOf={() => COMMANDS.policy(name)}
          empty=""
        />
      )}
      {denials !== undefined && <Denials list={denials} command={COMMANDS.policyDenials(name)} />}
      {workloads?.coverage !== undefined && <CoverageNotes coverage={workloads.coverage} />}
      {workloads?.coverage?.isPending === false && (
        <section>
          <h2>Selected workloads</h2>
          <Pager rows={workloads} path={["policies", name]} query={address.query} noun="workloads" />
          <WorkloadTable address={address} workloads={workloads} caption={`Workloads that ${name} selects`} />
        </section>
      )}
      <details class="document">
        <summary>Show the document</summary>
        <pre class="code">{policy.document}</pre>
        <Command text={COMMANDS.policy(name)} />
      </details>
    </>
  );
}

export const POLICY: View = {
  title: "Policy",
  subscriptions: (address) => [watchPolicy(address), watchSelected(address)],
  Body,
};
