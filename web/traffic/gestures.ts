import type { Point } from "./geometry.ts";

/** Moves the content by `by`, and then zooms around `pivot`, which defaults to the center of the frame. */
export type Move = (by: Point, factor?: number, pivot?: Point) => void;

export const STILL: Point = { x: 0, y: 0 };
export const ZOOM_STEP = 1.4;
/** A shorter drag is a click. */
const MIN_DRAG = 5;
const KEY_STEP = 80;
const KEYS = new Map<string, Parameters<Move>>([
  ["ArrowLeft", [{ x: KEY_STEP, y: 0 }]],
  ["ArrowRight", [{ x: -KEY_STEP, y: 0 }]],
  ["ArrowUp", [{ x: 0, y: KEY_STEP }]],
  ["ArrowDown", [{ x: 0, y: -KEY_STEP }]],
  ["+", [STILL, ZOOM_STEP]],
  ["=", [STILL, ZOOM_STEP]],
  ["-", [STILL, 1 / ZOOM_STEP]],
]);

/** Turns drags, pinches, the wheel and keys into moves. The plain wheel and vertical swipes still scroll the page. */
export function watchGestures(frame: HTMLElement, move: Move, reset: () => void, signal: AbortSignal): void {
  const options = { signal, passive: false };
  const pointers = new Map<number, Point>();
  let isDragging = false;
  const locate = ({ clientX, clientY }: MouseEvent): Point => {
    const { left, top } = frame.getBoundingClientRect();
    return { x: clientX - left, y: clientY - top };
  };
  const onDown = (event: PointerEvent): void => {
    if (pointers.size === 0) isDragging = false;
    if (event.button === 0) pointers.set(event.pointerId, locate(event));
  };
  const onMove = (event: PointerEvent): void => {
    const before = pointers.get(event.pointerId);
    if (before === undefined) return;
    const now = locate(event);
    isDragging ||= measure(before, now) >= MIN_DRAG;
    if (!isDragging) return;
    pointers.set(event.pointerId, now);
    const other = [...pointers.values()].find((point) => point !== now);
    const by = { x: now.x - before.x, y: now.y - before.y };
    if (other === undefined) move(by);
    else {
      const middle = { x: (now.x + other.x) / 2, y: (now.y + other.y) / 2 };
      move({ x: by.x / 2, y: by.y / 2 }, measure(now, other) / measure(before, other), middle);
    }
  };
  const onClick = (event: MouseEvent): void => {
    // A click from the keyboard has no `detail`.
    if (isDragging && event.detail > 0) event.preventDefault();
  };
  const onWheel = (event: WheelEvent): void => {
    const { deltaX, deltaY, deltaMode, ctrlKey, metaKey } = event;
    const unit = deltaMode === WheelEvent.DOM_DELTA_PIXEL ? 1 : 20;
    // A pinch on a touchpad arrives as the wheel with Ctrl.
    if (ctrlKey || metaKey) move(STILL, Math.exp(-Math.max(-30, Math.min(30, deltaY * unit)) / 100), locate(event));
    else if (Math.abs(deltaX) > Math.abs(deltaY)) move({ x: -deltaX * unit, y: 0 });
    else return;
    event.preventDefault();
  };
  const onKey = (event: KeyboardEvent): void => {
    const step = KEYS.get(event.key);
    if (event.ctrlKey || event.metaKey || event.altKey) return;
    if (step !== undefined) move(...step);
    else if (event.key === "0") reset();
    else return;
    event.preventDefault();
  };
  frame.addEventListener("pointerdown", onDown, options);
  addEventListener("pointermove", onMove, options);
  for (const type of ["pointerup", "pointercancel"] as const)
    addEventListener(type, ({ pointerId }) => pointers.delete(pointerId), options);
  frame.addEventListener(
    "touchmove",
    (event) => event.touches.length > 1 && event.cancelable && event.preventDefault(),
    options,
  );
  frame.addEventListener("click", onClick, options);
  frame.addEventListener("wheel", onWheel, options);
  frame.addEventListener("keydown", onKey, options);
}

function measure(a: Point, b: Point): number {
  return Math.max(1, Math.hypot(a.x - b.x, a.y - b.y));
}
