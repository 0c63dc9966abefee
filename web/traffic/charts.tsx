import { formatBytes, formatMissingNodes } from "../../diagnosis/traffic/format.ts";
import type { Counts, TrafficReport } from "../../diagnosis/traffic/report.ts";
import { formatTrafficCommand } from "../commands.ts";
import { CoverageNotes } from "../coverage.tsx";
import { lazy } from "../lazy.ts";
import { State } from "../state.tsx";
import { Table } from "../table.tsx";
import { formatTime } from "../time.tsx";
import { Chart, type ChartKind } from "./chart.tsx";
import type { Filter, Polled } from "./poll.ts";
import { listCountColumns } from "./tables.tsx";

const getCompactFormat = lazy(
  () => new Intl.NumberFormat(undefined, { notation: "compact", maximumSignificantDigits: 3 }),
);
const format = (count: number): string => (count < 100_000 ? count.toLocaleString() : getCompactFormat().format(count));

const CHARTS: readonly (ChartKind & { readonly isShown?: (minute: Counts) => boolean })[] = [
  {
    title: "Successes per minute",
    series: [{ label: "successes", tone: "success", value: ({ successes }) => successes }],
    format,
  },
  {
    title: "Failures per minute",
    series: [{ label: "failures", tone: "failure", value: ({ failures }) => failures }],
    format,
  },
  // A denied TCP connection is also a failure, so the two cannot be stacked.
  {
    title: "Denied per minute",
    series: [{ label: "packets", tone: "denial", value: ({ denied }) => denied }],
    format,
    isShown: ({ denied }) => denied > 0,
  },
  {
    title: "Bytes per minute",
    series: [
      { label: "to clients", tone: "received", value: ({ receivedBytes }) => receivedBytes },
      { label: "to servers", tone: "sent", value: ({ sentBytes }) => sentBytes },
    ],
    format: formatBytes,
  },
  {
    title: "HTTP requests per minute",
    series: [
      { label: "with status 5xx", tone: "failure", value: ({ errors }) => errors },
      { label: "other", tone: "success", value: ({ requests, errors }) => requests - errors },
    ],
    format,
    isShown: ({ requests }) => requests > 0,
  },
];

/** The last hour as charts, and the same values as a table. */
export function Charts({ report: { history }, filter }: { readonly report: TrafficReport; readonly filter: Filter }) {
  if (history.length === 0) return null;
  const kinds = CHARTS.filter(({ isShown }) => isShown === undefined || history.some(isShown));
  const formatMinute = ({ at }: { readonly at: string }): string => formatTime(Date.parse(at));
  return (
    <>
      <div class="charts">
        {kinds.map((kind) => (
          <Chart key={kind.title} kind={kind} history={history} />
        ))}
      </div>
      <details class="minutes">
        <summary>Show the charts as a table</summary>
        <Table
          caption="Traffic per minute; the latest minute is incomplete"
          rows={history.toReversed()}
          columns={[
            { head: "Minute", cell: formatMinute, meaning: "The start of the minute." },
            ...listCountColumns(history, filter),
          ]}
          keyOf={({ at }) => at}
          nameOf={formatMinute}
          commandOf={() => `${formatTrafficCommand(filter)} --history`}
          empty="No traffic."
        />
      </details>
    </>
  );
}

/** States why the figures are missing, outdated or incomplete. */
export function Gaps({ report, problem }: Polled) {
  if (report === undefined && problem === undefined) return <p class="empty">Querying the nodes…</p>;
  return (
    <>
      {problem !== undefined && (
        <p class="problem-notice">
          <State is="failing">
            {report === undefined ? "Cannot read the traffic" : "The figures are outdated"}: {problem}
          </State>
        </p>
      )}
      <CoverageNotes coverage={{ isPending: false, gaps: formatMissingNodes(report?.incomplete ?? []) }} />
    </>
  );
}
