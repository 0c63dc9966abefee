import { type Address, linkTo } from "../address.ts";
import type { EndedWorkload, WorkloadView } from "../api/shape.ts";
import { COMMANDS } from "../commands.ts";
import { Command } from "../explain.tsx";
import { Findings, VerdictText } from "../findings.tsx";
import { LinkList, ServiceLinks, State, TruncatedList, UserText } from "../state.tsx";
import { createSubscription } from "../stream.ts";
import { Age, formatDate } from "../time.tsx";
import type { View, ViewProps } from "../view.ts";
import { Denials } from "./denials.tsx";
import { Changes } from "./history.tsx";

const MAX_LISTED = 50;

const watchWorkload = ({ parts: [key = ""] }: Address) => createSubscription("task", { key });

function Body({ address, answers }: ViewProps) {
  const view = answers.of(watchWorkload(address));
  if (view === undefined) return null;
  const { task, ended, changes } = view;
  if (task === undefined && ended === undefined)
    return (
      <p class="empty">
        This workload has ended or has not been reported yet. <a href={linkTo(["history"])}>Recent changes</a>
      </p>
    );
  return (
    <>
      {task !== undefined && <Details task={task} />}
      {task?.denials !== undefined && (
        <Denials list={task.denials} command={COMMANDS.serviceDenials(`${task.name}.${task.group}`)} />
      )}
      {ended !== undefined && <Ended task={ended} />}
      <section>
        <h2>Recent changes</h2>
        <Changes entries={changes} />
      </section>
    </>
  );
}

function Details({ task }: { readonly task: NonNullable<WorkloadView["task"]> }) {
  const { name, id, instance, node, nodeId, mode, addresses, networks, ports, services, names, labels } = task;
  return (
    <>
      <h1>
        <UserText text={name} /> <VerdictText condition={task.condition} state={task.state} />
        <a href={linkTo(["traffic"], { service: `${name}.${task.group}` })}>Show traffic</a>
      </h1>
      <Findings all={task.findings} />
      <dl class="facts" aria-label="Workload details">
        <dt>ID</dt>
        <dd class="code">
          <UserText text={id} />
        </dd>
        <dt>Group</dt>
        <dd>
          <a href={linkTo(["services"], { group: task.group })}>
            <UserText text={task.group} />
          </a>
        </dd>
        {instance !== id && (
          <>
            <dt>Instance</dt>
            <dd>
              <UserText text={instance} />
            </dd>
          </>
        )}
        <dt>Runtime</dt>
        <dd>
          <UserText text={task.runtime} />
        </dd>
        <dt>Node</dt>
        <dd>
          <a href={linkTo(["nodes", nodeId])}>
            <UserText text={node} />
          </a>
        </dd>
        <dt>Network mode</dt>
        <dd>{mode}</dd>
        <dt>Networks</dt>
        <dd>
          <LinkList links={networks.map((text) => ({ text, link: `networks/${encodeURIComponent(text)}` }))} />
        </dd>
        <dt>Addresses</dt>
        <dd class="code">
          <TruncatedList texts={addresses} maxItems={MAX_LISTED} />
        </dd>
        <dt>Ports</dt>
        <dd class="code">
          <TruncatedList texts={ports} maxItems={MAX_LISTED} />
        </dd>
        <dt>Backend of</dt>
        <dd>
          <ServiceLinks links={services} maxItems={MAX_LISTED} />
        </dd>
        <dt>Policies</dt>
        <dd class="lines">
          {task.policies.length === 0 && <span class="none">–</span>}
          {task.policies.slice(0, MAX_LISTED).map(({ text, link, effect }) => (
            <span key={link}>
              <a href={`#/${link}`}>
                <UserText text={text} />
              </a>{" "}
              <span class="faint">{effect}</span>
            </span>
          ))}
          {task.policies.length > MAX_LISTED && <span class="more">+{task.policies.length - MAX_LISTED}</span>}
        </dd>
        <dt>Task names</dt>
        <dd class="code lines">
          <LinkList links={names.map((text) => ({ text, link: `names?${new URLSearchParams({ name: text })}` }))} />
        </dd>
        {task.shortNames.length > 0 && (
          <>
            <dt>Short names</dt>
            <dd class="code lines">
              <TruncatedList texts={task.shortNames} maxItems={MAX_LISTED} />
            </dd>
          </>
        )}
        <dt>Labels</dt>
        <dd class="code lines">
          <TruncatedList texts={labels} maxItems={MAX_LISTED} />
        </dd>
        {task.drained !== undefined && (
          <>
            <dt>Drained for</dt>
            <dd>
              <Age at={task.drained} />
            </dd>
          </>
        )}
        {task.fact !== undefined && (
          <>
            <dt>Last update</dt>
            <dd>
              <Age at={task.fact.at} /> ago, from <UserText text={task.fact.ownerName} />
            </dd>
          </>
        )}
      </dl>
      <p>
        <Command text={COMMANDS.workload(instance, node)} />
      </p>
    </>
  );
}

function Ended({ task: { name, group, id, addresses, where, at } }: { readonly task: EndedWorkload }) {
  return (
    <>
      <h1>
        <UserText text={group === undefined ? name : `${name}.${group}`} />{" "}
        <State is="unknown">ended {formatDate(at)}</State>
      </h1>
      <dl class="facts">
        <dt>ID</dt>
        <dd class="code">
          <UserText text={id} />
        </dd>
        <dt>Node</dt>
        <dd>
          <UserText text={where} />
        </dd>
        <dt>Last addresses</dt>
        <dd class="code">
          <TruncatedList texts={addresses} maxItems={MAX_LISTED} />
        </dd>
      </dl>
    </>
  );
}

export const WORKLOAD: View = { title: "Workload", subscriptions: (address) => [watchWorkload(address)], Body };
