import type { ComponentChildren } from "preact";
import type { Condition, Need, NowView, Problem } from "../../api/ui/shape.ts";
import { linkTo } from "../address.ts";
import { COMMANDS } from "../commands.ts";
import { Command, type Explanation, Value } from "../explain.tsx";
import { Said, Shape, State } from "../state.tsx";
import { watched } from "../stream.ts";
import { Age } from "../time.tsx";
import type { View, ViewProps } from "../view.ts";
import { Changes } from "./history.tsx";
import { nodeLink } from "./nodes.tsx";

const SEVERITY: Readonly<Record<Problem["severity"], Condition>> = {
  failing: "failing",
  degraded: "degraded",
  notice: "unknown",
};

function Body({ answers }: ViewProps) {
  const view = answers.of(watched("now"));
  if (view === undefined) return null;
  const { problems, needs, recent } = view;
  return (
    <>
      <Verdict {...view} />
      {problems.length > 0 && (
        <ol class="problems">
          {problems.map((problem) => (
            <OneProblem key={`${problem.kind} ${problem.object}`} {...problem} />
          ))}
        </ol>
      )}
      <Numbers {...view} />
      <div class="beside">
        {needs.length > 0 && (
          <section>
            <h2>Needs attention</h2>
            <ol class="needs">
              {needs.map((need) => (
                <OneNeed key={need.link} {...need} />
              ))}
            </ol>
          </section>
        )}
        <section>
          <h2>
            <a href={linkTo(["history"])}>Recent changes</a>
          </h2>
          <Changes entries={recent} />
        </section>
      </div>
    </>
  );
}

/** Summarizes the cluster's health in one line. */
function Verdict({ problems, needs, leader, newsAt }: NowView) {
  const countOf = (severity: Problem["severity"]): number =>
    problems.filter((problem) => problem.severity === severity).length;
  const [failing, degraded] = [countOf("failing"), countOf("degraded")];
  const looks = needs.length === 1 ? "1 item needs attention" : `${needs.length} items need attention`;
  const condition = failing > 0 ? "failing" : degraded + needs.length > 0 ? "degraded" : "ok";
  const said = [failing > 0 ? `${failing} failing` : "", degraded > 0 ? `${degraded} degraded` : ""].filter(Boolean);
  return (
    <div>
      <h1 class={`verdict ${condition}`}>
        <Shape condition={condition} />
        {said.join(", ") || (needs.length > 0 ? looks : "No problems detected")}
      </h1>
      <p class="summary faint">
        <span>{leader === undefined ? "No overlay leader" : <Leader {...leader} />}</span>
        {newsAt !== undefined && (
          <Value explanation={NEWS}>
            Last update <Age at={newsAt} /> ago
          </Value>
        )}
      </p>
    </div>
  );
}

const KIND: Readonly<Record<Need["kind"], string>> = { node: "Node", vip: "Virtual IP", task: "Task" };

function OneNeed({ condition, kind, object, text, link }: Need) {
  return (
    <li>
      <Shape condition={condition} />
      <span class="faint">{KIND[kind]}</span>
      <span>
        <a href={`#/${link}`}>
          <Said text={object} />
        </a>{" "}
        {text}
      </span>
    </li>
  );
}

function Leader({ id, name }: NonNullable<NowView["leader"]>) {
  return (
    <>
      <a href={nodeLink({ id })}>
        <Said text={name} />
      </a>{" "}
      is the overlay leader
    </>
  );
}

function OneProblem({ severity, object, cause, remedy, impact, since }: Problem) {
  return (
    <li>
      <State is={SEVERITY[severity]}>{severity}</State>
      <div>
        <p>
          <strong>
            <Said text={object} />
          </strong>{" "}
          <Said text={cause} />
          <span class="faint">
            {" "}
            for <Age at={Date.parse(since)} />
          </span>
        </p>
        {impact !== undefined && <p>{impact}</p>}
        <Remedy text={remedy} />
      </div>
    </li>
  );
}

/** Renders text in backticks as copyable commands. */
function Remedy({ text }: { readonly text: string }) {
  return (
    <p class="remedy">
      {text.split("`").map((part, index) => (index % 2 === 1 ? <Command key={part} text={part} /> : part))}
    </p>
  );
}

/** Shows totals as tiles that link to their views. */
function Numbers({ nodes, tasks, vips, dns, networks, sources }: NowView) {
  const troubled = sources.filter(({ problem }) => problem !== undefined).length;
  return (
    <ul class="numbers">
      <Tile label="Nodes" link={["nodes"]} number={nodes.alive} word="alive">
        <Wrong is="failing" number={nodes.unreachable + nodes.unknown} word="unreachable" />
        <Wrong is="unknown" number={nodes.remembered} word="not contacted yet" />
        <Wrong is="unknown" number={nodes.left} word="left" />
      </Tile>
      <Tile label="Tasks" link={["tasks"]} number={tasks.running} word="running">
        <Wrong is="failing" number={tasks.unhealthy} word="unhealthy" />
        <Wrong is="unknown" number={tasks.lost} word="unreachable" />
        <Wrong is="degraded" number={troubled} word="sources failing" />
      </Tile>
      {vips !== undefined && (
        <Tile label="Virtual IPs" link={["vips"]} number={vips.ok} word="ok">
          <Wrong is="failing" number={vips.failing} word="failing" />
          <Wrong is="degraded" number={vips.degraded} word="degraded" />
        </Tile>
      )}
      <Tile label="Networks" link={["networks"]} number={networks} word="in use" />
      {dns !== undefined && (
        <Tile label="DNS" link={["names"]} number={dns.names} word="names">
          <Wrong is="degraded" number={dns.waiting} word="addresses not bound" />
        </Tile>
      )}
    </ul>
  );
}

const NEWS: Explanation = {
  title: "Last update",
  of: "the cluster view",
  meaning: "The time since this node last received a new fact. A long time is normal in an idle cluster.",
  command: COMMANDS.status(),
};

function Tile(props: {
  readonly label: string;
  readonly link: readonly string[];
  readonly number: number;
  readonly word: string;
  readonly children?: ComponentChildren;
}) {
  return (
    <li>
      <a href={linkTo(props.link)}>
        <span class="label">{props.label}</span>
        <span>
          <span class="number">{props.number.toLocaleString()}</span> {props.word}
        </span>
        {props.children}
      </a>
    </li>
  );
}

function Wrong({ is, number, word }: { readonly is: Condition; readonly number: number; readonly word: string }) {
  if (number === 0) return null;
  return (
    <State is={is}>
      {number.toLocaleString()} {word}
    </State>
  );
}

export const NOW: View = { title: "Overview", asks: () => [watched("now")], Body };
