import { type Line, type Tone, table } from "../../agent/cli/lines.ts";
import type { Config } from "../../agent/config/config.ts";
import { DEFAULT_GROUP } from "../../inventory/l7-labels.ts";
import { parseGroups } from "../../l7lb/marathon-lb/port.ts";
import { formatPoolProblem } from "../../l7lb/report.ts";
import type { NodeChange } from "../settings/change.ts";
import type { HostnameState } from "./hostnames.ts";
import type { Outcome } from "./wait.ts";

const TONES: Readonly<Partial<Record<HostnameState["state"], Tone>>> = {
  serving: "good",
  pending: "warning",
  failed: "bad",
};

type Changed = Pick<NodeChange, "dryRun" | "changes">;

/** The output of `dcos-net publish --json`. */
export interface Publication extends Changed, Outcome {
  readonly enabled: true;
  /** The ACME directory URL. Absent without automatic certificates. */
  readonly acme?: string;
  /** The address for the hostnames' DNS records, as far as the node knows it. */
  readonly address: string;
}

export function formatPublication(result: Publication, config: Config): Line[] {
  const { dryRun, acme, hostnames, problems } = result;
  const ports = [config.l7_http_port, config.l7_https_port].filter((port) => port !== 0);
  const source =
    acme === undefined ? `the certificates in ${config.l7_certificates}` : `certificates from ${new URL(acme).host}`;
  const rows = hostnames.map(({ url, state }) => [url, { text: state, tone: TONES[state] }]);
  const listening = `${ports.length === 1 ? "port" : "ports"} ${ports.join(" and ")}`;
  return [
    ...formatChanges(result),
    `This node ${dryRun ? "would serve" : "serves"} ${listening} with ${source}.`,
    "",
    ...(rows.length === 0 ? describeNextSteps(result, config) : table(["URL", "STATE"], rows)),
    ...hostnames.flatMap(explainHostname),
    ...problems.map(formatPoolProblem),
  ];
}

export function formatWithdrawal(result: Changed): string[] {
  if (result.changes.length === 0) return ["The load balancer is already off."];
  const effect = result.dryRun ? "would stop" : "has stopped";
  return [
    ...formatChanges(result),
    `HAProxy ${effect}. The certificates and the other settings stay for \`dcos-net publish\`.`,
  ];
}

function formatChanges({ dryRun, changes }: Changed): string[] {
  return changes.map(
    ({ key, value }) => `${dryRun ? "would set" : "set"} ${key} to ${value === "" ? "(empty)" : value}`,
  );
}

function explainHostname({ hostname, state, problem, remedy }: HostnameState): string[] {
  if (problem === undefined) return [];
  return [`${state === "http-only" ? "note:" : "!"} ${hostname}: ${problem}${remedy ? `; ${remedy}` : ""}`];
}

function describeNextSteps({ address }: Publication, config: Config): string[] {
  const groups = parseGroups(config.l7_groups);
  const labels = [
    "HAPROXY_0_VHOST=app.example.com",
    ...(groups.includes(DEFAULT_GROUP) || groups.includes("*") ? [] : [`HAPROXY_GROUP=${groups[0]}`]),
    ...(config.l7_strict === "on" ? ["HAPROXY_0_ENABLED=true"] : []),
  ];
  const record = `app.example.com ${address.includes(":") ? "AAAA" : "A"} ${address}`;
  return [
    "No container has a hostname yet. To publish one:",
    `  1. Add a DNS record for this node's public address: ${record}`,
    `  2. Start the container with the label ${labels.join(" and ")}`,
  ];
}
