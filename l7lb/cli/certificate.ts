import { type Command, Option } from "commander";
import { type ApiOptions, queryAgent, withApi } from "../../agent/cli/api-option.ts";
import { EXIT } from "../../agent/cli/app.ts";
import { parseDuration } from "../../agent/cli/arguments.ts";
import { withUsageErrors } from "../../agent/cli/checked.ts";
import { type Line, show, table, verdict } from "../../agent/cli/output.ts";
import type { App } from "../../agent/feature.ts";
import { NetError } from "../../lib/error.ts";
import { validate } from "../../lib/formats/schema.ts";
import { formatList } from "../../lib/log.ts";
import type { CertificateChange } from "../api/certificate-changes.ts";
import type { CertificateInventory } from "../api/certificate-inventory.ts";
import { hostnameSchema } from "../api/certificate-query.ts";
import {
  describeUnreachable,
  followReplacements,
  formatReplacement,
  isIncomplete,
  queryCertificates,
} from "./certificate-progress.ts";

interface ChangeOptions extends ApiOptions {
  readonly wait: boolean;
  readonly timeout?: number;
  readonly replaced?: boolean;
}

export function addCertificate(program: Command, app: App): void {
  const group = program
    .command("certificate")
    .description("list, renew and revoke the load balancers' TLS certificates");
  withApi(group.command("ls"))
    .description("list the certificates of all load balancers; exits 1 if one has failed")
    .action((options: ApiOptions) => list(app, options));
  const addChange = (action: "renew" | "revoke"): Command =>
    withApi(group.command(action))
      .argument("<hostname>", "hostname from `certificate ls`", withUsageErrors(parseHostname))
      .option("--no-wait", "do not wait for the new certificate")
      .addOption(
        new Option("--timeout <duration>", "how long to wait (default: 2m)").argParser(parseDuration).conflicts("wait"),
      )
      .action((name: string, options: ChangeOptions) => change(app, action, name, options));
  addChange("renew")
    .description("order an ACME certificate with a new key now, even after a failed order; exits 1 if that fails")
    .addHelpText("after", "\nEach order counts toward the CA's rate limits. The old certificate stays valid.");
  addChange("revoke")
    .description("revoke an ACME certificate at the CA and replace it; exits 1 if either step fails")
    .addOption(
      new Option("--replaced", "revoke only the hostname's earlier certificates, and keep the current one").conflicts([
        "wait",
        "timeout",
      ]),
    )
    .addHelpText(
      "after",
      `
A revocation cannot be undone, and HAProxy serves the revoked certificate until the CA issues the new one.
To avoid that gap, run \`certificate renew\` first, and then \`certificate revoke --replaced\`.`,
    );
}

function parseHostname(text: string): string {
  return validate(hostnameSchema, text, (reason) => new NetError("invalid", { tried: "read the hostname", reason }));
}

async function list(app: App, options: ApiOptions): Promise<void> {
  const inventory = await queryCertificates(app, options);
  show(app.out, options.json === true, inventory, formatInventory);
  if (inventory.certificates.some(({ state }) => state === "failed")) app.exitCode = EXIT.bad;
}

async function change(app: App, action: string, hostname: string, options: ChangeOptions): Promise<void> {
  const body = { name: hostname, ...(options.replaced && { replaced: true }) };
  const result = (await queryAgent(app, options, `/v1/certificates/${action}`, body)) as CertificateChange;
  const { name, revoked, generation } = result;
  const isJson = options.json === true;
  if (!isJson)
    for (const fingerprint of revoked) app.out.line(`${name}: the CA has revoked certificate ${fingerprint}`);
  if (generation === undefined || !options.wait) {
    const lines =
      generation === undefined ? [] : [`${name}: requested a new certificate; see \`dcos-net certificate ls\``];
    return show(app.out, isJson, result, () => lines);
  }
  const outcomes = await followReplacements(app, options, [name], (entry) => (entry.generation ?? 0) >= generation);
  show(app.out, isJson, { ...result, ...outcomes[0] }, () => [
    ...outcomes.map(formatReplacement),
    ...describeUnreachable(outcomes),
  ]);
  if (outcomes.some(isIncomplete)) app.exitCode = EXIT.bad;
}

function formatInventory({ certificates, silentNodes }: CertificateInventory): Line[] {
  const rows = certificates.map(({ name, source, file, state, until, renewAt, nodes }) => [
    name || "-",
    file ?? source,
    state === "failed" ? verdict(state, false) : state,
    formatTime(until),
    formatTime(renewAt),
    formatList(
      nodes.map((node) => node.name),
      5,
    ),
  ]);
  const problems = certificates.filter(({ problem }) => problem !== undefined);
  const groups = Map.groupBy(problems, ({ problem, remedy }) => `${problem}; ${remedy}`);
  return [
    ...(rows.length === 0
      ? ["no certificates"]
      : table(["HOSTNAME", "SOURCE", "STATE", "EXPIRES (UTC)", "RENEWAL (UTC)", "NODES"], rows, {
          optional: ["RENEWAL (UTC)"],
        })),
    ...[...groups].map(([text, group]) => {
      const objects = formatList([...new Set(group.map(({ name, file }) => file ?? name))]);
      return `${group[0]?.state === "failed" ? "!" : "note:"} ${objects}: ${text}`;
    }),
    ...silentNodes.map(({ name, problem }) => `note: no report from ${name}: ${problem}`),
  ];
}

function formatTime(time: number | undefined): string {
  return time === undefined ? "-" : new Date(time).toISOString().slice(0, 16).replace("T", " ");
}
