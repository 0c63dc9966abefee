import { isNamed } from "../../diagnosis/traffic/pairs.ts";
import type { TrafficParty } from "../../diagnosis/traffic/report.ts";
import { StatusIcon } from "../state.tsx";
import { type Box, toStyle } from "./geometry.ts";
import { type Card, isVisitors, judgeTraffic } from "./graph.ts";
import { formatParty, isMulticast } from "./parties.ts";
import type { Filter } from "./poll.ts";
import { linkToParty } from "./tables.tsx";

const KINDS: Readonly<Record<TrafficParty["kind"], { readonly label: string; readonly icon: string }>> = {
  service: { label: "service", icon: "M8 1.5l5.5 3v7L8 14.5l-5.5-3v-7ZM2.5 4.5 8 7.5l5.5-3M8 7.5v7" },
  node: { label: "node", icon: "M2 2.5h12v4.5H2ZM2 9h12v4.5H2ZM4.5 4.75h1M4.5 11.25h1" },
  balancer: { label: "layer 7", icon: "M1.5 8h13M5 8l4-5h5.5M5 8l4 5h5.5" },
  vip: { label: "no backend", icon: "M8 1.5 14.5 8 8 14.5 1.5 8Z" },
  dns: { label: "name server", icon: "M7 2.5a4.5 4.5 0 1 0 0 9 4.5 4.5 0 1 0 0-9ZM10.3 10.3l4 4" },
  unknown: { label: "unknown container", icon: "M5 5.5a3 3 0 1 1 4.3 2.7C8.5 8.6 8 9.2 8 10.5M8 13v.5" },
  external: {
    label: "external",
    icon: "M8 1.5a6.5 6.5 0 1 0 0 13 6.5 6.5 0 1 0 0-13ZM1.5 8h13M8 1.5c-3.5 3.5-3.5 9.5 0 13M8 1.5c3.5 3.5 3.5 9.5 0 13",
  },
};

interface CardProps {
  readonly card: Card;
  readonly box: Box;
  readonly filter: Filter;
  readonly isDimmed: boolean;
  readonly onPoint: (key: string | undefined) => void;
}

/** A party on the map, which links to the map of its neighbors. */
export function PartyCard({ card, box, filter, isDimmed, onPoint }: CardProps) {
  const { key, party, group, ports, incoming } = card;
  const verdict = judgeTraffic(incoming);
  const origin = isMulticast(party) ? "multicast" : (group ?? KINDS[party.kind].label);
  return (
    <a
      class={`card ${verdict}-card${isVisitors(party) ? " visitors" : ""}${isDimmed ? " dimmed" : ""}`}
      href={linkToParty(party, filter)}
      title={[formatParty(party), ...ports].join(" ")}
      draggable={false}
      aria-current={filter.service !== undefined && isNamed(party, filter.service) ? "true" : undefined}
      style={toStyle(box)}
      onPointerEnter={() => onPoint(key)}
      onPointerLeave={() => onPoint(undefined)}
      onFocus={() => onPoint(key)}
      onBlur={() => onPoint(undefined)}
      onClick={() => onPoint(undefined)}
    >
      <svg class={`kind ${party.kind}-party`} viewBox="-5 -5 26 26" aria-hidden="true">
        <path d={KINDS[party.kind].icon} />
      </svg>
      <bdi class="name">{card.name}</bdi>
      <span class="detail">
        {(verdict === "failing" || verdict === "degraded") && <StatusIcon condition={verdict} />}
        <bdi>{origin}</bdi>
        {ports.length > 0 && ` · ${ports.join(" ")}`}
      </span>
    </a>
  );
}
