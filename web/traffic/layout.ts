import dagre from "@dagrejs/dagre";
import { trafficPartyKey } from "../../diagnosis/traffic/pairs.ts";
import type { ServiceGraph } from "./graph.ts";

export interface Point {
  readonly x: number;
  readonly y: number;
}

export interface Layout {
  readonly width: number;
  readonly height: number;
  readonly card: { readonly width: number; readonly height: number };
  /** The centers of the cards, by key. */
  readonly cards: ReadonlyMap<string, Point>;
  /** An SVG path and the center of the label, by key. */
  readonly arrows: ReadonlyMap<string, { readonly path: string; readonly label: Point }>;
}

const HORIZONTAL = {
  card: { width: 160, height: 70 },
  graph: { rankdir: "LR", nodesep: 20, ranksep: 60, edgesep: 10 },
} as const;
const VERTICAL = {
  card: { width: 124, height: 70 },
  graph: { rankdir: "TB", nodesep: 10, ranksep: 64, edgesep: 6 },
} as const;
const LABEL = { width: 78, height: 36, labelpos: "c" } as const;
const MARGIN = 16;
/** Arrows that share a side of a card are at most this far apart. */
const ARROW_GAP = 14;

/** Places clients before their servers: from left to right, or from top to bottom. */
export function layOut({ cards, arrows }: ServiceGraph, isVertical: boolean): Layout {
  const { card, graph: options } = isVertical ? VERTICAL : HORIZONTAL;
  const graph = new dagre.graphlib.Graph();
  graph.setGraph({ ...options, marginx: MARGIN, marginy: MARGIN });
  // Names are user input, so the library receives only indexes.
  const ids = new Map(cards.map(({ key }, index) => [key, `card${index}`]));
  const edges = arrows.map(({ key, client, server }) => {
    return { key, v: ids.get(trafficPartyKey(client)) ?? "", w: ids.get(trafficPartyKey(server)) ?? "" };
  });
  const drawn = edges.filter(({ v, w }) => v !== w);
  for (const id of ids.values()) graph.setNode(id, { ...card });
  for (const { v, w } of drawn) graph.setEdge(v, w, { ...LABEL });
  dagre.layout(graph);
  const [along, across] = isVertical ? (["y", "x"] as const) : (["x", "y"] as const);
  const [length, breadth] = isVertical ? [card.height, card.width] : [card.width, card.height];
  const routes = drawn.map((edge) => ({ ...edge, via: (graph.edge(edge.v, edge.w).points as Point[]).slice(1, -1) }));
  const ends = routes.flatMap(({ key, v, w, via }) =>
    [v, w].map((id, index) => {
      const [center, next]: [Point, Point] = [graph.node(id), via.at(-index) ?? graph.node(id)];
      return { key, id, center, side: Math.sign(next[along] - center[along]), order: next[across] };
    }),
  );
  /** Dagre aims at the center of a card. Spreading the ends over the facing side keeps the arrowheads apart. */
  const attach = (end: (typeof ends)[number]): Point => {
    const sharing = ends.filter(({ id, side }) => id === end.id && side === end.side).sort((a, b) => a.order - b.order);
    const offset =
      (sharing.indexOf(end) - (sharing.length - 1) / 2) * Math.min(ARROW_GAP, (breadth - 16) / sharing.length);
    return { x: 0, y: 0, [along]: end.center[along] + (end.side * length) / 2, [across]: end.center[across] + offset };
  };
  const { width = 0, height = 0 } = graph.graph();
  return {
    width,
    height,
    card,
    cards: new Map([...ids].map(([key, id]) => [key, graph.node(id)])),
    arrows: new Map(
      routes.map(({ key, v, w, via }) => {
        const [from, to] = ends.filter((end) => end.key === key).map(attach) as [Point, Point];
        return [key, { path: drawCurve(from, [...via, to], isVertical), label: graph.edge(v, w) }];
      }),
    ),
  };
}

/** Lays out the first graph that fits `maxWidth` in either direction, or else the last graph. */
export function fitLayout(graphs: readonly ServiceGraph[], maxWidth: number, index = 0): Layout & { index: number } {
  const graph = graphs[index] as ServiceGraph;
  const horizontal = layOut(graph, false);
  const layout = horizontal.width <= maxWidth ? horizontal : layOut(graph, true);
  const isFinal = layout.width <= maxWidth || index === graphs.length - 1;
  return isFinal ? { ...layout, index } : fitLayout(graphs, maxWidth, index + 1);
}

/** Returns a path that passes each point in the direction of the layout. */
function drawCurve(start: Point, points: readonly Point[], isVertical: boolean): string {
  const segments = points.map((to, index) => {
    const from = points[index - 1] ?? start;
    const [x, y] = [(from.x + to.x) / 2, (from.y + to.y) / 2];
    const controls = isVertical ? [from.x, y, to.x, y] : [x, from.y, x, to.y];
    return `C${controls.join(" ")} ${to.x} ${to.y}`;
  });
  return `M${start.x} ${start.y}${segments.join("")}`;
}
