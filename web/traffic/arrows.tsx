import { trafficPartyKey, weigh } from "../../diagnosis/traffic/pairs.ts";
import { VISITORS } from "../../diagnosis/traffic/report.ts";
import { linkTo } from "../address.ts";
import type { Point } from "./geometry.ts";
import { type Arrow, failureShare, judgeTraffic, type Verdict } from "./graph.ts";
import { type Layout, placeLabels } from "./layout.ts";

export const VERDICTS: Readonly<Record<Verdict, string>> = {
  working: "working",
  degraded: "some failures",
  failing: "mostly failures",
  denied: "denied by a policy",
};

/** Long arrows are faint, except for the ones from visitors. */
const VISITORS_KEY = trafficPartyKey({ kind: "external", name: VISITORS });

interface ArrowsProps {
  readonly arrows: readonly Arrow[];
  readonly layout: Layout;
  /** The key of the card whose arrows are highlighted. */
  readonly pointed: string | undefined;
}

/** Draws the arrows, and labels the ones with problems. */
export function Arrows({ arrows, layout, pointed }: ArrowsProps) {
  const heaviest = Math.max(1, ...arrows.map(weigh));
  const problems = arrows.filter((arrow) => judgeTraffic(arrow) !== "working");
  const labels = placeLabels(layout, problems);
  const selectClasses = (arrow: Arrow): string => {
    const emphasis = arrow.from === pointed || arrow.to === pointed ? "lit" : "dimmed";
    const distance = layout.routes.get(arrow.key)?.isDirect && arrow.from !== VISITORS_KEY ? " direct" : "";
    return `${judgeTraffic(arrow)}-traffic${distance} ${pointed === undefined ? "" : emphasis}`;
  };
  const isInFront = ({ key, from, to }: Arrow): boolean => labels.has(key) || from === pointed || to === pointed;
  const draw = (arrow: Arrow) => (
    <path
      key={arrow.key}
      class={`arrow ${selectClasses(arrow)}`}
      d={layout.routes.get(arrow.key)?.path}
      stroke-width={1.25 + 2 * Math.sqrt(weigh(arrow) / heaviest)}
      marker-end={`url(#head-${judgeTraffic(arrow)})`}
    />
  );
  return (
    <>
      <svg width={layout.width} height={layout.height} aria-hidden="true">
        <ArrowHeads />
        {arrows.filter((arrow) => !isInFront(arrow)).map(draw)}
      </svg>
      {/* An arrow that passes behind a card can seem to end there. */}
      <svg class="front" width={layout.width} height={layout.height} aria-hidden="true">
        {arrows.filter(isInFront).map(draw)}
      </svg>
      {problems.map((arrow) => (
        <Label key={arrow.key} arrow={arrow} classes={selectClasses(arrow)} at={labels.get(arrow.key)} />
      ))}
    </>
  );
}

/** A denial links to its policy, or to the list if several policies refused the traffic. */
function Label({
  arrow,
  classes,
  at,
}: {
  readonly arrow: Arrow;
  readonly classes: string;
  readonly at: Point | undefined;
}) {
  const { denied, policies } = arrow;
  const common = { class: `arrow-label ${classes}`, style: { left: `${at?.x}px`, top: `${at?.y}px` } };
  const text = denied > 0 ? `${denied.toLocaleString()} denied` : `${Math.round(100 * failureShare(arrow))}% failed`;
  if (policies.size === 0)
    return (
      <span {...common} aria-hidden="true">
        {text}
      </span>
    );
  const title = `${text} by ${[...policies].join(", ")}`;
  const href = linkTo(["policies", ...(policies.size === 1 ? policies : [])]);
  return (
    <a {...common} href={href} title={title} aria-label={title} draggable={false}>
      {text}
    </a>
  );
}

function ArrowHeads() {
  return (
    <defs>
      {Object.keys(VERDICTS).map((verdict) => (
        <marker
          key={verdict}
          id={`head-${verdict}`}
          class={`${verdict}-traffic`}
          markerUnits="userSpaceOnUse"
          markerWidth="10"
          markerHeight="10"
          refX="9"
          refY="5"
          orient="auto"
        >
          <path d="M0 0 10 5 0 10Z" fill="currentColor" />
        </marker>
      ))}
    </defs>
  );
}
