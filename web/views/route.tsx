import type { Address } from "../address.ts";
import type { Hop, L7RouteView, ServerRow } from "../api/shape.ts";
import { COMMANDS } from "../commands.ts";
import { Command } from "../explain.tsx";
import { Findings, stateColumn, VerdictText } from "../findings.tsx";
import { LinkList, State, UserText } from "../state.tsx";
import { createSubscription } from "../stream.ts";
import { type Column, Table } from "../table.tsx";
import type { View, ViewProps } from "../view.ts";

/** The path is `l7/URL` or `l7/POOL/BACKEND`. */
const watchRoute = ({ parts: [first = "", backend] }: Address) =>
  createSubscription("route", backend === undefined ? { url: first } : { pool: first, backend });

const COLUMNS: readonly Column<ServerRow>[] = [
  { head: "Server", cell: ({ address }) => address, kind: "code", meaning: "The server's address and port." },
  stateColumn("The server's state in HAProxy, and the findings about its task and the path to it."),
  { head: "Weight", cell: ({ weight }) => weight, kind: "number", meaning: "The relative share of new requests." },
  { head: "Task", cell: ({ task }) => <LinkList links={[task]} />, hasLinks: true, meaning: "The server's task." },
];

function Body({ address, answers }: ViewProps) {
  const view = answers.of(watchRoute(address));
  if (view === undefined) return null;
  const name = address.parts.at(-1) ?? "";
  return (
    <>
      <h1>
        <UserText text={name} /> <VerdictText condition={view.condition} state={view.state} />
      </h1>
      <Findings all={view.findings} />
      {view.hops.length > 0 && <Trace hops={view.hops} url={name} />}
      {view.applications.map((application) => (
        <Application key={`${application.pool} ${application.backend}`} {...application} />
      ))}
    </>
  );
}

function Trace({ hops, url }: { readonly hops: readonly Hop[]; readonly url: string }) {
  const broken = hops.find(({ ok }) => !ok);
  return (
    <section class="chain">
      <h2>{broken === undefined ? "Route through HAProxy" : `The request fails at the ${broken.hop} hop`}</h2>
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

function Application({ pool, backend, routes, serverRows, servers }: L7RouteView["applications"][number]) {
  const shown = serverRows.length < servers ? `, first ${serverRows.length} of ${servers}` : "";
  return (
    <section>
      <Table
        caption={`Servers of ${backend} in pool ${pool}${shown}`}
        rows={serverRows}
        columns={COLUMNS}
        keyOf={({ address }) => address}
        nameOf={({ address }) => address}
        commandOf={COMMANDS.l7}
        empty={`${backend} has no running tasks.`}
      />
      <p>
        <span class="faint">Routes: </span>
        <LinkList links={routes} />
      </p>
    </section>
  );
}

export const ROUTE: View = { title: "Layer 7", subscriptions: (address) => [watchRoute(address)], Body };
