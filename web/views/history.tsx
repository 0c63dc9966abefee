import { Fragment } from "preact";
import { type Address, linkTo } from "../address.ts";
import type { HistoryEntry, HistoryView } from "../api/shape.ts";
import { navigate } from "../navigate.ts";
import { StatusIcon, UserText } from "../state.tsx";
import { createSubscription } from "../stream.ts";
import { browserNow, formatDate, formatTime, toAgentTime } from "../time.tsx";
import type { View, ViewProps } from "../view.ts";
import { listQuery } from "./list.ts";

const MINUTE_MS = 60_000;
const MINUTES_SHOWN = 61;
const readUntil = ({ query }: Address): string | undefined => /^\d{1,10}$/.exec(query.get("until") ?? "")?.[0];
const watchHistory = (address: Address) => {
  const until = readUntil(address);
  return createSubscription("history", { ...listQuery(address.query), ...(until && { until }) });
};

function Body({ address, answers }: ViewProps) {
  const view = answers.of(watchHistory(address));
  if (view === undefined) return null;
  const { last, minutes, entries, total, omitted } = view;
  const search = address.query.get("search") ?? "";
  const until = Number(readUntil(address) ?? 0) * 1000;
  const linkAt = (time: number): string => linkTo(["history"], { until: time / 1000, search });
  return (
    <>
      <h1>Changes in the last 24 hours</h1>
      <Chart minutes={minutes} until={until} last={last} linkAt={linkAt} />
      <div class="question">
        <label>
          <span>Show changes until</span>
          <input
            type="time"
            value={until > 0 ? new Date(until).toTimeString().slice(0, 5) : ""}
            onInput={({ currentTarget: { value } }) => navigate(linkAt(findLastOccurrence(value)), true)}
          />
        </label>
        <label>
          <span>Filter changes</span>
          <input
            type="search"
            value={search}
            onInput={({ currentTarget }) =>
              navigate(linkTo(["history"], { until: until / 1000, search: currentTarget.value }), true)
            }
          />
        </label>
      </div>
      <p class="summary">
        {until > 0 && <span>Until {formatDate(until + MINUTE_MS - 1)}</span>}
        <a href={linkAt((until || last) - MINUTE_MS)}>Previous minute</a>
        {until > 0 && <a href={linkAt(until + MINUTE_MS)}>Next minute</a>}
        {until > 0 && <a href={linkAt(0)}>Now</a>}
        {total > entries.length && (
          <span class="faint">
            the latest {entries.length} of {total.toLocaleString()}
          </span>
        )}
        {omitted > 0 && <span class="faint">{omitted.toLocaleString()} more changes not listed</span>}
      </p>
      <Changes entries={entries} />
    </>
  );
}

/** Returns the latest past moment with a local time such as `07:25`, or 0 for an empty field. */
function findLastOccurrence(time: string): number {
  const [hours, minutes] = time.split(":").map(Number);
  if (hours === undefined || minutes === undefined) return 0;
  const now = toAgentTime(browserNow());
  const date = new Date(now);
  date.setHours(hours, minutes, 0, 0);
  if (date.getTime() > now) date.setDate(date.getDate() - 1);
  return date.getTime();
}

/** Consecutive changes of the same kind within this period are grouped. */
const GROUP_WINDOW_MS = 10_000;
const MAX_LISTED_OBJECTS = 4;

/** Lists changes, newest first. Similar changes, such as the loss of all tasks on a node, share one line. */
export function Changes({ entries }: { readonly entries: readonly HistoryEntry[] }) {
  if (entries.length === 0) return <p class="empty">No recent changes.</p>;
  return (
    <ol class="changes">
      {groupEntries(entries).map((group) => (
        <Change key={`${group[0]?.at} ${group[0]?.object} ${group[0]?.text}`} group={group} />
      ))}
    </ol>
  );
}

function groupEntries(entries: readonly HistoryEntry[]): HistoryEntry[][] {
  const groups: HistoryEntry[][] = [];
  for (const entry of entries) {
    const group = groups.at(-1);
    const first = group?.[0];
    if (
      first?.text === entry.text &&
      first.kind === entry.kind &&
      first.condition === entry.condition &&
      first.at - entry.at < GROUP_WINDOW_MS
    )
      group?.push(entry);
    else groups.push([entry]);
  }
  return groups;
}

function Change({ group }: { readonly group: readonly HistoryEntry[] }) {
  const [first] = group;
  if (first === undefined) return null;
  const { at, condition, text, kind } = first;
  const objects = new Map(group.map((entry) => [entry.object, entry.link]));
  const nodes = new Set(group.flatMap(({ where }) => where ?? []));
  const [node] = nodes;
  return (
    <li class={condition}>
      <time dateTime={new Date(at).toISOString()}>{formatTime(at, true)}</time>
      <StatusIcon condition={condition} />
      <span>
        {kind === "problem" && condition === "ok" && "Resolved: "}
        {[...objects].slice(0, MAX_LISTED_OBJECTS).map(([object, link], index) => (
          <Fragment key={object}>
            {index > 0 && ", "}
            {link === undefined ? (
              <UserText text={object} />
            ) : (
              <a href={`#/${link}`}>
                <UserText text={object} />
              </a>
            )}
          </Fragment>
        ))}
        {objects.size > MAX_LISTED_OBJECTS && ` and ${objects.size - MAX_LISTED_OBJECTS} more`}
        {kind === "problem" ? ": " : " "}
        <UserText text={text} />
        {group.length > objects.size && ` (${group.length} times)`}
        {node !== undefined && (
          <span class="faint"> on {nodes.size === 1 ? <UserText text={node} /> : `${nodes.size} nodes`}</span>
        )}
      </span>
    </li>
  );
}

/** A bar chart of changes per minute, with problems at the bottom of each bar. Each bar links to its minute. */
function Chart(
  props: Pick<HistoryView, "minutes" | "last"> & { readonly until: number; readonly linkAt: (time: number) => string },
) {
  const { minutes, until, last, linkAt } = props;
  const known = new Map(minutes.map((minute) => [minute.at, minute]));
  const peak = Math.max(1, ...minutes.map(({ changes }) => changes));
  // A square root scale keeps a single change visible next to thousands.
  const heightOf = (count: number): string => (count === 0 ? "0" : `${Math.max(4, 100 * Math.sqrt(count / peak))}%`);
  const hour = Array.from({ length: MINUTES_SHOWN }, (_, index) => last - (MINUTES_SHOWN - 1 - index) * MINUTE_MS);
  return (
    <section class="hour" aria-label="Changes per minute">
      <ol>
        {hour.map((at) => {
          const { changes, bad } = known.get(at) ?? { changes: 0, bad: 0 };
          const label = `${formatTime(at)}: ${changes} changes${bad > 0 ? `, including ${bad} with problems` : ""}`;
          return (
            <li key={at}>
              <a
                href={linkAt(at)}
                tabIndex={-1}
                title={label}
                aria-label={label}
                aria-current={at === until ? "time" : undefined}
              >
                <span style={{ height: heightOf(changes) }}>
                  <span style={{ height: changes === 0 ? "0" : `${(100 * bad) / changes}%` }} />
                </span>
              </a>
            </li>
          );
        })}
      </ol>
      <p aria-hidden="true">
        {[60, 45, 30, 15, 0].map((ago) => (
          <span key={ago}>{formatTime(last - ago * MINUTE_MS)}</span>
        ))}
      </p>
    </section>
  );
}

export const HISTORY: View = { title: "History", subscriptions: (address) => [watchHistory(address)], Body };
