import type { Address } from "../address.ts";
import type { CertificateRow } from "../api/shape-l7.ts";
import { COMMANDS } from "../commands.ts";
import { CoverageNotes } from "../coverage.tsx";
import { FirstStep } from "../empty.tsx";
import { stateColumn } from "../findings.tsx";
import { LinkList, UserText } from "../state.tsx";
import { createSubscription } from "../stream.ts";
import { type Column, Pager, Table } from "../table.tsx";
import { formatDate } from "../time.tsx";
import type { View, ViewProps } from "../view.ts";
import { listQuery } from "./list.ts";

const formatText = (text: string) => (text === "" ? <span class="none">–</span> : <UserText text={text} />);
const formatOptionalDate = (at: number | undefined) => formatText(at === undefined ? "" : formatDate(at));

const COLUMNS: readonly Column<CertificateRow>[] = [
  { head: "Hostname", cell: ({ name }) => formatText(name), sort: "name", meaning: "The name that clients request." },
  stateColumn("The certificate's state on the listed nodes, with the cause of a failure."),
  {
    head: "Expires",
    cell: ({ until }) => formatOptionalDate(until),
    sort: "expires",
    meaning: "Clients reject the certificate after this time.",
  },
  {
    head: "Renewal",
    cell: ({ renewAt }) => formatOptionalDate(renewAt),
    kind: "extra",
    meaning: "The time of the next automatic order. Certificate files are not renewed.",
  },
  { head: "Source", cell: ({ source }) => formatText(source), meaning: "ACME, or the name of the certificate file." },
  {
    head: "Nodes",
    cell: ({ nodes }) => <LinkList {...nodes} />,
    hasLinks: true,
    meaning: "The nodes whose load balancers have the certificate in this state.",
  },
];

export function CertificateTable(props: { readonly rows: readonly CertificateRow[]; readonly sorting?: Address }) {
  return (
    <Table
      {...props}
      caption={props.sorting === undefined ? "TLS certificates" : "TLS certificates, problems first, then by expiry"}
      columns={COLUMNS}
      keyOf={({ key }) => key}
      nameOf={({ name, source }) => name || source}
      commandOf={COMMANDS.certificates}
      empty="No matching certificates."
    />
  );
}

const watchCertificates = ({ query }: Address) => createSubscription("certificates", listQuery(query));

function Body({ address, answers }: ViewProps) {
  const view = answers.of(watchCertificates(address));
  if (view === undefined) return null;
  const { coverage } = view;
  const isEmpty = view.total === 0 && address.query.size === 0;
  return (
    <>
      <h1>Certificates</h1>
      <CoverageNotes coverage={coverage} />
      {isEmpty && !coverage.isPending && coverage.gaps.length === 0 && (
        <FirstStep title="No certificates yet" command={COMMANDS.firstBalancer()}>
          A load balancer can order a certificate for each hostname that it routes. To enable both, run:
        </FirstStep>
      )}
      {!isEmpty && (
        <>
          <Pager rows={view} path={["certificates"]} query={address.query} noun="certificates" />
          <CertificateTable rows={view.rows} sorting={address} />
        </>
      )}
    </>
  );
}

export const CERTIFICATES: View = {
  title: "Certificates",
  subscriptions: (address) => [watchCertificates(address)],
  Body,
};
