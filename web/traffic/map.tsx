import { useMemo, useRef, useState } from "preact/hooks";
import { formatByteRate, formatRate, formatTrafficParty } from "../../diagnosis/traffic/format.ts";
import { isNamed, trafficPartyKey, weigh } from "../../diagnosis/traffic/pairs.ts";
import type { Counts, TrafficParty } from "../../diagnosis/traffic/report.ts";
import { StatusIcon } from "../state.tsx";
import {
  type Arrow,
  buildGraph,
  type Card,
  failureShare,
  judgeTraffic,
  MAX_CARDS,
  type ServiceGraph,
  type Verdict,
} from "./graph.ts";
import { useWidth } from "./hooks.ts";
import { fitLayout, type Layout, type Point } from "./layout.ts";
import { linkToParty, type ReportProps } from "./tables.tsx";

const KINDS: Readonly<Record<TrafficParty["kind"], { readonly label: string; readonly icon: string }>> = {
  service: { label: "service", icon: "M8 1.5l5.5 3v7L8 14.5l-5.5-3v-7ZM2.5 4.5 8 7.5l5.5-3M8 7.5v7" },
  node: { label: "node", icon: "M2 2.5h12v4.5H2ZM2 9h12v4.5H2ZM4.5 4.75h1M4.5 11.25h1" },
  balancer: { label: "load balancer", icon: "M1.5 8h13M5 8l4-5h5.5M5 8l4 5h5.5" },
  vip: { label: "no backend", icon: "M8 1.5 14.5 8 8 14.5 1.5 8Z" },
  dns: { label: "name server", icon: "M7 2.5a4.5 4.5 0 1 0 0 9 4.5 4.5 0 1 0 0-9ZM10.3 10.3l4 4" },
  unknown: { label: "unknown container", icon: "M5 5.5a3 3 0 1 1 4.3 2.7C8.5 8.6 8 9.2 8 10.5M8 13v.5" },
  external: {
    label: "external",
    icon: "M8 1.5a6.5 6.5 0 1 0 0 13 6.5 6.5 0 1 0 0-13ZM1.5 8h13M8 1.5c-3.5 3.5-3.5 9.5 0 13M8 1.5c3.5 3.5 3.5 9.5 0 13",
  },
};

const VERDICTS: Readonly<Record<Verdict, string>> = {
  working: "working",
  degraded: "some failures",
  failing: "mostly failures",
  denied: "denied by a policy",
};

const CARD_LIMITS = [MAX_CARDS, 14, 10, 8, 6, 5, 4, 3];
/** Smaller text is unreadable, so a wider map shows fewer cards. */
const MIN_SCALE = 0.7;

/** Draws who talks to whom. Each card links to the map of that party. */
export function ServiceMap({ report: { pairs, seconds }, filter }: ReportProps) {
  const frame = useRef<HTMLDivElement>(null);
  const width = useWidth(frame);
  const [pointed, setPointed] = useState<string | undefined>(undefined);
  // Nearly every service uses DNS, so its arrows would cross all others.
  const [showsDns, setShowsDns] = useState(false);
  const withoutDns = pairs.filter(({ server }) => server.kind !== "dns");
  const graphs = CARD_LIMITS.map((limit) =>
    buildGraph(showsDns || withoutDns.length === 0 ? pairs : withoutDns, limit),
  );
  const shape = graphs.map(({ arrows }) => arrows.map(({ key }) => key)).join("\n");
  const layout = useMemo(() => fitLayout(graphs, (width || innerWidth) / MIN_SCALE), [shape, width]);
  const graph = graphs[layout.index] as ServiceGraph;
  const zoom = Math.max(MIN_SCALE, Math.min(1, (width - 1) / layout.width));
  const heaviest = Math.max(...graph.arrows.map(weigh));
  const isLit = ({ client, server }: Arrow): boolean =>
    !graph.cards.some(({ key }) => key === pointed) || [client, server].some((end) => trafficPartyKey(end) === pointed);
  const classOf = (arrow: Arrow): string => `${judgeTraffic(arrow)}-traffic${isLit(arrow) ? "" : " dimmed"}`;
  return (
    <figure class="map" aria-label="Service map">
      <div class="map-frame" ref={frame}>
        <div class="map-canvas" style={{ width: `${layout.width}px`, height: `${layout.height}px`, zoom: `${zoom}` }}>
          <svg width={layout.width} height={layout.height} aria-hidden="true">
            <ArrowHeads />
            {graph.arrows.map((arrow) => (
              <path
                key={arrow.key}
                class={`arrow ${classOf(arrow)}`}
                d={layout.arrows.get(arrow.key)?.path}
                stroke-width={1.25 + 2 * Math.sqrt(weigh(arrow) / heaviest)}
                marker-end={`url(#head-${judgeTraffic(arrow)})`}
              />
            ))}
          </svg>
          {graph.arrows.map((arrow) => {
            const at = layout.arrows.get(arrow.key)?.label;
            return at && <ArrowLabel key={arrow.key} arrow={arrow} at={at} tone={classOf(arrow)} seconds={seconds} />;
          })}
          {graph.cards.map((card) => (
            <PartyCard key={card.key} card={card} layout={layout} filter={filter} onPoint={setPointed} />
          ))}
        </div>
      </div>
      <figcaption class="legend">
        {Object.entries(VERDICTS).map(([verdict, text]) => (
          <span key={verdict}>
            <i class={`line ${verdict}-traffic`} /> {text}
          </span>
        ))}
        {withoutDns.length > 0 && withoutDns.length < pairs.length && (
          <label>
            <input type="checkbox" checked={showsDns} onChange={() => setShowsDns(!showsDns)} /> Show DNS
          </label>
        )}
        {graph.omittedArrows > 0 && <b>Hidden arrows: {graph.omittedArrows}. Select a service to see its neighbors.</b>}
      </figcaption>
    </figure>
  );
}

function ArrowHeads() {
  return (
    <defs>
      {Object.keys(VERDICTS).map((verdict) => (
        <marker
          key={verdict}
          id={`head-${verdict}`}
          class={`${verdict}-traffic`}
          markerUnits="userSpaceOnUse"
          markerWidth="10"
          markerHeight="10"
          refX="9"
          refY="5"
          orient="auto"
        >
          <path d="M0 0 10 5 0 10Z" fill="currentColor" />
        </marker>
      ))}
    </defs>
  );
}

function ArrowLabel(props: {
  readonly arrow: Arrow;
  readonly at: Point;
  readonly tone: string;
  readonly seconds: number;
}) {
  const { arrow, at, tone, seconds } = props;
  const { requests, successes, failures } = arrow;
  const rate = formatRate(requests || successes + failures || arrow.denied, seconds);
  return (
    <span class={`arrow-label ${tone}`} style={{ left: `${at.x}px`, top: `${at.y}px` }} aria-hidden="true">
      <b>{requests > 0 ? rate.replace("/", " req/") : rate}</b>
      {describeOutcome(arrow, seconds)}
    </span>
  );
}

function describeOutcome(counts: Counts, seconds: number): string {
  const verdict = judgeTraffic(counts);
  if (verdict === "denied") return `${counts.denied.toLocaleString()} denied`;
  if (verdict !== "working") return `${Math.round(100 * failureShare(counts))}% failed`;
  return counts.sentBytes + counts.receivedBytes > 0 ? formatByteRate(counts, seconds) : "";
}

interface CardProps extends Pick<ReportProps, "filter"> {
  readonly card: Card;
  readonly layout: Layout;
  readonly onPoint: (key: string | undefined) => void;
}

function PartyCard({ card: { key, party, ports, incoming }, layout, filter, onPoint }: CardProps) {
  const { x = 0, y = 0 } = layout.cards.get(key) ?? {};
  const { width, height } = layout.card;
  const dot = party.kind === "service" ? party.name.lastIndexOf(".") : -1;
  const [name, detail] =
    dot > 0 ? [party.name.slice(0, dot), party.name.slice(dot + 1)] : [party.name, KINDS[party.kind].label];
  const verdict = judgeTraffic(incoming);
  return (
    <a
      class="card"
      href={linkToParty(party, filter)}
      title={formatTrafficParty(party)}
      aria-current={filter.service !== undefined && isNamed(party, filter.service) ? "true" : undefined}
      style={{ left: `${x - width / 2}px`, top: `${y - height / 2}px`, width: `${width}px`, height: `${height}px` }}
      onPointerEnter={() => onPoint(key)}
      onPointerLeave={() => onPoint(undefined)}
      onFocus={() => onPoint(key)}
      onBlur={() => onPoint(undefined)}
      onClick={() => onPoint(undefined)}
    >
      <svg class={`kind ${party.kind}-party`} viewBox="-5 -5 26 26" aria-hidden="true">
        <path d={KINDS[party.kind].icon} />
      </svg>
      <bdi class="name">{name}</bdi>
      <bdi class="detail">{detail}</bdi>
      {ports.length > 0 && (
        <span class="ports">
          {(verdict === "failing" || verdict === "degraded") && <StatusIcon condition={verdict} />}
          {ports.join("  ")}
        </span>
      )}
    </a>
  );
}
