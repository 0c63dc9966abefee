import { type Address, linkTo } from "../address.ts";
import type { L7Problem, L7Row } from "../api/shape-l7.ts";
import { COMMANDS } from "../commands.ts";
import { CoverageNotes } from "../coverage.tsx";
import { FirstStep } from "../empty.tsx";
import { Remedy, stateColumn, VerdictText } from "../findings.tsx";
import { LinkList, State, UserText } from "../state.tsx";
import { createSubscription } from "../stream.ts";
import { type Column, Pager, Table } from "../table.tsx";
import type { View, ViewProps } from "../view.ts";
import { listQuery } from "./list.ts";

const FIRST_ROUTE = "docker run --detach --network dcos --label HAPROXY_0_VHOST=www.example.com nginx";

const COLUMNS: readonly Column<L7Row>[] = [
  {
    head: "Application",
    cell: ({ name }) => <UserText text={name} />,
    sort: "name",
    meaning: "The service whose labels or pool definition request the routes.",
  },
  stateColumn("The most severe problem in the labels, HAProxy, the certificates, the tasks or the paths to them."),
  {
    head: "Routes",
    cell: ({ routes }) => <LinkList links={routes.slice(0, 3)} total={routes.length} />,
    hasLinks: true,
    sort: "routes",
    kind: "code",
    meaning: "The hostnames, paths and ports that route to the application, or that its labels request.",
  },
  {
    head: "Certificate",
    cell: ({ certificate }) => (certificate === undefined ? <span class="none">–</span> : VerdictText(certificate)),
    link: ({ certificate }) => certificate && linkTo(["certificates"], { search: certificate.name }),
    meaning: "The worst state among the TLS certificates of the application's hostnames.",
    command: COMMANDS.certificates,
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
    head: "Served by",
    cell: ({ nodes }) => <LinkList {...nodes} />,
    hasLinks: true,
    meaning: "The nodes whose load balancers serve the application.",
  },
  {
    head: "Pool",
    cell: ({ pool, isServed }) => (isServed ? <UserText text={pool} /> : <span class="none">–</span>),
    kind: "extra",
    sort: "pool",
    meaning: "The load balancer pool.",
  },
];

const watchL7 = ({ query }: Address) => createSubscription("l7", listQuery(query));

function Body({ address, answers }: ViewProps) {
  const view = answers.of(watchL7(address));
  if (view === undefined) return null;
  const { balancers, coverage, total } = view;
  const isEmpty = total === 0 && address.query.size === 0;
  return (
    <>
      <div>
        <h1>Layer 7</h1>
        {balancers.total > 0 && (
          <p class="faint">
            Load balancers on <LinkList {...balancers} />
          </p>
        )}
      </div>
      <CoverageNotes coverage={coverage} />
      <L7Problems all={view.problems} />
      {balancers.total === 0 && (
        <FirstStep title="No node runs a load balancer" command={COMMANDS.firstBalancer()}>
          A load balancer routes HTTP and HTTPS requests to containers by hostname. Run this command on each node that
          receives requests:
        </FirstStep>
      )}
      {isEmpty && balancers.total > 0 && !coverage.isPending && coverage.gaps.length === 0 && (
        <FirstStep title="No routes yet" command={FIRST_ROUTE}>
          To route a hostname to a container, give the container a hostname label:
        </FirstStep>
      )}
      {!isEmpty && (
        <>
          <Pager rows={view} path={["l7"]} query={address.query} noun="applications" />
          <Table
            caption="Applications in the cluster, problems first"
            sorting={address}
            linkOf={({ pool, backend }) => linkTo(["l7", pool, backend])}
            rows={view.rows}
            columns={COLUMNS}
            keyOf={({ pool, backend }) => `${pool} ${backend}`}
            nameOf={({ name }) => name}
            commandOf={COMMANDS.l7}
            empty="No matching applications."
          />
        </>
      )}
    </>
  );
}

/** Lists the labels and settings that a load balancer cannot apply, with their fixes. */
export function L7Problems({ all }: { readonly all: readonly L7Problem[] }) {
  if (all.length === 0) return null;
  return (
    <ol class="problems" aria-label="Configuration problems">
      {all.map(({ object, problem, remedy, nodes }) => (
        <li key={`${object} ${problem}`}>
          <State is="degraded">not applied</State>
          <div>
            <p>
              <strong>
                <UserText text={object} />
              </strong>
              : <UserText text={problem} />
            </p>
            <Remedy text={remedy} />
            <p class="faint">
              Reported by <LinkList {...nodes} />
            </p>
          </div>
        </li>
      ))}
    </ol>
  );
}

export const L7: View = { title: "Layer 7", subscriptions: (address) => [watchL7(address)], Body };
