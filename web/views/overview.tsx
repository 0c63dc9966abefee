import type { ComponentChildren } from "preact";
import { linkTo } from "../address.ts";
import type { AttentionItem, Condition, OverviewView, Problem } from "../api/shape.ts";
import { COMMANDS } from "../commands.ts";
import { type Explanation, Value } from "../explain.tsx";
import { Findings } from "../findings.tsx";
import { LinkList, State, StatusIcon, UserText } from "../state.tsx";
import { createSubscription } from "../stream.ts";
import { Age } from "../time.tsx";
import type { View, ViewProps } from "../view.ts";
import { Changes } from "./history.tsx";
import { nodeLink } from "./nodes.tsx";
import { formatGroupSize } from "./services.tsx";

function Body({ address, answers }: ViewProps) {
  const view = answers.of(createSubscription("now"));
  if (view === undefined) return null;
  const { problems, attentionItems, recent } = view;
  const selected = address.query.get("finding");
  return (
    <>
      <HealthSummary {...view} />
      {selected !== null && !problems.some(({ key }) => key === selected) && (
        <p class="empty">The selected finding is no longer reported.</p>
      )}
      <Findings all={problems} selected={selected} />
      <Totals {...view} />
      <div class="beside">
        {attentionItems.length + view.groups.length > 0 && (
          <div class="stack">
            {attentionItems.length > 0 && (
              <section>
                <h2>Needs attention</h2>
                <ol class="attention">
                  {attentionItems.map((item) => (
                    <AttentionRow key={`${item.kind} ${item.link}`} {...item} />
                  ))}
                </ol>
              </section>
            )}
            {view.groups.length > 0 && <Groups {...view} />}
          </div>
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
function HealthSummary({ problems, attentionItems, leader, updatedAt, routeCoverage }: OverviewView) {
  const countProblems = (severity: Problem["severity"]): number =>
    problems.filter((problem) => problem.severity === severity).length;
  const [failing, degraded] = [countProblems("failing"), countProblems("degraded")];
  const attentionText =
    attentionItems.length === 1 ? "1 item needs attention" : `${attentionItems.length} items need attention`;
  const isFailing = failing > 0 || attentionItems.some((item) => item.condition === "failing");
  const condition = isFailing ? "failing" : degraded + attentionItems.length > 0 ? "degraded" : "ok";
  const counts = [failing > 0 ? `${failing} failing` : "", degraded > 0 ? `${degraded} degraded` : ""].filter(Boolean);
  // Objects can fail without a failing finding on this node, for example because of a task on another node.
  const showsItems = attentionItems.length > 0 && (counts.length === 0 || (isFailing && failing === 0));
  const headline = showsItems ? attentionText : counts.join(", ") || "No problems detected";
  return (
    <div>
      <h1 class={`verdict ${condition}`}>
        <StatusIcon condition={condition} />
        {headline}
      </h1>
      <p class="summary faint">
        <span>{leader === undefined ? "No overlay leader" : <Leader {...leader} />}</span>
        {routeCoverage.isPending && <span>Querying the nodes…</span>}
        {updatedAt !== undefined && (
          <Value explanation={LAST_UPDATE}>
            Last update <Age at={updatedAt} /> ago
          </Value>
        )}
      </p>
    </div>
  );
}

const KIND: Readonly<Record<AttentionItem["kind"], string>> = {
  node: "Node",
  network: "Network",
  vip: "Virtual IP",
  hostname: "Layer 7",
  task: "Workload",
};

function AttentionRow({ condition, kind, object, text, link }: AttentionItem) {
  return (
    <li>
      <StatusIcon condition={condition} />
      <span class="faint">{KIND[kind]}</span>
      <span>
        <a href={`#/${link}`}>
          <UserText text={object} />
        </a>
        : <UserText text={text} />
      </span>
    </li>
  );
}

function Groups({ groups, groupCount }: OverviewView) {
  return (
    <section>
      <h2>
        <a href={linkTo(["services"])}>
          Services{groups.length < groupCount && `, ${groups.length} of ${groupCount} groups`}
        </a>
      </h2>
      <ol class="groups">
        {groups.map((group) => (
          <li key={group.name}>
            <StatusIcon condition={group.condition} />
            <span>
              <a href={linkTo(["services"], { group: group.name })}>
                <UserText text={group.name} />
              </a>
              <span class="tag">{formatGroupSize(group)}</span>
            </span>
            <span>
              <LinkList {...group.services} />
            </span>
          </li>
        ))}
      </ol>
    </section>
  );
}

function Leader({ id, name }: NonNullable<OverviewView["leader"]>) {
  return (
    <>
      <a href={nodeLink({ id })}>
        <UserText text={name} />
      </a>{" "}
      is the overlay leader
    </>
  );
}

/** Shows totals as tiles that link to their views. */
function Totals(view: OverviewView) {
  const { nodes, tasks, routes, policies, vips, dns, networks, sources, failingNodes } = view;
  const failingSources = sources.filter(({ problem }) => problem !== undefined).length;
  return (
    <ul class="numbers">
      <Tile label="Nodes" link={["nodes"]} number={nodes.alive} word="alive">
        <ProblemCount is="failing" number={nodes.unreachable + nodes.unknown} word="unreachable" />
        <ProblemCount is="failing" number={failingNodes} word="failing" />
        <ProblemCount is="unknown" number={nodes.remembered} word="not contacted yet" />
        <ProblemCount is="unknown" number={nodes.left} word="left" />
      </Tile>
      <Tile label="Workloads" link={["services"]} number={tasks.ok} word="ok">
        <ProblemCount is="failing" number={tasks.failing} word="failing" />
        <ProblemCount is="degraded" number={tasks.degraded} word="degraded" />
        <ProblemCount is="unknown" number={tasks.unknown} word="unreachable" />
        <ProblemCount is="degraded" number={failingSources} word="sources failing" />
      </Tile>
      <Tile
        label="Layer 7"
        link={["l7"]}
        number={routes.ok}
        word={Object.values(routes).some(Boolean) ? "ok" : "routes"}
      >
        <ProblemCount is="failing" number={routes.failing} word="failing" />
        <ProblemCount is="degraded" number={routes.degraded} word="degraded" />
        <ProblemCount is="unknown" number={routes.unknown} word="unknown" />
        {view.routeCoverage.gaps.length > 0 && <State is="degraded">incomplete</State>}
      </Tile>
      <Tile label="Policies" link={["policies"]} number={policies.total - policies.audit} word="enforced">
        <ProblemCount is="unknown" number={policies.audit} word="auditing" />
      </Tile>
      {vips !== undefined && (
        <Tile label="Virtual IPs" link={["vips"]} number={vips.ok} word="ok">
          <ProblemCount is="failing" number={vips.failing} word="failing" />
          <ProblemCount is="degraded" number={vips.degraded} word="degraded" />
        </Tile>
      )}
      <Tile label="Networks" link={["networks"]} number={networks.ok} word="ok">
        <ProblemCount is="failing" number={networks.failing} word="failing" />
        <ProblemCount is="degraded" number={networks.degraded} word="degraded" />
      </Tile>
      {dns !== undefined && (
        <Tile label="DNS" link={["names"]} number={dns.names} word="names">
          <ProblemCount is="degraded" number={dns.waiting} word="addresses not bound" />
        </Tile>
      )}
    </ul>
  );
}

const LAST_UPDATE: Explanation = {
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

function ProblemCount({
  is,
  number,
  word,
}: {
  readonly is: Condition;
  readonly number: number;
  readonly word: string;
}) {
  if (number === 0) return null;
  return (
    <State is={is}>
      {number.toLocaleString()} {word}
    </State>
  );
}

export const OVERVIEW: View = { title: "Overview", subscriptions: () => [createSubscription("now")], Body };
