import { type ApiOptions, queryAgent } from "../../agent/cli/api-option.ts";
import type { App } from "../../agent/feature.ts";
import { formatList } from "../../lib/log.ts";
import type { CertificateEntry, CertificateInventory } from "../api/certificate-inventory.ts";

const POLL_INTERVAL_MS = 500;
const DEFAULT_TIMEOUT_MS = 120_000;

/** The progress of one hostname's new certificate. */
export interface Replacement {
  readonly name: string;
  /** `unused` means that no load balancer needs the certificate. */
  readonly state: "replaced" | "unused" | "pending" | "failed";
  readonly message: string;
  /** The names of the load balancers that get the certificate when they return. */
  readonly unreachable: readonly string[];
}

/** Returns false for an entry whose node has not acted on the change yet. */
type IsUpdated = (entry: CertificateEntry) => boolean;

export async function queryCertificates(app: App, options: ApiOptions): Promise<CertificateInventory> {
  return (await queryAgent(app, options, "/v1/certificates")) as CertificateInventory;
}

/** Prints the progress until each hostname has an outcome. Orders run in turn, so the timeout applies to each. */
export async function followReplacements(
  app: App,
  options: ApiOptions & { readonly timeout?: number },
  names: readonly string[],
  isUpdated: IsUpdated,
): Promise<Replacement[]> {
  let remaining = Number.POSITIVE_INFINITY;
  let deadline = 0;
  let printed: string | undefined;
  for (;;) {
    const inventory = await queryCertificates(app, options);
    const replacements = names.map((name) => assessReplacement(inventory, name, isUpdated));
    const pending = replacements.filter(({ state }) => state === "pending");
    if (pending.length < remaining) deadline = performance.now() + (options.timeout ?? DEFAULT_TIMEOUT_MS);
    remaining = Math.min(remaining, pending.length);
    const [next] = pending;
    if (next === undefined || performance.now() > deadline) return replacements;
    const note = `${next.name}: ${next.message}`;
    if (note !== printed) app.out.note(note);
    printed = note;
    await Bun.sleep(POLL_INTERVAL_MS);
  }
}

export function assessReplacement(
  { certificates, silentNodes }: CertificateInventory,
  name: string,
  isUpdated: IsUpdated,
): Replacement {
  const reasons = new Map(silentNodes.map(({ id, reason }) => [id, reason]));
  const all = certificates
    .filter((entry) => entry.name === name && entry.source === "acme" && entry.state !== "unused")
    .flatMap((entry) => entry.nodes.map((node) => ({ entry, node: node.name, reason: reasons.get(node.id) })));
  const unreachable = all.flatMap(({ node, reason }) => (reason === "unreachable" ? node : []));
  const outcome = (state: Replacement["state"], message: string): Replacement => ({
    name,
    state,
    message,
    unreachable,
  });
  if (all.length === 0) return outcome("unused", "no load balancer needs the certificate");
  const live = all.filter(({ reason }) => reason !== "unreachable");
  const able = live.filter(({ reason }) => reason !== "unsupported");
  // One node's failure can be local, so the order has failed only if no other node can still succeed.
  if (able.every(({ entry }) => entry.state === "failed")) {
    const { problem = "all of its load balancers are unreachable or have not started", remedy = "start one of them" } =
      able[0]?.entry ?? {};
    return outcome("failed", `${problem}; ${remedy}`);
  }
  const behind = live.filter(({ entry }) => entry.state !== "valid" || !isUpdated(entry)).map(({ node }) => node);
  if (behind.length === 0)
    return outcome("replaced", `the new certificate is in use on ${formatList(live.map(({ node }) => node))}`);
  if (behind.length === live.length) return outcome("pending", "waiting for the CA to issue the certificate");
  return outcome("pending", `waiting for ${formatList(behind)} to load the certificate`);
}

export function isIncomplete({ state }: Replacement): boolean {
  return state === "pending" || state === "failed";
}

export function formatReplacement({ name, state, message }: Replacement): string {
  if (state === "failed") return `! ${name} has no new certificate: ${message}`;
  if (state === "pending") return `! ${name}: timed out ${message}; the agents continue in the background`;
  return `${name}: ${message}`;
}

export function describeUnreachable(replacements: readonly Replacement[]): string[] {
  const nodes = [...new Set(replacements.flatMap(({ unreachable }) => unreachable))];
  return nodes.length === 0
    ? []
    : [`These unreachable nodes keep the old certificate until they return: ${formatList(nodes)}.`];
}
