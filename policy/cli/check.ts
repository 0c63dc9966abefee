import { type ApiOptions, queryAgent } from "../../agent/cli/api-option.ts";
import { EXIT } from "../../agent/cli/app.ts";
import { show } from "../../agent/cli/output.ts";
import type { App } from "../../agent/feature.ts";
import { formatList, truncateList } from "../../lib/log.ts";
import { escapeControls } from "../../lib/text/controls.ts";
import type { CheckBody, CheckedEnd, CheckedPath, CheckQuery } from "../api/policy-check.ts";

const MAX_PATHS_SHOWN = 4;

export function fetchCheck(app: App, options: ApiOptions, query: CheckQuery): Promise<CheckBody> {
  return queryAgent(app, options, `/v1/policy/check?${new URLSearchParams({ ...query })}`) as Promise<CheckBody>;
}

export async function checkConnection(app: App, options: ApiOptions, query: CheckQuery): Promise<void> {
  const body = await fetchCheck(app, options, query);
  show(app.out, options.json === true, body, formatCheck);
  for (const { word, services } of body.otherServices ?? []) {
    const remedy = "to select such a service, use the name of a replica";
    app.out.note(escapeControls(`warning: ${JSON.stringify(word)} also matches ${formatList(services)}; ${remedy}`));
  }
  if (body.result !== "allowed") app.exitCode = EXIT.bad;
}

/** Lists the paths that have the same explanation together. */
function formatCheck({ result, paths, omitted }: CheckBody): string[] {
  const groups = [...Map.groupBy(paths, (path) => explainPath(path).join("\n"))].flatMap(([explanation, group]) => [
    ...truncateList(group.map(formatPath), MAX_PATHS_SHOWN),
    explanation,
  ]);
  const allowed = paths.filter((path) => path.allowed).length;
  return [
    ...groups,
    ...(result === "mixed" ? [`${allowed} of ${paths.length} paths are allowed`] : []),
    ...(omitted > 0
      ? [`${omitted} more instances were not checked; specify an instance or an address from \`dcos-net ps\``]
      : []),
  ];
}

function formatPath({ allowed, client, server, port }: CheckedPath): string {
  return `${allowed ? "allowed" : "REFUSED"}  ${formatEnd(client)} -> ${formatEnd(server)} ${port}`;
}

export function formatEnd({ name, service = name, address }: CheckedEnd): string {
  return name === address ? address : `${service} (${address})`;
}

function explainPath({ egress, ingress, network, warnings }: CheckedPath): string[] {
  return [
    `  egress   ${egress.explanation}`,
    `  ingress  ${ingress.explanation}`,
    ...(network === undefined ? [] : [`  network  ${network.cause}; ${network.remedy}`]),
    ...warnings.map((warning) => `  warning  ${warning}`),
  ];
}
