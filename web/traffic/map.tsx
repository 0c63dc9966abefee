import { useMemo, useState } from "preact/hooks";
import { weigh } from "../../diagnosis/traffic/pairs.ts";
import { linkTo } from "../address.ts";
import { navigate } from "../navigate.ts";
import { formatCount } from "../state.tsx";
import { Arrows, VERDICTS } from "./arrows.tsx";
import { PartyCard } from "./card.tsx";
import { type Box, findCenter, toStyle } from "./geometry.ts";
import { buildGraph, failureShare, isVisitors, judgeTraffic, type ServiceGraph, selectNeighborhood } from "./graph.ts";
import { type Layout, layOut } from "./layout.ts";
import type { Filter } from "./poll.ts";
import type { ReportProps } from "./tables.tsx";
import { Viewport } from "./viewport.tsx";

/** A smaller map is clearer without boxes, because all of its arrows are then routed around the cards. */
const MIN_CARDS_TO_GROUP = 40;

/** Draws the traffic between all parties, or between one group and its neighbors. */
export function ServiceMap({ report, filter, group }: ReportProps & { readonly group: string | undefined }) {
  const [wantsGroups, setWantsGroups] = useState<boolean | undefined>(undefined);
  const whole = buildGraph(report);
  const groups = [...new Set(whole.cards.flatMap((card) => card.group ?? []))].sort();
  const selected = groups.find((name) => name === group);
  const graph = selected === undefined ? whole : selectNeighborhood(whole, (card) => card.group === selected);
  const canGroup = groups.length > 1 && selected === undefined;
  const isGrouped = canGroup && (wantsGroups ?? graph.cards.length >= MIN_CARDS_TO_GROUP);
  const shape = JSON.stringify([graph.cards.map((card) => [card.key, card.group]), graph.arrows.map(({ key }) => key)]);
  const layout = useMemo(() => layOut(graph, isGrouped), [shape, isGrouped]);
  const toolbar = (
    <>
      {groups.length > 1 && (
        <select
          aria-label="Group"
          value={selected ?? ""}
          onChange={({ currentTarget }) => navigate(linkTo(["traffic"], { ...filter, group: currentTarget.value }))}
        >
          <option value="">All groups</option>
          {groups.map((name) => (
            <option key={name} value={name}>
              {name}
            </option>
          ))}
        </select>
      )}
      {canGroup && (
        <label>
          <input type="checkbox" checked={isGrouped} onChange={() => setWantsGroups(!isGrouped)} /> Arrange by group
        </label>
      )}
      <span class="faint">{summarize(graph, whole)}</span>
    </>
  );
  return (
    <figure class="map" aria-label="Service map">
      <Viewport
        toolbar={toolbar}
        scene={`${isGrouped} ${selected}`}
        content={layout}
        start={findCenter(findStart(graph, layout))}
      >
        <Drawing graph={graph} layout={layout} filter={filter} />
      </Viewport>
      <figcaption class="legend">
        {Object.entries(VERDICTS).map(([verdict, text]) => (
          <span key={verdict}>
            <i class={`line ${verdict}-traffic`} /> {text}
          </span>
        ))}
        {weigh(report.other) > 0 && <b>Some traffic exceeds the limit on pairs and is not drawn.</b>}
        <span class="map-hint faint">
          <span class="mouse-hint">Drag to pan. Hold Ctrl and scroll to zoom.</span>
          <span class="touch-hint">Use two fingers to pan and zoom.</span>
        </span>
      </figcaption>
    </figure>
  );
}

function summarize({ cards, arrows }: ServiceGraph, complete: ServiceGraph): string {
  const services = cards.filter(({ party }) => party.kind === "service").length;
  const total = complete.arrows.length;
  const drawn = `${arrows.length < total ? `${arrows.length} of ` : ""}${total} ${total === 1 ? "arrow" : "arrows"}`;
  const verdicts = arrows.map(judgeTraffic).filter((verdict) => verdict !== "working");
  const denied = verdicts.filter((verdict) => verdict === "denied").length;
  const problems = verdicts.length - denied;
  return [
    formatCount(services, "service"),
    drawn,
    problems > 0 && `${problems} with failures`,
    denied > 0 && `${denied} denied`,
  ]
    .filter(Boolean)
    .join(", ");
}

/** Returns the client with the highest share of failures in the first column, or else the visitors or the top card. */
function findStart({ cards, arrows }: ServiceGraph, layout: Layout): Box {
  const worst = new Map<string, number>();
  for (const arrow of arrows) worst.set(arrow.from, Math.max(worst.get(arrow.from) ?? 0, failureShare(arrow)));
  const placed = cards.map(({ key, party }) => ({
    box: layout.cards.get(key) as Box,
    urgency: worst.get(key) || (isVisitors(party) ? Number.EPSILON : 0),
  }));
  const [first] = placed.sort((a, b) => a.box.x - b.box.x || b.urgency - a.urgency || a.box.y - b.box.y);
  return first?.box as Box;
}

function Drawing({
  graph,
  layout,
  filter,
}: {
  readonly graph: ServiceGraph;
  readonly layout: Layout;
  readonly filter: Filter;
}) {
  const [pointedKey, setPointed] = useState<string | undefined>(undefined);
  const pointed = graph.cards.find(({ key }) => key === pointedKey)?.key;
  const lit = new Set(selectNeighborhood(graph, ({ key }) => pointed === undefined || key === pointed).cards);
  return (
    <>
      {layout.groups.map(({ group, ...box }) => (
        <div key={`${group === undefined} ${group}`} class="map-group" style={toStyle(box)}>
          {group === undefined ? (
            <span class="faint">Other</span>
          ) : (
            <a href={linkTo(["traffic"], { ...filter, group })} draggable={false}>
              <bdi>{group}</bdi>
            </a>
          )}
        </div>
      ))}
      <Arrows arrows={graph.arrows} layout={layout} pointed={pointed} />
      {graph.cards.map((card) => (
        <PartyCard
          key={card.key}
          card={card}
          box={layout.cards.get(card.key) as Box}
          filter={filter}
          isDimmed={!lit.has(card)}
          onPoint={setPointed}
        />
      ))}
    </>
  );
}
