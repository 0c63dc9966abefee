import type { Point, Size } from "./geometry.ts";

export const CARD: Size = { width: 164, height: 42 };
/** The gap between columns has room for an arrow's label. */
export const COLUMN_GAP = 84;
export const COLUMN_WIDTH: number = CARD.width + COLUMN_GAP;
export const ROW_GAP = 10;
export const ROW_HEIGHT: number = CARD.height + ROW_GAP;
/** The shape of the map's frame on a desktop. */
export const ASPECT_RATIO = 1.8;

export interface Placement extends Size {
  /** The centers of the cards, by key. */
  readonly cards: ReadonlyMap<string, Point>;
  /** The points between the two cards of each routed arrow, by key. */
  readonly waypoints: ReadonlyMap<string, readonly Point[]>;
}

/** Returns the width of the smallest frame that shows a drawing at its natural size. */
export function measureFrame({ width, height }: Size): number {
  return Math.max(width, height * ASPECT_RATIO);
}
