import { useState } from "preact/hooks";
import {
  formatByteRate,
  formatBytes,
  formatPairPort,
  formatRate,
  formatSampledBytes,
  MIN_SAMPLED_BYTES,
} from "../../diagnosis/traffic/format.ts";
import { pairKey, weigh } from "../../diagnosis/traffic/pairs.ts";
import type { Counts, NodeTraffic, PairTraffic, TrafficParty, TrafficReport } from "../../diagnosis/traffic/report.ts";
import { linkTo } from "../address.ts";
import { formatTrafficCommand } from "../commands.ts";
import { LinkList, State, UserText } from "../state.tsx";
import { type Column, Table } from "../table.tsx";
import { formatParty } from "./parties.ts";
import type { Filter } from "./poll.ts";

export interface ReportProps {
  readonly report: TrafficReport;
  readonly filter: Filter;
}

export function linkToParty({ name }: TrafficParty, { minutes, node }: Filter): string {
  return linkTo(["traffic"], { service: name, node, minutes });
}

const SAMPLING_NOTE = `Packets are sampled, so amounts below ${formatBytes(MIN_SAMPLED_BYTES)} are omitted.`;
const MAX_PAIRS_SHOWN = 100;

function Dash() {
  return <span class="none">–</span>;
}

function Problems({ count, is }: { readonly count: number; readonly is: "failing" | "degraded" }) {
  return count === 0 ? <span class="none">0</span> : <State is={is}>{count.toLocaleString()}</State>;
}

/** With `seconds`, the columns include rates. The HTTP columns appear only if a load balancer had requests. */
export function listCountColumns(rows: readonly Counts[], { vip }: Filter, seconds?: number): Column<Counts>[] {
  const columns: Column<Counts>[] = [
    {
      head: "Successes",
      cell: ({ successes }) => successes.toLocaleString(),
      kind: "number",
      meaning: "The number of accepted TCP connections and of UDP flows.",
    },
    {
      head: "Failures",
      cell: ({ failures }) => <Problems count={failures} is="failing" />,
      kind: "number",
      meaning: "The number of TCP connection attempts that were refused or never answered.",
    },
    {
      head: "Denied",
      cell: ({ denied }) => <Problems count={denied} is="degraded" />,
      kind: "number",
      meaning: "The number of packets that a network policy refused.",
    },
    {
      head: "Bytes",
      cell: ({ sentBytes, receivedBytes }) => formatSampledBytes(sentBytes + receivedBytes) ?? <Dash />,
      kind: "number",
      meaning: `The estimated bytes in both directions, including IP headers. ${SAMPLING_NOTE}`,
    },
  ];
  if (seconds !== undefined)
    columns.push(
      {
        head: "Rate",
        cell: ({ successes, failures, requests }) => formatRate(successes + failures || requests, seconds),
        kind: "extra number",
        meaning: "The average rate of new connections, or of requests for a layer 7 backend.",
      },
      {
        head: "Throughput",
        cell: (counts) => formatByteRate(counts, seconds) ?? <Dash />,
        kind: "extra number",
        meaning: `The average bytes per second in both directions. ${SAMPLING_NOTE}`,
      },
    );
  if (rows.some(({ requests }) => requests > 0))
    columns.push(
      {
        head: "Requests",
        cell: ({ requests }) => requests.toLocaleString(),
        kind: "number",
        meaning: "The number of HTTP requests that a layer 7 load balancer answered.",
      },
      {
        head: "5xx",
        cell: ({ errors }) => <Problems count={errors} is="failing" />,
        kind: "number",
        meaning: "The number of HTTP responses with a 5xx status.",
      },
    );
  // A policy does not see the virtual IP, so its denials cannot be selected by one.
  return columns.filter(({ head }) => head !== "Denied" || vip === undefined);
}

const POLICY_COLUMN: Column<PairTraffic> = {
  head: "Denied by",
  cell: ({ policies = [] }) => (
    <LinkList links={policies.map((text) => ({ text, link: `policies/${encodeURIComponent(text)}` }))} />
  ),
  hasLinks: true,
  meaning: "The network policies that refused the traffic.",
};

/** The text equivalent of the service map. */
export function PairTable({ report: { pairs, other, seconds }, filter }: ReportProps) {
  const [showsAll, setShowsAll] = useState(false);
  const rows = showsAll ? pairs : pairs.slice(0, MAX_PAIRS_SHOWN);
  const columns: readonly Column<PairTraffic>[] = [
    {
      head: "Client",
      cell: ({ client }) => <UserText text={formatParty(client)} />,
      meaning: "The service, node or address that opened the connections.",
    },
    {
      head: "Server",
      cell: ({ server }) => <UserText text={formatParty(server)} />,
      link: ({ server }) => linkToParty(server, filter),
      meaning: "The service, node or address that received the connections.",
    },
    { head: "Port", cell: formatPairPort, kind: "extra code", meaning: "The protocol and the server's own port." },
    {
      head: "Virtual IP",
      cell: ({ vip }) => (vip === undefined ? <Dash /> : <UserText text={vip} />),
      kind: "extra",
      meaning: "The virtual IP that the client used.",
    },
    ...(pairs.some(({ policies }) => policies?.length) ? [POLICY_COLUMN] : []),
    ...listCountColumns(pairs, filter, seconds),
  ];
  return (
    <div>
      <Table
        caption="Clients and servers, problems first"
        rows={rows}
        columns={columns}
        keyOf={pairKey}
        nameOf={({ client, server }) => `${client.name} to ${server.name}`}
        linkOf={({ client }) => linkToParty(client, filter)}
        commandOf={() => formatTrafficCommand(filter)}
        empty="No matching traffic in this time. New traffic appears within 20 seconds."
      />
      {rows.length < pairs.length && (
        <button type="button" class="traffic-button" onClick={() => setShowsAll(true)}>
          Show all {pairs.length.toLocaleString()} pairs
        </button>
      )}
      {weigh(other) > 0 && (
        <p class="empty">
          Other pairs: {other.successes.toLocaleString()} successes, {other.failures.toLocaleString()} failures,{" "}
          {other.denied.toLocaleString()} denied.
        </p>
      )}
    </div>
  );
}

const MAX_NODES_SHOWN = 50;

export function NodeTable({ report: { nodes, seconds }, filter }: ReportProps) {
  const rows = nodes.toSorted((a, b) => weigh(b) - weigh(a)).slice(0, MAX_NODES_SHOWN);
  const columns: readonly Column<NodeTraffic>[] = [
    { head: "Node", cell: ({ name }) => <UserText text={name} />, meaning: "The node that recorded the traffic." },
    ...listCountColumns(rows, filter, seconds),
  ];
  return (
    <Table
      caption={`Traffic by the client's node${rows.length < nodes.length ? `, busiest ${rows.length} of ${nodes.length}` : ""}`}
      rows={rows}
      columns={columns}
      keyOf={({ id }) => id}
      nameOf={({ name }) => name}
      linkOf={({ id }) => linkTo(["traffic"], { ...filter, node: id })}
      commandOf={() => `${formatTrafficCommand(filter)} --by-node`}
      empty="No node is counting traffic."
    />
  );
}
