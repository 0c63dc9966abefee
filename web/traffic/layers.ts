import dagre from "@dagrejs/dagre";
import type { Point } from "./geometry.ts";
import { type Arrow, isVisitors, type ServiceGraph } from "./graph.ts";
import { arrangeInGrid } from "./grid.ts";
import { CARD, COLUMN_GAP, measureFrame, type Placement, ROW_GAP, ROW_HEIGHT } from "./placement.ts";

const ARROW_GAP = 5;
/** The layers of a larger graph take seconds to compute, and are mostly arrows. */
const MAX_ARROWS = 100;
const MAX_FRAME_WIDTH = 2600;

interface Slot {
  x: number;
  y: number;
  readonly height: number;
}

/** Uses layers if they are compact enough to read, and a grid otherwise. */
export function arrange(graph: ServiceGraph, minHeight: number): Placement {
  const layers = graph.arrows.length > MAX_ARROWS ? undefined : arrangeInLayers(graph, minHeight);
  return layers !== undefined && measureFrame(layers) <= MAX_FRAME_WIDTH ? layers : arrangeInGrid(graph);
}

/** Places clients to the left of their servers, and routes the arrows between the cards. */
function arrangeInLayers({ cards, arrows }: ServiceGraph, minHeight: number): Placement {
  const graph = new dagre.graphlib.Graph();
  graph.setGraph({ rankdir: "LR", nodesep: 2 * ROW_GAP, ranksep: COLUMN_GAP, edgesep: 2 * ARROW_GAP });
  const visitors = cards.find(({ party }) => isVisitors(party));
  // Dagre breaks cycles by a search from the first node. Names are user input, so it receives only indexes.
  const ordered = visitors === undefined ? cards : [visitors, ...cards.filter((card) => card !== visitors)];
  const ids = new Map(ordered.map(({ key }, index) => [key, `card${index}`]));
  const idOf = (key: string): string => ids.get(key) ?? "";
  for (const id of ids.values()) graph.setNode(id, { ...CARD });
  for (const { from, to } of arrows) graph.setEdge(idOf(from), idOf(to), {});
  // Invisible edges keep all other cards to the right of the visitors.
  if (visitors !== undefined)
    for (const key of findOtherRoots(visitors.key, [...ids.keys()], arrows))
      graph.setEdge(idOf(visitors.key), idOf(key), {});
  dagre.layout(graph);
  const toSlot = ({ x, y }: Point, height: number): Slot => ({ x, y, height });
  const centers = new Map([...ids].map(([key, id]) => [key, toSlot(graph.node(id), ROW_HEIGHT)]));
  const waypoints = new Map(
    arrows.map(({ key, from, to }) => {
      const points: Point[] = graph.edge(idOf(from), idOf(to)).points;
      return [key, points.slice(1, -1).map((point) => toSlot(point, ARROW_GAP))];
    }),
  );
  const height = compact([...centers.values(), ...[...waypoints.values()].flat()], minHeight);
  return { width: graph.graph().width ?? 0, height, cards: centers, waypoints };
}

/** Returns the cards from which all cards can be reached that `start` does not reach. */
function findOtherRoots(start: string, keys: readonly string[], arrows: readonly Arrow[]): string[] {
  const reached = new Set<string>();
  const visit = (key: string): boolean => {
    if (reached.has(key)) return false;
    reached.add(key);
    for (const { from, to } of arrows) if (from === key) visit(to);
    return true;
  };
  visit(start);
  const servers = new Set(arrows.map(({ to }) => to));
  return [...keys.filter((key) => !servers.has(key)), ...keys].filter(visit);
}

/**
 * Dagre straightens arrows at the cost of large gaps. This squeezes the drawing to its fullest column or `minHeight`,
 * and returns the new height. Each column keeps its order, so no arrow moves across a card.
 */
function compact(slots: readonly Slot[], minHeight: number): number {
  const columns = new Map<number, Slot[]>();
  for (const slot of slots.toSorted((a, b) => a.y - b.y)) {
    const column = columns.get(Math.round(slot.x)) ?? [];
    columns.set(Math.round(slot.x), column);
    column.push(slot);
  }
  const top = slots.reduce((min, { y, height }) => Math.min(min, y - height / 2), Number.POSITIVE_INFINITY);
  const span = slots.reduce((max, { y, height }) => Math.max(max, y + height / 2 - top), 0);
  const fullest = Math.max(...[...columns.values()].map((all) => all.reduce((sum, { height }) => sum + height, 0)));
  const total = Math.max(fullest, Math.min(span, minHeight));
  for (const column of columns.values()) {
    let limit = 0;
    for (const slot of column) {
      slot.y = Math.max(((slot.y - top) * total) / span, limit + slot.height / 2);
      limit = slot.y + slot.height / 2;
    }
    limit = total;
    for (const slot of column.toReversed()) {
      slot.y = Math.min(slot.y, limit - slot.height / 2);
      limit = slot.y - slot.height / 2;
    }
  }
  return total;
}
