import type { Address } from "../address.ts";
import type { L7RouteView, ServerRow } from "../api/shape-l7.ts";
import { COMMANDS } from "../commands.ts";
import { CoverageNotes } from "../coverage.tsx";
import { Command } from "../explain.tsx";
import { Findings, stateColumn, VerdictText } from "../findings.tsx";
import { LinkList, State, UserText } from "../state.tsx";
import { createSubscription } from "../stream.ts";
import { type Column, Table } from "../table.tsx";
import type { View, ViewProps } from "../view.ts";
import { CertificateTable } from "./certificates.tsx";
import { L7Problems } from "./l7.tsx";

/** The path is `l7/URL` or `l7/POOL/BACKEND`. */
const watchRoute = ({ parts: [first = "", backend] }: Address) =>
  createSubscription("route", backend === undefined ? { url: first } : { pool: first, backend });

const COLUMNS: readonly Column<ServerRow>[] = [
  { head: "Server", cell: ({ address }) => address, kind: "code", meaning: "The server's address and port." },
  stateColumn("The server's state in HAProxy, and the findings about its task and the path to it."),
  { head: "Weight", cell: ({ weight }) => weight, kind: "number", meaning: "The relative share of new requests." },
  {
    head: "Workload",
    cell: ({ task }) => <LinkList links={[task]} />,
    hasLinks: true,
    meaning: "The server's workload.",
  },
];

function Body({ address, answers }: ViewProps) {
  const view = answers.of(watchRoute(address));
  if (view === undefined) return null;
  const [url = "", backend] = address.parts;
  const name = backend === undefined ? url : (view.applications[0]?.name ?? backend);
  return (
    <>
      <h1>
        <UserText text={name} /> <VerdictText condition={view.condition} state={view.state} />
      </h1>
      <CoverageNotes coverage={view.coverage} />
      <Findings all={view.findings} />
      <L7Problems all={view.problems} />
      {view.trace !== undefined && <Trace {...view.trace} url={name} />}
      {view.applications.map((application) => (
        <Application key={`${application.pool} ${application.backend}`} {...application} />
      ))}
      {view.certificates.length > 0 && <CertificateTable rows={view.certificates} />}
    </>
  );
}

function Trace({ node, hops, url }: NonNullable<L7RouteView["trace"]> & { readonly url: string }) {
  const broken = hops.find(({ ok }) => !ok);
  return (
    <section class="chain">
      <h2>
        {broken === undefined ? "Route through HAProxy" : `The request fails at the ${broken.hop} hop`} on{" "}
        <UserText text={node} />
      </h2>
      <ol>
        {hops.map((each) => (
          <li key={`${each.hop} ${each.text}`} class={each === broken ? "broken" : undefined}>
            <State is={each.ok ? "ok" : "failing"}>{each.hop}</State>
            <UserText text={each.text} />
          </li>
        ))}
      </ol>
      <p>
        <Command text={COMMANDS.traceUrl(url)} />
      </p>
    </section>
  );
}

function Application(application: L7RouteView["applications"][number]) {
  const { name, pool, backend, isServed, routes, nodes, serverRows, servers, workloads } = application;
  const shown = serverRows.length < servers ? `, first ${serverRows.length} of ${servers}` : "";
  return (
    <>
      <dl class="facts" aria-label={`Details of ${name}`}>
        <dt>{isServed ? "Routes" : "Requested hostnames"}</dt>
        <dd class="code">
          <LinkList links={routes} />
        </dd>
        <dt>{isServed ? "Served by" : "Workloads"}</dt>
        <dd>{isServed ? <LinkList {...nodes} /> : <LinkList links={workloads} total={servers} />}</dd>
        {isServed && (
          <>
            <dt>Backend</dt>
            <dd>
              <UserText text={`${backend} in pool ${pool}`} />
            </dd>
          </>
        )}
      </dl>
      {isServed && (
        <Table
          caption={`Servers of ${name}${shown}`}
          rows={serverRows}
          columns={COLUMNS}
          keyOf={({ address }) => address}
          nameOf={({ address }) => address}
          commandOf={COMMANDS.l7}
          empty={`${name} has no running tasks.`}
        />
      )}
    </>
  );
}

export const ROUTE: View = { title: "Layer 7", subscriptions: (address) => [watchRoute(address)], Body };
