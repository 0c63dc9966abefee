import type { DenialList, DenialRow } from "../api/shape.ts";
import { CoverageNotes } from "../coverage.tsx";
import { LinkList } from "../state.tsx";
import { type Column, Table } from "../table.tsx";
import { Age } from "../time.tsx";

const COLUMNS: readonly Column<DenialRow>[] = [
  {
    head: "Client",
    cell: ({ client }) => <LinkList links={[client]} />,
    meaning: "The service, node or address that opened the connection.",
  },
  {
    head: "Server",
    cell: ({ server }) => <LinkList links={[server]} />,
    hasLinks: true,
    meaning: "The service, node or address that the client tried to reach.",
  },
  { head: "Port", cell: ({ port }) => port, kind: "code", meaning: "The protocol and the server's own port." },
  {
    head: "Outcome",
    cell: ({ outcome }) => outcome,
    meaning: "An enforced policy refuses the connection. An audit policy only records it.",
  },
  {
    head: "Direction",
    cell: ({ direction }) => direction,
    kind: "extra",
    meaning: "Ingress rules apply to the server, and egress rules to the client.",
  },
  {
    head: "Policies",
    cell: ({ policies }) => <LinkList links={policies.slice(0, 3)} total={policies.length} />,
    hasLinks: true,
    meaning: "The policies that selected the workload, and had no rule that allows the connection.",
  },
  {
    head: "Count",
    cell: ({ count }) => count.toLocaleString(),
    kind: "number",
    meaning: "The number of refused packets, or of audited connections.",
  },
  {
    head: "Last seen",
    cell: ({ lastAt }) => (
      <>
        <Age at={lastAt} /> ago
      </>
    ),
    kind: "number",
    meaning: "The time of the last counted packet. Denials are kept for 30 days.",
  },
];

/** `command` lists the same denials. */
export function Denials({ list, command }: { readonly list: DenialList; readonly command: string }) {
  const { rows, total, coverage } = list;
  return (
    <section>
      {rows.length === 0 && <h2>Recent denials</h2>}
      {(rows.length > 0 || !coverage.isPending) && (
        <Table
          caption={`Recent denials${rows.length < total ? `, latest ${rows.length} of ${total.toLocaleString()}` : ""}`}
          rows={rows}
          columns={COLUMNS}
          keyOf={({ key }) => key}
          nameOf={({ client, server }) => `${client.text} to ${server.text}`}
          commandOf={() => command}
          empty={coverage.gaps.length === 0 ? "No denials." : "No denials on the nodes that responded."}
        />
      )}
      <CoverageNotes coverage={coverage} />
    </section>
  );
}
