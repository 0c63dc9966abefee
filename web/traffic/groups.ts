import { type Box, type Point, type Size, translate } from "./geometry.ts";
import { type Card, isVisitors, type ServiceGraph } from "./graph.ts";
import { arrangeInGrid } from "./grid.ts";
import { arrange } from "./layers.ts";
import { ASPECT_RATIO, CARD, COLUMN_GAP, COLUMN_WIDTH, measureFrame, type Placement, ROW_HEIGHT } from "./placement.ts";

const PADDING = 16;
const TITLE_HEIGHT = 44;
const GROUP_GAP = 32;

export interface GroupBox extends Box {
  /** Undefined for the box of the nodes and addresses. */
  readonly group: string | undefined;
}

export interface GroupedPlacement extends Placement {
  readonly groups: readonly GroupBox[];
}

/** Gives each group its own box. Visitors and load balancers stand to the left of all boxes. */
export function arrangeInGroups({ cards, arrows }: ServiceGraph): GroupedPlacement {
  const entrances = [
    cards.filter(({ party }) => isVisitors(party)),
    cards.filter(({ party }) => party.kind === "balancer"),
  ];
  const members = cards.filter((card) => !entrances.some((column) => column.includes(card)));
  const blocks = [...new Set(members.map(({ group }) => group))].sort().map((group) => {
    const content = arrangeGroup(
      members.filter((card) => card.group === group),
      arrows,
    );
    return { group, content, width: content.width + 2 * PADDING, height: content.height + TITLE_HEIGHT + PADDING };
  });
  const packed = pack(blocks);
  const stack = entrances.flat();
  const height = Math.max(packed.height, 2 * stack.length * ROW_HEIGHT);
  const centers = new Map<string, Point>();
  let left = 0;
  for (const column of entrances.filter(({ length }) => length > 0)) {
    for (const card of column) {
      const y = height / 2 + (2 * stack.indexOf(card) - stack.length + 1) * ROW_HEIGHT;
      centers.set(card.key, { x: left + CARD.width / 2, y });
    }
    left += CARD.width / 2;
  }
  if (left > 0) left += CARD.width / 2 + COLUMN_GAP;
  const waypoints = new Map<string, Point[]>();
  const groups = packed.boxes.map(({ content, ...box }): GroupBox => {
    const origin = { x: left + box.x + PADDING, y: box.y + TITLE_HEIGHT };
    for (const [key, center] of content.cards) centers.set(key, translate(center, origin));
    for (const [key, points] of content.waypoints)
      waypoints.set(
        key,
        points.map((point) => translate(point, origin)),
      );
    return translate(box, { x: left, y: 0 });
  });
  return { width: left + packed.width, height, cards: centers, waypoints, groups };
}

/** Cards without an arrow inside the group fill a grid below the others. */
function arrangeGroup(cards: readonly Card[], allArrows: ServiceGraph["arrows"]): Placement {
  const keys = new Set(cards.map(({ key }) => key));
  const arrows = allArrows.filter(({ from, to }) => keys.has(from) && keys.has(to));
  const linked = new Set(arrows.flatMap(({ from, to }) => [from, to]));
  const loose = { cards: cards.filter(({ key }) => !linked.has(key)), arrows: [] };
  if (arrows.length === 0) return arrangeInGrid(loose);
  const layers = arrange({ cards: cards.filter(({ key }) => linked.has(key)), arrows }, 0);
  const grid = arrangeInGrid(loose, Math.ceil(layers.width / COLUMN_WIDTH));
  const below = [...grid.cards].map(([key, center]) => [key, translate(center, { x: 0, y: layers.height })] as const);
  return {
    width: grid.width,
    height: layers.height + grid.height,
    cards: new Map([...layers.cards, ...below]),
    waypoints: layers.waypoints,
  };
}

type Packing<Block> = Size & { readonly boxes: readonly (Block & Point)[] };

/** Tries several row widths, and returns the packing that the frame can show at the largest scale. */
function pack<Block extends Size>(blocks: readonly Block[]): Packing<Block> {
  const area = blocks.reduce((sum, { width, height }) => sum + (width + GROUP_GAP) * (height + GROUP_GAP), 0);
  return [0.8, 0.9, 1, 1.1, 1.2, 1.3, 1.5]
    .map((factor) => fillRows(blocks, factor * Math.sqrt(area * ASPECT_RATIO)))
    .reduce((best, packing) => (measureFrame(packing) < measureFrame(best) ? packing : best));
}

function fillRows<Block extends Size>(blocks: readonly Block[], maxWidth: number): Packing<Block> {
  let [x, y, width, height] = [0, 0, 0, 0];
  const boxes = blocks.map((block) => {
    if (x > 0 && x + block.width > maxWidth) [x, y] = [0, height + GROUP_GAP];
    const box = { ...block, x, y };
    [width, height] = [Math.max(width, x + block.width), Math.max(height, y + block.height)];
    x += block.width + GROUP_GAP;
    return box;
  });
  return { width, height, boxes };
}
