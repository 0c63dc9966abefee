import { pick, seededRandom } from "../random.ts";
import type { FlowKind } from "../traffic/marked-peer.ts";
import { type ContainerName, type Family, NODES, type NodeNumber, ROUTES, type Route } from "./topology.ts";

const EVENTS_PER_SEED = 6;
/** The larger size needs fragments or several segments on every link. */
const MESSAGE_SIZES = [200, 200, 4000];

export const ENCRYPTION_MODES = ["off", "preferred", "required"] as const;
export const UPLINKS = ["plain", "bond", "vlan", "vlan on bond"] as const;
const FIREWALLS = ["none", "stateful", "ct state new"] as const;
/** The connections that a policy can allow. */
const GRANTS = [
  "web to near",
  "web to db",
  "web to nodes",
  "web to outside",
  "near to db",
  "nodes to db",
  "outside to db",
] as const;
/** The values of the settings that a reload applies. */
const SWITCHES = {
  flow_cache: ["auto", "off"],
  direct_routing: ["on", "off"],
  protect_tables: ["on", "off"],
  traffic_counters: ["on", "connections", "off"],
} as const;
const CACHING_SWITCHES = { flow_cache: "auto", direct_routing: "off" };

export type EncryptionMode = (typeof ENCRYPTION_MODES)[number];
export type Uplink = (typeof UPLINKS)[number];
export type Firewall = (typeof FIREWALLS)[number];
export type Grant = (typeof GRANTS)[number];
export type Runtime = "cni" | "docker";
export type DataPlane = "nftables" | "socket" | "ipvs";
type Switches = Readonly<Record<keyof typeof SWITCHES, string>>;

/** The choices that a machine supports. */
export interface Choices {
  readonly runtimes: readonly Runtime[];
  readonly dataPlanes: readonly DataPlane[];
  readonly uplinks: readonly Uplink[];
  /** Multiplies the pauses between messages, for a machine that could not keep up with them. */
  readonly slowdown?: number;
  readonly initialModes: readonly EncryptionMode[];
  readonly hasLayer7: boolean;
}

export interface NodeState {
  readonly dataPlane: DataPlane;
  readonly firewall: Firewall;
  /** An operator's rule in a table of its own drops the traffic between the tenants. */
  readonly hasUserRule: boolean;
  readonly switches: Switches;
}

/** The features that events change. */
export interface State {
  readonly encryption: EncryptionMode;
  readonly policy: "none" | { readonly revoked: readonly Grant[] };
  readonly isIsolated: boolean;
  readonly nodes: Readonly<Record<NodeNumber, NodeState>>;
}

export type Event =
  | { readonly type: "encryption" | "policy" | "edit policy" | "isolation" | "swap addresses" }
  | { readonly type: "replace container"; readonly name: ContainerName }
  | { readonly type: (typeof NODE_EVENTS)[number]; readonly node: NodeNumber };

/** An event, and the features after it. */
export interface Step {
  readonly event: Event;
  readonly state: State;
}

export interface Path extends Route {
  readonly kind: FlowKind;
  readonly family: Family;
  readonly size: number;
}

export interface Combination {
  readonly uplink: Uplink;
  readonly slowdown: number;
  readonly hasLayer7: boolean;
  readonly hasSecondAddress: boolean;
  readonly runtimes: Readonly<Record<ContainerName, Runtime>>;
  readonly initial: State;
  readonly steps: readonly Step[];
  readonly paths: readonly Path[];
}

const NODE_EVENTS = [
  "reload firewall",
  "toggle user rule",
  "reload settings",
  "switch data plane",
  "restart agent",
  "kill agent",
  "freeze agent",
  "flush conntrack",
  "restart uplink",
  "add qdiscs",
] as const;
/** The types that change the most rules appear twice. */
const EVENT_TYPES = [
  ...NODE_EVENTS,
  ...([
    "reload firewall",
    "toggle user rule",
    "encryption",
    "encryption",
    "policy",
    "policy",
    "edit policy",
    "edit policy",
    "isolation",
    "replace container",
    "swap addresses",
  ] as const),
];

type Random = () => number;

/** The result depends only on the arguments, so a seed can be repeated alone. */
export function drawCombination(seed: number, choices: Choices): Combination {
  const random = seededRandom(seed);
  const hasLayer7 = random() < 0.5 && choices.hasLayer7;
  const hasSecondAddress = random() < 0.5;
  const drawRuntime = () => pick(random, choices.runtimes);
  const web = drawRuntime();
  const runtimes = { web, near: web, db: drawRuntime(), tenant1: drawRuntime(), tenant2: drawRuntime() };
  // A firewall or direct routing can suspend the flow cache, so a third of the seeds start without them.
  const isCaching = seed % 3 === 0;
  // Direct routing needs both nodes, so they start with the same settings.
  const switches = { ...drawSwitches(random), ...(isCaching && CACHING_SWITCHES) };
  const drawNode = (): NodeState => ({
    dataPlane: pick(random, choices.dataPlanes),
    firewall: isCaching ? "none" : pick(random, FIREWALLS),
    hasUserRule: false,
    switches,
  });
  const initial: State = {
    encryption: pick(random, choices.initialModes),
    policy: drawPolicy(random),
    isIsolated: random() < 0.5,
    nodes: { 1: drawNode(), 2: drawNode() },
  };
  const steps: Step[] = [];
  while (steps.length < EVENTS_PER_SEED) steps.push(drawStep(random, steps.at(-1)?.state ?? initial, choices));
  const paths = ROUTES.filter(
    ({ via, isSecondAddress }) => (via !== "layer7" || hasLayer7) && (!isSecondAddress || hasSecondAddress),
  )
    .flatMap((route) => drawPaths(random, route))
    .map((path) => (choices.dataPlanes.includes("ipvs") ? fitToIpvs(path) : path));
  // Consecutive seeds cover all uplinks, even in the few runs that a virtual machine has time for.
  const uplink = choices.uplinks[seed % choices.uplinks.length] ?? "plain";
  return { uplink, slowdown: choices.slowdown ?? 1, hasLayer7, hasSecondAddress, runtimes, initial, steps, paths };
}

function drawSwitches(random: Random): Switches {
  return {
    flow_cache: pick(random, SWITCHES.flow_cache),
    direct_routing: pick(random, SWITCHES.direct_routing),
    protect_tables: pick(random, SWITCHES.protect_tables),
    traffic_counters: pick(random, SWITCHES.traffic_counters),
  };
}

function drawPolicy(random: Random): State["policy"] {
  return random() < 0.3 ? "none" : { revoked: GRANTS.filter(() => random() < 0.3) };
}

function drawPaths(random: Random, route: Route): Path[] {
  const isProxied = route.via === "layer7";
  const kinds: readonly FlowKind[] = isProxied ? ["tcp", "push"] : ["tcp", "push", "udp"];
  const families: readonly Family[] = isProxied ? [4] : [4, 6];
  return kinds.map((kind) => ({ ...route, kind, family: pick(random, families), size: pick(random, MESSAGE_SIZES) }));
}

/** See "Data planes" in docs/reference/virtual-ips.md. */
function fitToIpvs(path: Path): Path {
  const isRefused = path.via?.startsWith("vip") && path.kind === "udp" && path.family === 6;
  return isRefused ? { ...path, size: Math.min(...MESSAGE_SIZES) } : path;
}

function drawStep(random: Random, state: State, choices: Choices): Step {
  const [type, node] = [pick(random, EVENT_TYPES), pick(random, NODES)];
  const drawOther = <T>(current: T, draw: () => T): T => {
    for (;;) {
      const value = draw();
      if (!Bun.deepEquals(value, current)) return value;
    }
  };
  const changeNode = (change: Partial<NodeState>): State => ({
    ...state,
    nodes: { ...state.nodes, [node]: { ...state.nodes[node], ...change } },
  });
  switch (type) {
    case "encryption": {
      const encryption = drawOther(state.encryption, () => pick(random, ENCRYPTION_MODES));
      return { event: { type }, state: { ...state, encryption } };
    }
    case "policy":
      return { event: { type }, state: { ...state, policy: drawOther(state.policy, () => drawPolicy(random)) } };
    case "edit policy": {
      // Only one grant changes, so the flows of the others must survive.
      const [grant, revoked] = [pick(random, GRANTS), state.policy === "none" ? [] : state.policy.revoked];
      const policy = { revoked: GRANTS.filter((each) => revoked.includes(each) !== (each === grant)) };
      return { event: { type }, state: { ...state, policy } };
    }
    case "swap addresses":
      return { event: { type }, state };
    case "isolation":
      return { event: { type }, state: { ...state, isIsolated: !state.isIsolated } };
    case "replace container":
      return { event: { type, name: pick(random, ["web", "near", "db"] as const) }, state };
    case "reload firewall":
      return { event: { type, node }, state: changeNode({ firewall: pick(random, FIREWALLS), hasUserRule: false }) };
    case "toggle user rule":
      return { event: { type, node }, state: changeNode({ hasUserRule: !state.nodes[node].hasUserRule }) };
    case "reload settings": {
      const switches = drawOther(state.nodes[node].switches, () => drawSwitches(random));
      return { event: { type, node }, state: changeNode({ switches }) };
    }
    case "switch data plane": {
      const dataPlane = drawOther(state.nodes[node].dataPlane, () => pick(random, choices.dataPlanes));
      return { event: { type, node }, state: changeNode({ dataPlane }) };
    }
    default:
      return { event: { type, node }, state };
  }
}
