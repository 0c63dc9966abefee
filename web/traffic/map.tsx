import { useMemo, useState } from "preact/hooks";
import { weigh } from "../../diagnosis/traffic/pairs.ts";
import { linkTo } from "../address.ts";
import { navigate } from "../navigate.ts";
import { Arrows, VERDICTS } from "./arrows.tsx";
import { PartyCard } from "./card.tsx";
import { type Box, findCenter, toStyle } from "./geometry.ts";
import {
  buildGraph,
  failureShare,
  hideDns,
  isVisitors,
  judgeTraffic,
  type ServiceGraph,
  selectNeighborhood,
} from "./graph.ts";
import { type Layout, layOut } from "./layout.ts";
import type { Filter } from "./poll.ts";
import type { ReportProps } from "./tables.tsx";
import { Viewport } from "./viewport.tsx";

/** A smaller map is clearer without boxes, because all of its arrows are then routed around the cards. */
const MIN_CARDS_TO_GROUP = 40;

/** Draws the traffic between all parties, or between one group and its neighbors. */
export function ServiceMap({ report, filter, group }: ReportProps & { readonly group: string | undefined }) {
  // Nearly every service uses DNS, so its arrows would cross all others.
  const [showsDns, setShowsDns] = useState(false);
  const [wantsGroups, setWantsGroups] = useState<boolean | undefined>(undefined);
  const complete = buildGraph(report);
  const withoutDns = hideDns(complete);
  const canHideDns = withoutDns.cards.length > 0 && withoutDns.cards.length < complete.cards.length;
  const whole = canHideDns && !showsDns ? withoutDns : complete;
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
          aria-label="Framework or project"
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
          <input type="checkbox" checked={isGrouped} onChange={() => setWantsGroups(!isGrouped)} /> Group
        </label>
      )}
      {canHideDns && (
        <label>
          <input type="checkbox" checked={showsDns} onChange={() => setShowsDns(!showsDns)} /> Show DNS
        </label>
      )}
      <span class="faint">{summarize(graph, complete)}</span>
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
  const problems = arrows.filter((arrow) => judgeTraffic(arrow) !== "working").length;
  const total = complete.arrows.length;
  const drawn = `${arrows.length < total ? `${arrows.length} of ` : ""}${total} ${total === 1 ? "arrow" : "arrows"}`;
  return `${services} ${services === 1 ? "service" : "services"}, ${drawn}${problems > 0 ? `, ${problems} with problems` : ""}`;
}

/** Returns the card with the highest share of failures, or else the visitors or the first card. */
function findStart({ cards }: ServiceGraph, layout: Layout): Box {
  const [first] = cards.toSorted(
    (a, b) =>
      failureShare(b.incoming) - failureShare(a.incoming) || Number(isVisitors(b.party)) - Number(isVisitors(a.party)),
  );
  return layout.cards.get(first?.key ?? "") as Box;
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
