import type { ComponentChildren } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { type Camera, centerOn, confine, fitInto, MARGIN, zoomAt } from "./camera.ts";
import { findCenter, type Point, type Size, translate } from "./geometry.ts";
import { type Move, STILL, watchGestures, ZOOM_STEP } from "./gestures.ts";
import { useSize } from "./hooks.ts";

/** A narrower frame cannot show a useful overview, so it starts at a readable scale. */
const MIN_OVERVIEW_WIDTH = 600;
const READABLE_ZOOM = 0.7;
/** At a smaller scale, a card shows only its name. */
const MIN_DETAIL_ZOOM = 0.65;
const PAN_SLACK = 120;

interface ViewportProps {
  readonly content: Size;
  /** The point of the content that a narrow frame shows first. */
  readonly start: Point;
  /** The camera is reset when this value changes. */
  readonly scene: string;
  readonly toolbar: ComponentChildren;
  readonly children: ComponentChildren;
}

/** A frame in which the user pans and zooms. Until then, the camera follows the size of the content. */
export function Viewport({ content, start, scene, toolbar, children }: ViewportProps) {
  const element = useRef<HTMLElement>(null);
  const frame = useSize(element);
  const [chosen, setChosen] = useState<Camera | "fit" | undefined>(undefined);
  useLayoutEffect(() => setChosen(undefined), [scene]);
  const overview = fitInto(content, frame);
  const isNarrow = frame.width < MIN_OVERVIEW_WIDTH;
  const resolve = (choice: typeof chosen): Camera => {
    if (typeof choice === "object") return confine(choice, content, frame, PAN_SLACK);
    if (choice === "fit" || !isNarrow || overview.zoom >= READABLE_ZOOM) return overview;
    return confine(centerOn(start, READABLE_ZOOM, frame), content, frame, MARGIN);
  };
  const middle = findCenter({ ...STILL, ...frame });
  const move: Move = (by, factor = 1, pivot = middle) =>
    setChosen((before) => zoomAt(translate(resolve(before), by), pivot, factor, overview.zoom));
  const latestMove = useRef(move);
  latestMove.current = move;
  useLayoutEffect(() => {
    const leaving = new AbortController();
    if (element.current !== null)
      watchGestures(
        element.current,
        (...step) => latestMove.current(...step),
        () => setChosen("fit"),
        leaving.signal,
      );
    return () => leaving.abort();
  }, []);
  const { x, y, zoom } = resolve(chosen);
  const revealFocus = ({ target }: FocusEvent): void => {
    if (!(target instanceof HTMLAnchorElement && target.matches(":focus-visible")) || element.current === null) return;
    const [link, outer] = [target.getBoundingClientRect(), element.current.getBoundingClientRect()];
    if (link.left >= outer.left && link.right <= outer.right && link.top >= outer.top && link.bottom <= outer.bottom)
      return;
    const [from, to] = [findCenter(link), findCenter(outer)];
    move({ x: to.x - from.x, y: to.y - from.y });
  };
  const widest = Math.min(1, (frame.width - 2 * MARGIN) / content.width);
  const height = Math.ceil(content.height * (isNarrow ? Math.max(widest, READABLE_ZOOM) : widest)) + 2 * MARGIN;
  return (
    <>
      <div class="map-toolbar">
        {toolbar}
        <div class="map-buttons">
          <button type="button" class="traffic-button" aria-label="Zoom in" onClick={() => move(STILL, ZOOM_STEP)}>
            +
          </button>
          <button type="button" class="traffic-button" aria-label="Zoom out" onClick={() => move(STILL, 1 / ZOOM_STEP)}>
            −
          </button>
          <button type="button" class="traffic-button" onClick={() => setChosen("fit")}>
            Fit
          </button>
        </div>
      </div>
      <section
        class="map-frame"
        ref={element}
        // biome-ignore lint/a11y/noNoninteractiveTabindex: The arrow keys pan the focused frame.
        tabIndex={0}
        aria-label="Map area: arrow keys pan, plus and minus zoom, 0 fits"
        style={{ height: `${height}px` }}
        onFocusIn={revealFocus}
      >
        <div
          class={zoom < MIN_DETAIL_ZOOM ? "map-canvas far" : "map-canvas"}
          style={{
            width: `${content.width}px`,
            height: `${content.height}px`,
            transform: `translate(${x}px, ${y}px) scale(${zoom})`,
            "--zoom": `${zoom}`,
          }}
        >
          {children}
        </div>
      </section>
    </>
  );
}
