import { render } from "preact";
import { useEffect, useState } from "preact/hooks";
import { type Address, linkTo, readAddress } from "./address.ts";
import type { Frame } from "./api/shape.ts";
import { COMMANDS } from "./commands.ts";
import { ExplanationPanel } from "./explain.tsx";
import { KeyHelp, useKeys } from "./keys.tsx";
import { navigate } from "./navigate.ts";
import { State, StatusIcon, UserText } from "./state.tsx";
import { createSubscription, type Responses, useResponses } from "./stream.ts";
import { Age, browserNow, toAgentTime } from "./time.tsx";
import { TRAFFIC } from "./traffic/view.tsx";
import type { View } from "./view.ts";
import { CERTIFICATES } from "./views/certificates.tsx";
import { HISTORY } from "./views/history.tsx";
import { L7 } from "./views/l7.tsx";
import { NAMES } from "./views/names.tsx";
import { NETWORK, NETWORKS } from "./views/networks.tsx";
import { NODE } from "./views/node.tsx";
import { NODES } from "./views/nodes.tsx";
import { OVERVIEW } from "./views/overview.tsx";
import { POLICIES } from "./views/policies.tsx";
import { POLICY } from "./views/policy.tsx";
import { ROUTE } from "./views/route.tsx";
import { SEARCH } from "./views/search.tsx";
import { SERVICES } from "./views/services.tsx";
import { VIP, VIPS } from "./views/vips.tsx";
import { WORKLOAD } from "./views/workload.tsx";
import { WORKLOADS } from "./views/workloads.tsx";

/** The views without an object, keyed by the first path segment. */
const LISTS: Readonly<Record<string, View>> = {
  now: OVERVIEW,
  history: HISTORY,
  services: SERVICES,
  tasks: WORKLOADS,
  l7: L7,
  certificates: CERTIFICATES,
  vips: VIPS,
  names: NAMES,
  policies: POLICIES,
  traffic: TRAFFIC,
  nodes: NODES,
  networks: NETWORKS,
};
/** The tabs of the navigation bar. A tab opens its first view, and lists its views in a second row. */
const TABS: readonly { readonly title: string; readonly views: readonly [string, ...string[]] }[] = [
  { title: "Overview", views: ["now"] },
  { title: "Workloads", views: ["services", "tasks"] },
  { title: "Routing", views: ["l7", "certificates", "vips", "names"] },
  { title: "Policies", views: ["policies"] },
  { title: "Traffic", views: ["traffic"] },
  { title: "Cluster", views: ["nodes", "networks", "history"] },
];
const DETAILS: Readonly<Record<string, View>> = {
  nodes: NODE,
  networks: NETWORK,
  vips: VIP,
  tasks: WORKLOAD,
  l7: ROUTE,
  policies: POLICY,
};

/** Returns the key in {@link LISTS} to which an address belongs. The search belongs to none. */
function findList({ view }: Address): string {
  return Object.hasOwn(LISTS, view) ? view : view === "search" ? "" : "now";
}

function selectView({ view, parts }: Address): View {
  if (view === "search") return SEARCH;
  const views = parts.length > 0 ? DETAILS : LISTS;
  return (Object.hasOwn(views, view) ? views[view] : undefined) ?? OVERVIEW;
}

const FRAME = createSubscription("frame");

function useAddress(): Address {
  const [hash, setHash] = useState(location.hash);
  useEffect(() => {
    const onChange = (): void => setHash(location.hash);
    addEventListener("hashchange", onChange);
    return () => removeEventListener("hashchange", onChange);
  }, []);
  return readAddress(hash);
}

function Page() {
  const address = useAddress();
  const view = selectView(address);
  const answers = useResponses([FRAME, ...view.subscriptions(address)]);
  const frame = answers.of(FRAME);
  const isHelpOpen = useKeys(TABS.map(({ views: [first] }) => first).join());
  const object = address.parts[0];
  const problemCount = (frame?.failing ?? 0) + (frame?.degraded ?? 0);
  useEffect(() => {
    const pageTitle = object === undefined ? view.title : `${object} · ${view.title}`;
    document.title = `${problemCount > 0 ? `(${problemCount}) ` : ""}${pageTitle} · dcos-net${frame === undefined ? "" : ` ${frame.node.name}`}`;
  }, [view, object, problemCount, frame]);
  const { Body } = view;
  return (
    <ExplanationPanel>
      <Header address={address} frame={frame} />
      <TabViews current={findList(address)} />
      <main id="main" tabIndex={-1} class={isStale(answers) ? "stale" : undefined}>
        {isStale(answers) && <StaleNotice answers={answers} />}
        <ApiErrors subscriptions={view.subscriptions(address)} answers={answers} />
        <Body address={address} answers={answers} frame={frame} />
      </main>
      <Footer answers={answers} frame={frame} />
      <Announcer frame={frame} />
      {isHelpOpen && <KeyHelp views={TABS.map(({ title }) => title)} />}
    </ExplanationPanel>
  );
}

function Header({ address, frame }: { readonly address: Address; readonly frame: Frame | undefined }) {
  const current = findList(address);
  return (
    <header>
      <button type="button" class="skip" onClick={() => document.getElementById("main")?.focus()}>
        Skip to content
      </button>
      <a class="home" href={linkTo(["now"])}>
        <img src="icon.svg" alt="" width="20" height="20" />
        <UserText text={frame?.node.name ?? "dcos-net"} />
      </a>
      <nav aria-label="Views">
        {TABS.map(({ title, views }) => (
          <a key={title} href={linkTo([views[0]])} aria-current={views.includes(current) ? "true" : undefined}>
            {title}
            {views[0] === "now" && frame !== undefined && frame.failing > 0 && <Badge count={frame.failing} />}
          </a>
        ))}
      </nav>
      <input
        type="search"
        id="search"
        aria-label="Search for an address, hostname, workload, policy or node"
        placeholder="Search  /"
        value={address.view === "search" ? (address.query.get("search") ?? "") : ""}
        onInput={({ currentTarget }) => {
          navigate(linkTo(["search"], { search: currentTarget.value }), address.view === "search");
        }}
      />
    </header>
  );
}

function TabViews({ current }: { readonly current: string }) {
  const tab = TABS.find(({ views }) => views.includes(current));
  if (tab === undefined || tab.views.length === 1) return null;
  return (
    <nav class="tab-views" aria-label={`${tab.title} views`}>
      {tab.views.map((name) => (
        <a key={name} href={linkTo([name])} aria-current={name === current ? "page" : undefined}>
          {LISTS[name]?.title}
        </a>
      ))}
    </nav>
  );
}

function Badge({ count }: { readonly count: number }) {
  return (
    <span class="badge">
      <StatusIcon condition="failing" />
      {count}
      <span class="unseen"> failing</span>
    </span>
  );
}

/** Shows the API errors for the current view. */
function ApiErrors({
  subscriptions,
  answers,
}: {
  readonly subscriptions: ReturnType<View["subscriptions"]>;
  readonly answers: Responses;
}) {
  const errors = subscriptions.flatMap((each) => (each.name === "name" ? [] : (answers.errorOf(each) ?? [])));
  return (
    <>
      {errors.map(({ tried, said: reason, remedy }) => (
        <p class="problem-notice" key={tried}>
          <State is="unknown">{[reason ?? tried, remedy].filter(Boolean).join("; ")}</State>
        </p>
      ))}
    </>
  );
}

const CONNECTIONS = {
  connecting: ["unknown", "connecting"],
  live: ["ok", "live"],
  silent: ["failing", "the agent is not responding"],
  disconnected: ["failing", "reconnecting to the agent"],
} as const;

function isStale({ connection }: Responses): boolean {
  return connection === "silent" || connection === "disconnected";
}

function StaleNotice({ answers }: { readonly answers: Responses }) {
  return (
    <p class="stale-notice" role="status">
      <State is="failing">
        <span>
          No update from the agent for <Age at={toAgentTime(answers.lastMessageAt)} />. This page may be out of date.
          Run <code>{COMMANDS.status()}</code> on the node.
        </span>
      </State>
    </p>
  );
}

function Footer({ answers, frame }: { readonly answers: Responses; readonly frame: Frame | undefined }) {
  const [condition, text] = CONNECTIONS[answers.connection];
  return (
    <footer>
      <State is={condition}>{text}</State>
      {frame !== undefined && (
        <span>
          viewed from <UserText text={frame.node.name} /> ({frame.node.address}), dcos-net {frame.version}
        </span>
      )}
      <span>
        <kbd>?</kbd> shortcuts
      </span>
    </footer>
  );
}

const ANNOUNCE_MS = 10_000;

/** Announces changed finding counts to screen readers, at most every ten seconds. */
function Announcer({ frame }: { readonly frame: Frame | undefined }) {
  const [text, setText] = useState("");
  const [at, setAt] = useState(0);
  const announcement = frame === undefined ? "" : `${frame.failing} failing, ${frame.degraded} degraded`;
  useEffect(() => {
    if (announcement === text) return;
    const timer = setTimeout(
      () => {
        setText(announcement);
        setAt(browserNow());
      },
      Math.max(0, at + ANNOUNCE_MS - browserNow()),
    );
    return () => clearTimeout(timer);
  }, [announcement, text, at]);
  return (
    <p class="unseen" aria-live="polite">
      {text}
    </p>
  );
}

render(<Page />, document.body);
