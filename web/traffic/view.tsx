import { formatByteRate, formatRate } from "../../diagnosis/traffic/format.ts";
import type { TrafficReport } from "../../diagnosis/traffic/report.ts";
import { linkTo } from "../address.ts";
import { navigate } from "../navigate.ts";
import { UserText } from "../state.tsx";
import { formatAge } from "../time.tsx";
import type { View, ViewProps } from "../view.ts";
import { Charts, Gaps } from "./charts.tsx";
import { ServiceMap } from "./map.tsx";
import { formatParty, isBackground } from "./parties.ts";
import { type Filter, useTraffic } from "./poll.ts";
import { NodeTable, PairTable } from "./tables.tsx";

const PARAMETERS = ["service", "direction", "node", "vip", "protocol", "minutes"] as const;
const PERIODS = [
  ["1 min", "1"],
  ["5 min", undefined],
  ["15 min", "15"],
  ["1 hour", "60"],
] as const;
const DIRECTIONS = [
  ["Both", undefined],
  ["Incoming", "in"],
  ["Outgoing", "out"],
] as const;

function Body({ address, frame }: ViewProps) {
  const filter: Filter = Object.fromEntries(PARAMETERS.map((name) => [name, address.query.get(name) || undefined]));
  const group = address.query.get("group") || undefined;
  const polled = useTraffic(filter, frame?.dnsAddresses);
  const { report } = polled;
  const { service, vip, node, minutes } = filter;
  const nodeName =
    [...(report?.nodes ?? []), ...(report?.incomplete ?? [])].find(({ id }) => id === node)?.name ?? node;
  const parties = report?.pairs.flatMap(({ client, server }) => [client, server]);
  const balancer = parties?.find(({ kind, name }) => kind === "balancer" && name === service);
  const scope = [
    service && `of ${balancer === undefined ? service : formatParty(balancer)}`,
    vip && `through ${vip}`,
    nodeName && `from clients on ${nodeName}`,
  ];
  return (
    <>
      <h1>
        <UserText text={["Traffic", ...scope].filter(Boolean).join(" ")} />
        {service !== undefined && <a href={linkTo(["tasks"], { search: service })}>Show workloads</a>}
        {scope.some(Boolean) && <a href={linkTo(["traffic"], { minutes })}>Show all traffic</a>}
      </h1>
      <div class="traffic-controls">
        <ServicePicker report={report} filter={filter} />
        {service !== undefined && <Choice label="Direction" name="direction" options={DIRECTIONS} filter={filter} />}
        <Choice label="Period" name="minutes" options={PERIODS} filter={filter} group={group} />
        {report !== undefined && report.nodes.length > 0 && <Totals report={report} />}
      </div>
      <Gaps {...polled} />
      {report !== undefined && (
        <>
          {!report.pairs.every(isBackground) && <ServiceMap report={report} filter={filter} group={group} />}
          <section class="traffic">
            <Charts report={report} filter={filter} />
          </section>
          <PairTable report={report} filter={filter} />
          {node === undefined && <NodeTable report={report} filter={filter} />}
        </>
      )}
    </>
  );
}

function ServicePicker({ report, filter }: { readonly report: TrafficReport | undefined; readonly filter: Filter }) {
  const names = new Set(report?.pairs.flatMap(({ client, server }) => [client.name, server.name]));
  return (
    <>
      {/* The key resets the field after navigation, and a refresh leaves typed text unchanged. */}
      <input
        key={filter.service}
        type="search"
        list="traffic-services"
        aria-label="Focus on a service"
        placeholder="Focus on a service"
        defaultValue={filter.service ?? ""}
        onChange={({ currentTarget }) => {
          navigate(linkTo(["traffic"], { ...filter, service: currentTarget.value.trim(), direction: undefined }));
        }}
      />
      <datalist id="traffic-services">
        {[...names].sort().map((name) => (
          <option key={name} value={name} />
        ))}
      </datalist>
    </>
  );
}

interface ChoiceProps {
  readonly label: string;
  readonly name: keyof Filter;
  readonly options: readonly (readonly [text: string, value: string | undefined])[];
  readonly filter: Filter;
  readonly group?: string | undefined;
}

function Choice({ label, name, options, filter, group }: ChoiceProps) {
  return (
    <ul class="choice" aria-label={label}>
      {options.map(([text, value]) => (
        <li key={text}>
          <a
            href={linkTo(["traffic"], { ...filter, group, [name]: value })}
            aria-current={filter[name] === value ? "true" : undefined}
          >
            {text}
          </a>
        </li>
      ))}
    </ul>
  );
}

function Totals({ report: { total, seconds, nodes } }: { readonly report: TrafficReport }) {
  const throughput = formatByteRate(total, seconds);
  const source = nodes.length === 1 ? "1 node" : `${nodes.length} nodes`;
  return (
    <p class="totals">
      <span>
        <b>{formatRate(total.successes, seconds)}</b> successes
      </span>
      <span>
        <b>{formatRate(total.failures, seconds)}</b> failures
      </span>
      {throughput !== undefined && <b>{throughput}</b>}
      <span class="faint">
        last {formatAge(seconds * 1000)}, {source}
      </span>
    </p>
  );
}

export const TRAFFIC: View = { title: "Traffic", subscriptions: () => [], Body };
