import type { Point } from "./geometry.ts";
import { isVisitors, type ServiceGraph } from "./graph.ts";
import { ASPECT_RATIO, CARD, COLUMN_GAP, COLUMN_WIDTH, type Placement, ROW_HEIGHT } from "./placement.ts";

/** Limits the number of swaps that are tried, and with it the time. */
const MAX_TRIALS = 600_000;
/** An arrow that does not lead to the right costs as much as this additional length. */
const BACKWARD_COST = 400;

interface Cell {
  at: Point;
  readonly links: { readonly other: Cell; readonly direction: number }[];
}

/** Fills a grid in which connected cards are close to each other. Visitors get their own column. Routes no arrows. */
export function arrangeInGrid({ cards, arrows }: ServiceGraph, minColumns = 1): Placement {
  const visitors = cards.find(({ party }) => isVisitors(party));
  const members = cards.filter((card) => card !== visitors);
  const columns = Math.max(
    minColumns,
    Math.round(Math.sqrt((members.length * ROW_HEIGHT * ASPECT_RATIO) / COLUMN_WIDTH)),
  );
  const rows = Math.ceil(members.length / columns);
  const first = visitors === undefined ? 0 : 1;
  const createCell = (column: number, row: number): Cell => ({
    at: { x: column * COLUMN_WIDTH + CARD.width / 2, y: (row + 0.5) * ROW_HEIGHT },
    links: [],
  });
  const cells = new Map(
    members.map(({ key }, index) => [key, createCell(first + (index % columns), Math.floor(index / columns))]),
  );
  const movable = [...cells.values()];
  if (visitors !== undefined) cells.set(visitors.key, createCell(0, (rows - 1) / 2));
  for (const { from, to } of arrows) {
    const [client, server] = [cells.get(from), cells.get(to)] as [Cell, Cell];
    client.links.push({ other: server, direction: 1 });
    server.links.push({ other: client, direction: -1 });
  }
  shortenArrows(movable);
  return {
    width: (first + columns) * COLUMN_WIDTH - COLUMN_GAP,
    height: rows * ROW_HEIGHT,
    cards: new Map([...cells].map(([key, { at }]) => [key, at])),
    waypoints: new Map(),
  };
}

/** Swaps cards. The early passes also accept slightly longer arrows, which avoids a poor local optimum. */
function shortenArrows(cells: readonly Cell[]): void {
  const passes = Math.min(40, Math.ceil((2 * MAX_TRIALS) / cells.length ** 2));
  for (let pass = passes - 1; pass >= 0; pass--) {
    const tolerance = (COLUMN_WIDTH * pass) / passes;
    for (const [index, a] of cells.entries())
      for (const b of cells.slice(index + 1)) {
        const before = measureArrows(a) + measureArrows(b);
        swap(a, b);
        const after = measureArrows(a) + measureArrows(b);
        if (after === before || after >= before + tolerance) swap(a, b);
      }
  }
}

function swap(a: Cell, b: Cell): void {
  const { at } = a;
  a.at = b.at;
  b.at = at;
}

function measureArrows({ at, links }: Cell): number {
  let cost = 0;
  for (const { other, direction } of links) {
    const across = (other.at.x - at.x) * direction;
    cost += Math.abs(across) + Math.abs(other.at.y - at.y) + (across > 0 ? 0 : BACKWARD_COST);
  }
  return cost;
}
