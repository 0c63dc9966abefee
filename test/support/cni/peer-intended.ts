import type { Step } from "./peer-scenario.ts";

/** A value that differs between the two implementations after a call. A side that lacks the value is undefined. */
export interface Difference {
  /** Name of the scenario. */
  readonly scenario: string;
  /** The call and its zero-based index in the scenario. */
  readonly step: Step;
  readonly index: number;
  readonly path: string;
  readonly reference: string | undefined;
  readonly dcosNet: string | undefined;
  /** True if any ADD in the scenario has succeeded so far. */
  readonly anyAdded: boolean;
  /** True if both implementations rejected some container's only ADD so far. */
  readonly anyRefused: boolean;
}

/** An intentional difference from the reference plugins. */
export interface Intended {
  readonly reason: string;
  covers(difference: Difference): boolean;
}

/** Matches the paths of an attachment's kernel objects. */
const ATTACHMENT = /^(node|box\d) (link|address|route[46]|net\/\S*)\b/;

function withoutNamespace({ env }: Step): boolean {
  return env !== undefined && "CNI_NETNS" in env && (env["CNI_NETNS"] ?? "") === "";
}

/** All intentional differences from version 1.1.1 of the reference plugins. */
export const INTENDED: readonly Intended[] = [
  {
    reason: "errors use the specification's codes; the reference returns 999 for almost everything",
    covers: ({ path, reference, dcosNet }) => path === "error code" && reference === "999" && dcosNet !== undefined,
  },
  {
    reason: "specification 1.1.0 is supported",
    covers: ({ step, path }) =>
      (step.verb === "VERSION" && /^result\.(cniVersion|supportedVersions\.6)$/.test(path)) ||
      (typeof step.config === "object" && "cniVersion" in step.config && step.config.cniVersion === "1.1.0"),
  },
  {
    reason: "a lease index lets allocation avoid reading every lease",
    covers: ({ path, reference }) => path.startsWith("file ./.dcos-net/") && reference === undefined,
  },
  {
    reason: "a call that allocates no address creates no directory or lock",
    covers: ({ path, dcosNet }) => path === "file ./net/lock" && dcosNet === undefined,
  },
  {
    reason: "addresses use IFA_F_NODAD, so duplicate address detection stays enabled on the link",
    covers: ({ path, reference, dcosNet }) => path.endsWith("/accept_dad") && reference === "0" && dcosNet === "1",
  },
  {
    reason: "arp_notify is set only where there is an IPv4 address to announce",
    covers: ({ path, reference, dcosNet }) => path.endsWith("/arp_notify") && reference === "1" && dcosNet === "0",
  },
  {
    reason: "DEL without a namespace also removes the link; the reference relies on namespace deletion",
    covers: ({ step, path, dcosNet }) =>
      step.verb === "DEL" &&
      withoutNamespace(step) &&
      ATTACHMENT.test(path) &&
      // A bridge reverts to its default MTU when its last port is removed.
      (dcosNet === undefined || path === "node link br0 mtu"),
  },
  {
    reason: "DEL succeeds even if CNI_NETNS is not a namespace",
    covers: ({ step, path, reference }) =>
      step.verb === "DEL" &&
      step.env?.["CNI_NETNS"] === "/etc/hostname" &&
      (path === "exit" || reference === "999" || path === "error text"),
  },
  {
    reason: "a rejected ADD leaves no links; the reference leaves the container link and the new bridge",
    covers: ({ path, dcosNet, anyAdded, anyRefused }) =>
      dcosNet === undefined && ATTACHMENT.test(path) && anyRefused && !(anyAdded && path.startsWith("node link br0")),
  },
  {
    reason: "a requested address outside the ranges is rejected before any address is allocated",
    covers: ({ path, dcosNet, anyRefused }) =>
      anyRefused && path.startsWith("file ./net/last_reserved_ip") && dcosNet === undefined,
  },
  {
    reason: "the address is allocated first and released on failure, which advances last_reserved_ip",
    covers: ({ path, reference, anyRefused }) =>
      anyRefused && /^file \.\/net\/(last_reserved_ip\.0|lock)$/.test(path) && reference === undefined,
  },
  {
    reason: "the gateway belongs to the network and is configured first, so a rejected ADD keeps it",
    covers: ({ step, path, anyAdded, anyRefused }) =>
      step.verb === "ADD" && anyRefused && !anyAdded && /^node (address br0|route4|net\/ipv4\/ip_forward)/.test(path),
  },
  {
    reason: "CHECK detects that the bridge lost the container's gateway",
    covers: ({ scenario, step, path }) =>
      scenario === "bridge, forced gateway address change" && step.verb === "CHECK" && /^(exit|error)/.test(path),
  },
  {
    reason: "portmap CHECK supports single-stack containers; the reference expects chains for both families",
    covers: ({ step, path, reference }) =>
      step.plugin === "portmap" &&
      step.verb === "CHECK" &&
      (path === "exit" || path === "error text" || reference === "999"),
  },
  {
    reason: "portmap's DEL doesn't need the port mappings, so it doesn't fail on bad ones",
    covers: ({ step, path, reference }) =>
      step.plugin === "portmap" &&
      step.verb === "DEL" &&
      (path === "exit" || path === "error text" || reference === "999"),
  },
  {
    reason: "IP in CNI_ARGS needs no IgnoreUnknown, because addresses are allocated in the same process",
    covers: ({ step }) => step.env?.["CNI_ARGS"] === "IP=10.80.0.99",
  },
  {
    reason: "loopback returns results in the configured version's format; the reference always uses 1.0.0",
    covers: ({ step, path }) => step.plugin === "loopback" && path.startsWith("result."),
  },
];
