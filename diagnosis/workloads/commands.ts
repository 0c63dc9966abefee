import type { Command } from "commander";
import { type ApiOptions, withApi } from "../../agent/cli/api-option.ts";
import { type Line, show } from "../../agent/cli/output.ts";
import { fetchWorkloads, formatWorkload } from "../../agent/cli/workloads.ts";
import type { App, Examples } from "../../agent/feature.ts";
import { OWN_LABELS } from "../../inventory/identity.ts";
import type { WorkloadDetails, WorkloadRoute } from "./inspect.ts";

export const EXAMPLES: Examples = {
  inspect: [
    "dcos-net inspect db.shop",
    "dcos-net inspect web@node-b",
    "dcos-net inspect 10.240.1.7 --json | jq '.workloads[].dnsNames'",
  ],
};

export function addCommands(program: Command, app: App): void {
  withApi(program.command("inspect"))
    .description("show a container's or task's addresses, names, ports, routes and policies")
    .argument("<name>", "service, SERVICE.GROUP, instance, ID or address, optionally followed by @NODE")
    .action(async (name: string, options: ApiOptions) => {
      const workloads = await fetchWorkloads<WorkloadDetails>(app, options, "/v1/workloads/inspect", { name });
      show(app.out, options.json === true, { total: workloads.length, workloads }, () =>
        workloads.flatMap((workload, index) => [...(index === 0 ? [] : [""]), ...formatDetails(workload)]),
      );
    });
}

function formatDetails(workload: WorkloadDetails): Line[] {
  const { dnsNames, vips, routes, l7Labels, networkGroups, omittedLabels, drainedSince, policies } = workload;
  const selecting = policies.map(
    ({ name, mode, directions, isFallback }) =>
      `${name} (${[mode, ...directions, ...(isFallback ? ["fallback"] : [])].join(", ")})`,
  );
  return formatWorkload(workload, {
    omitted: omittedLabels === 0 ? undefined : `${omittedLabels} labels and groups exceed the limits`,
    ignored: formatIgnored(workload),
    groups: networkGroups.join(" "),
    "DNS names": dnsNames,
    "virtual IPs": vips.map(({ vip, protocol, address }) => `${vip}/${protocol} at ${address}`),
    routes: routes.map(formatRoute),
    "L7 labels": Object.entries(l7Labels).map(([key, value]) => `${key}=${value}`),
    drained: drainedSince && `since ${drainedSince}`,
    policies: selecting.length === 0 ? "none" : selecting,
  });
}

/** The command can be newer than the agent, which then lists no such labels. */
function formatIgnored({ ignoredLabels = [], moreIgnoredLabels }: WorkloadDetails): string[] {
  const names = [...ignoredLabels, ...(moreIgnoredLabels ? [`and ${moreIgnoredLabels} more`] : [])];
  const hint = `these are the image's labels; to use one, give the container the label ${OWN_LABELS}=NAME,NAME`;
  return names.length === 0 ? [] : [names.join(" "), hint];
}

function formatRoute({ pool, backend, reachedBy, port, isInService }: WorkloadRoute): string {
  return `${reachedBy.join(" ") || backend} → port ${port} (pool ${pool}${isInService ? "" : ", not in service"})`;
}
