import type { Box, Point, Size } from "./geometry.ts";
import type { Arrow, ServiceGraph } from "./graph.ts";
import { arrangeInGroups, type GroupBox } from "./groups.ts";
import { arrange } from "./layers.ts";
import { CARD, COLUMN_GAP } from "./placement.ts";

export interface Route {
  /** An SVG path. */
  readonly path: string;
  /** The possible centers of a label, best first. */
  readonly anchors: readonly Point[];
  /** True if the arrow is one curve, which can pass behind other cards. */
  readonly isDirect: boolean;
}

export interface Layout extends Size {
  readonly cards: ReadonlyMap<string, Box>;
  readonly routes: ReadonlyMap<string, Route>;
  readonly groups: readonly GroupBox[];
}

/** An ungrouped graph is not squeezed below this height. */
const MIN_HEIGHT = 480;
/** Arrows that share a side of a card are at most this far apart. */
const END_GAP = 10;
const LABEL: Size = { width: 80, height: 20 };

/** The end of an arrow. `side` is 1 for the right side of the card, and -1 for the left side. */
interface End {
  readonly center: Point;
  readonly side: number;
  readonly toward: Point;
}

/** Places every card and arrow of the graph. */
export function layOut(graph: ServiceGraph, isGrouped: boolean): Layout {
  const { width, height, cards, waypoints, groups } = isGrouped
    ? arrangeInGroups(graph)
    : { ...arrange(graph, MIN_HEIGHT), groups: [] };
  const sides = new Map<string, End[]>();
  const addEnd = (key: string, toward: Point): (() => Point & End) => {
    const center = cards.get(key) as Point;
    const end = { center, side: Math.sign(Math.round(toward.x - center.x)) || 1, toward };
    const sharing = sides.get(`${end.side} ${key}`) ?? [];
    sides.set(`${end.side} ${key}`, sharing);
    sharing.push(end);
    return () => ({ ...end, ...attach(end, sharing) });
  };
  const drafts = graph.arrows.map(({ key, from, to }) => {
    const via = waypoints.get(key) ?? [];
    const start = addEnd(from, via[0] ?? (cards.get(to) as Point));
    return { key, via, start, end: addEnd(to, via.at(-1) ?? (cards.get(from) as Point)) };
  });
  for (const sharing of sides.values()) sharing.sort((a, b) => a.toward.y - b.toward.y);
  const toBox = ({ x, y }: Point): Box => ({ x: x - CARD.width / 2, y: y - CARD.height / 2, ...CARD });
  return {
    width,
    height,
    groups,
    cards: new Map([...cards].map(([key, center]) => [key, toBox(center)])),
    routes: new Map(
      drafts.map(({ key, via, start, end }) => [
        key,
        via.length > 0 ? drawRouted(start(), via, end()) : drawDirect(start(), end()),
      ]),
    ),
  };
}

/** Spreads the ends over the side of a card, which keeps the arrowheads apart. */
function attach(end: End, sharing: readonly End[]): Point {
  const gap = Math.min(END_GAP, (CARD.height - 10) / sharing.length);
  const offset = (sharing.indexOf(end) - (sharing.length - 1) / 2) * gap;
  return { x: end.center.x + (end.side * CARD.width) / 2, y: end.center.y + offset };
}

/** Every second waypoint is in a column of cards. The arrow passes each column horizontally, and bends in the gaps. */
function drawRouted(start: Point & End, via: readonly Point[], end: Point): Route {
  const half = (start.side * CARD.width) / 2;
  const passes = via
    .filter((_, index) => index % 2 === 1)
    .flatMap(({ x, y }) => [
      { x: x - half, y },
      { x: x + half, y },
    ]);
  const points = [start, ...passes, end];
  const segments = points.slice(1).map((to, index) => {
    const from = points[index] as Point;
    const middle = { x: (from.x + to.x) / 2, y: (from.y + to.y) / 2 };
    return { middle, curve: `C${middle.x} ${from.y} ${middle.x} ${to.y} ${to.x} ${to.y}` };
  });
  const path = `M${start.x} ${start.y}${segments.map(({ curve }) => curve).join("")}`;
  return { path, anchors: segments.map(({ middle }) => middle).reverse(), isDirect: false };
}

function drawDirect(start: Point & End, end: Point & End): Route {
  const reach = Math.max(COLUMN_GAP / 2, Math.abs(end.x - start.x) / 2);
  const [first, second] = [start.x + start.side * reach, end.x + end.side * reach];
  const anchors = [0.5, 0.6, 0.4, 0.7, 0.3, 0.8, 0.2].map((t) => {
    const [a, b, c, d] = [(1 - t) ** 3, 3 * t * (1 - t) ** 2, 3 * t ** 2 * (1 - t), t ** 3];
    return { x: a * start.x + b * first + c * second + d * end.x, y: (a + b) * start.y + (c + d) * end.y };
  });
  return {
    path: `M${start.x} ${start.y}C${first} ${start.y} ${second} ${end.y} ${end.x} ${end.y}`,
    anchors,
    isDirect: true,
  };
}

/** Returns the center of each arrow's label. If possible, a label covers no card and no other label. */
export function placeLabels({ routes, cards }: Layout, arrows: readonly Arrow[]): Map<string, Point> {
  const taken = [...cards.values()];
  const toBox = ({ x, y }: Point): Box => ({ x: x - LABEL.width / 2, y: y - LABEL.height / 2, ...LABEL });
  return new Map(
    arrows.map(({ key }) => {
      const anchors = routes.get(key)?.anchors ?? [];
      const shifted = [0, -1, 1].flatMap((rows) => anchors.map(({ x, y }) => ({ x, y: y + rows * LABEL.height })));
      const at = shifted.find((anchor) => !taken.some((box) => overlap(box, toBox(anchor)))) ?? (anchors[0] as Point);
      taken.push(toBox(at));
      return [key, at];
    }),
  );
}

export function overlap(a: Box, b: Box): boolean {
  return a.x < b.x + b.width && b.x < a.x + a.width && a.y < b.y + b.height && b.y < a.y + a.height;
}
