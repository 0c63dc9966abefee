import { useEffect, useRef, useState } from "preact/hooks";
import type uPlot from "uplot";
import { type Counts, MINUTE_MS, type TrafficReport } from "../../diagnosis/traffic/report.ts";
import { formatTime } from "../time.tsx";
import { useIsDark, useSize } from "./hooks.ts";

export interface ChartKind {
  readonly title: string;
  /** Stacked from the bottom. `tone` is a class that sets the color. */
  readonly series: readonly { readonly label: string; readonly tone: string; value(counts: Counts): number }[];
  readonly format: (value: number) => string;
}

type History = TrafficReport["history"];

const HEIGHT = 150;
/** A history that has just begun still gets narrow bars. */
const MIN_MINUTES = 15;
const WHOLE_STEPS = Array.from({ length: 16 }, (_, power) => [1, 2, 5].map((step) => step * 10 ** power)).flat();
const TIME_STEPS = [5, 10, 15, 20, 30].map((minutes) => minutes * MINUTE_MS);

/** Bars for each minute. The legend shows the totals, or the values of the minute under the pointer. */
export function Chart({ kind, history }: { readonly kind: ChartKind; readonly history: History }) {
  const figure = useRef<HTMLElement>(null);
  const canvas = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot | undefined>(undefined);
  const [cursor, setCursor] = useState<number | undefined>(undefined);
  const { width } = useSize(canvas);
  const isDark = useIsDark();
  const Plot = usePlotClass();
  useEffect(() => {
    if (Plot === undefined || figure.current === null || canvas.current === null || width === 0) return;
    const created = new Plot(
      buildOptions(Plot, kind, width, figure.current, setCursor),
      stack(kind, history),
      canvas.current,
    );
    plot.current = created;
    return () => {
      plot.current = undefined;
      created.destroy();
    };
  }, [Plot, kind, width, isDark]);
  useEffect(() => plot.current?.setData(stack(kind, history)), [kind, history]);
  const minute = cursor === undefined ? undefined : history[cursor];
  const sum = (value: (counts: Counts) => number): number =>
    (minute === undefined ? history : [minute]).reduce((total, counts) => total + value(counts), 0);
  const [first] = history;
  return (
    <figure class="chart" ref={figure}>
      <figcaption>{kind.title}</figcaption>
      <div ref={canvas} class="plot" aria-hidden="true" />
      <p class="legend">
        <span class="faint">
          {minute === undefined ? "Since " : "At "}
          {first && formatTime(Date.parse((minute ?? first).at))}
        </span>
        {kind.series.map(({ label, tone, value }) => (
          <span key={label}>
            <i class={`swatch ${tone}`} /> <b>{kind.format(sum(value))}</b> {label}
          </span>
        ))}
      </p>
    </figure>
  );
}

/** Evaluates uPlot only when a chart is shown, because it creates `Intl` formatters, which would delay start-up. */
function usePlotClass(): typeof uPlot | undefined {
  const [library, setLibrary] = useState<{ readonly default: typeof uPlot } | undefined>(undefined);
  useEffect(() => void import("uplot").then(setLibrary), []);
  return library?.default;
}

/** uPlot does not stack, so each series includes the ones below it, and the tallest is drawn first. */
function stack({ series }: ChartKind, history: History): uPlot.AlignedData {
  const stacked = series.map((_, index) =>
    history.map((counts) => series.slice(0, index + 1).reduce((sum, { value }) => sum + value(counts), 0)),
  );
  return [history.map(({ at }) => Date.parse(at)), ...stacked.reverse()];
}

function buildOptions(
  Plot: typeof uPlot,
  { format }: ChartKind,
  width: number,
  figure: HTMLElement,
  onCursor: (index: number | undefined) => void,
): uPlot.Options {
  const { borderTopColor: line, fontFamily } = getComputedStyle(figure);
  const [faint = "", ...tones] = [...figure.querySelectorAll(".faint, .swatch")].map(
    (each) => getComputedStyle(each).color,
  );
  const axis = { stroke: faint, font: `11px ${fontFamily}`, ticks: { show: false }, gap: 6 };
  const paths = Plot.paths.bars?.({ size: [0.78, 24, 1] });
  const xRange = (_: uPlot, first: number, last: number): uPlot.Range.MinMax => [
    Math.min(first, last - MIN_MINUTES * MINUTE_MS) - MINUTE_MS / 2,
    last + MINUTE_MS / 2,
  ];
  return {
    width,
    height: HEIGHT,
    padding: [10, 14, 0, 0],
    legend: { show: false },
    cursor: { y: false, points: { show: false }, drag: { x: false, y: false }, sync: { key: "traffic" } },
    scales: {
      x: {
        time: false,
        range: (plot) => xRange(plot, plot.data[0][0] ?? 0, plot.data[0][plot.data[0].length - 1] ?? 0),
      },
      y: { range: (_plot, _min, max) => [0, Math.max(4, max * 1.1)] },
    },
    axes: [
      {
        ...axis,
        size: 24,
        space: 60,
        incrs: TIME_STEPS,
        grid: { show: false },
        values: (_, at) => at.map((each) => formatTime(each)),
      },
      {
        ...axis,
        size: 56,
        space: 28,
        incrs: WHOLE_STEPS,
        grid: { stroke: line, width: 1 },
        values: (_, all) => all.map(format),
      },
    ],
    series: [
      {},
      ...tones.reverse().map((fill) => ({ fill, width: 0, points: { show: false }, ...(paths && { paths }) })),
    ],
    hooks: { setCursor: [({ cursor }) => onCursor(cursor.idx ?? undefined)] },
  };
}
