import type { Point, Size } from "./geometry.ts";

/** Maps a point of the content to the frame: first scales it by `zoom`, and then moves it by `x` and `y`. */
export interface Camera extends Point {
  readonly zoom: number;
}

export const MARGIN = 20;
const MAX_ZOOM = 2;

/** Shows all of the content, at most at its natural size. */
export function fitInto(content: Size, frame: Size): Camera {
  const zoom = Math.min(1, (frame.width - 2 * MARGIN) / content.width, (frame.height - 2 * MARGIN) / content.height);
  return centerOn({ x: content.width / 2, y: content.height / 2 }, Math.max(zoom, 0.01), frame);
}

export function centerOn({ x, y }: Point, zoom: number, frame: Size): Camera {
  return { x: frame.width / 2 - x * zoom, y: frame.height / 2 - y * zoom, zoom };
}

/** Keeps the content under `pivot`, a point of the frame, in place. */
export function zoomAt(camera: Camera, pivot: Point, factor: number, minZoom: number): Camera {
  const zoom = Math.min(MAX_ZOOM, Math.max(minZoom, camera.zoom * factor));
  const ratio = zoom / camera.zoom;
  return { x: pivot.x - (pivot.x - camera.x) * ratio, y: pivot.y - (pivot.y - camera.y) * ratio, zoom };
}

/** Stops an edge of the content `slack` pixels inside the frame, so that the content cannot get lost. */
export function confine({ x, y, zoom }: Camera, content: Size, frame: Size, slack: number): Camera {
  const clamp = (offset: number, spare: number): number =>
    Math.min(Math.max(slack, spare - slack, spare / 2), Math.max(Math.min(slack, spare - slack, spare / 2), offset));
  return { x: clamp(x, frame.width - content.width * zoom), y: clamp(y, frame.height - content.height * zoom), zoom };
}
