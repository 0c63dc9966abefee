import { linkTo } from "./address.ts";
import type { Condition, Problem, Verdict } from "./api/shape.ts";
import { Command } from "./explain.tsx";
import { State, UserText } from "./state.tsx";
import type { Column } from "./table.tsx";
import { Age } from "./time.tsx";

const SEVERITY: Readonly<Record<Problem["severity"], Condition>> = {
  failing: "failing",
  degraded: "degraded",
  notice: "unknown",
};

/** Lists findings with their fixes and links to their subjects. `selected` is the key of the one to highlight. */
export function Findings({ all, selected }: { readonly all: readonly Problem[]; readonly selected?: string | null }) {
  if (all.length === 0) return null;
  return (
    <ol class="problems" aria-label="Findings">
      {all.map((problem) => (
        <Finding key={problem.key} problem={problem} isSelected={problem.key === selected} />
      ))}
    </ol>
  );
}

function scrollIntoView(element: HTMLElement | null): void {
  element?.scrollIntoView({ block: "center" });
}

function Finding({ problem, isSelected }: { readonly problem: Problem; readonly isSelected: boolean }) {
  const { severity, object, cause, remedy, impact, since, links } = problem;
  return (
    <li aria-current={isSelected ? "true" : undefined} ref={isSelected ? scrollIntoView : null}>
      <State is={SEVERITY[severity]}>{severity}</State>
      <div>
        <p>
          <strong>
            <UserText text={object} />
          </strong>
          : <UserText text={cause} />{" "}
          <span class="faint unbroken">
            for <Age at={Date.parse(since)} />
          </span>
        </p>
        {impact !== undefined && <p>{impact}</p>}
        <Remedy text={remedy} />
        <p class="links">
          {links.map(({ text, link }) => (
            <a key={link + text} href={`#/${link}`}>
              <UserText text={text} />
            </a>
          ))}
        </p>
      </div>
    </li>
  );
}

/** Renders a suggested fix, whose commands are in backticks. */
export function Remedy({ text }: { readonly text: string }) {
  return (
    <p class="remedy">
      {text.split("`").map((part, index) => (index % 2 === 1 ? <Command key={part} text={part} /> : part))}
    </p>
  );
}

export function VerdictText({ condition, state }: Verdict) {
  return (
    <State is={condition}>
      <UserText text={state} />
    </State>
  );
}

export function findingLink({ finding }: Verdict): string | undefined {
  return finding === undefined ? undefined : linkTo(["now"], { finding });
}

/** The state column of a list. A state that a finding explains links to that finding. */
export function stateColumn<Row extends Verdict>(meaning: string): Column<Row> {
  return { head: "State", cell: VerdictText, link: findingLink, kind: "verdict-cell", sort: "state", meaning };
}
