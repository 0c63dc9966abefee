import { isAlive } from "../../../agent/host/process.ts";
import { readStatus } from "../../../agent/status/status-file.ts";
import { readSavedEncryption } from "../../../cluster/encryption/saved-mode.ts";
import { clusterFromFacts } from "../../../cluster/view/facts-cluster.ts";
import { containerAddresses } from "../../../inventory/adapters/docker/container.ts";
import { isPoolTask, type RegisteredTask } from "../../../inventory/task.ts";
import { formatService } from "../../../inventory/workload.ts";
import { listInstalledNames } from "../../../l7lb/agent/certificate-files.ts";
import { toWildcard } from "../../../l7lb/tls/wildcard.ts";
import { readText } from "../../../lib/storage/text-file.ts";
import { splitWords } from "../../../lib/text/words.ts";
import { describeEscape, listExposures } from "../../../policy/escapes.ts";
import type { UpgradeCheck, UpgradeContext } from "./check.ts";
import { inspectContainers, queryPolicies } from "./containers.ts";
import { listServed } from "./defaults.ts";

// The previous release accepted these requests for protection, but fulfilled them only in part.

const ALLOW_HTTP = "add the label HAPROXY_0_REDIRECT_TO_HTTPS=false";

export const PROTECTION_CHECKS: readonly UpgradeCheck[] = [
  {
    name: "hostnames that have a certificate and also serve plain HTTP",
    change: "port 80 redirects to HTTPS",
    stopsService: false,
    remedy: `if a client has only HTTP, ${ALLOW_HTTP}`,
    find: async (context) => listHostnames(await listPlainHostnames(context), ({ isCovered }) => isCovered),
  },
  {
    name: "hostnames that have a password but no certificate",
    change: "no password is requested over plain HTTP",
    stopsService: true,
    remedy: `install a certificate, list your HTTPS proxy in l7_trusted_proxies, or ${ALLOW_HTTP}`,
    async find(context) {
      if (context.config.l7_trusted_proxies !== "") return [];
      return listHostnames(
        await listPlainHostnames(context),
        ({ isCovered, hasPassword }) => hasPassword && !isCovered,
      );
    },
  },
  {
    name: "schedulers that the agent may reach through a proxy",
    change: "the agent ignores http_proxy and https_proxy for these servers",
    stopsService: false,
    remedy: "check that this host can connect to them directly",
    async find({ config, files }) {
      const agent = readStatus(files, config.run_dir)?.process;
      if (agent === undefined || !isAlive(agent)) return [];
      if (!/(?:^|\0)https?_proxy=[^\0]/i.test(readText(`/proc/${agent.pid}/environ`) ?? "")) return [];
      return (["mesos_agent", "mesos_master", "nomad_address", "l7_marathon"] as const).filter((key) => config[key]);
    },
  },
  {
    name: "containers that have only internal networks",
    change: "they resolve no outside names, and reach only their project's virtual IPs and shared ones",
    stopsService: false,
    remedy: "label the other virtual IPs that they need with L4LB_SHARED=true",
    async find(context) {
      const overlays = clusterFromFacts(await context.view(), context.node, undefined)?.overlays ?? [];
      const internal = new Set(overlays.flatMap(({ name, internal }) => (internal ? name : [])));
      const { inventory } = await context.view();
      const isInternal = ({ address }: { address: string }) => internal.has(inventory.overlayOf(address) ?? "");
      const confined = inventory
        .values()
        .filter(({ node, addresses }) => node === context.node && addresses.length > 0 && addresses.every(isInternal));
      return [...new Set(confined.map(formatService))].sort();
    },
  },
  {
    name: "policies that a container escapes through another network",
    change: "`status` fails, and `policy apply` refuses such a policy",
    stopsService: false,
    remedy: "disconnect the other network, or add `network` to the policy's selector",
    async find(context) {
      const policies = (await queryPolicies(context)).filter(({ mode }) => mode === "enforce");
      if (policies.length === 0) return [];
      const { inventory } = await context.view();
      // The previous release does not publish a container's other networks.
      const exposures = (await inspectContainers(context)).flatMap(({ workload, inspection }) => {
        const outside = containerAddresses(inspection).filter(({ address }) => !inventory.overlayOf(address));
        return listExposures({ ...workload, addresses: outside.map((each) => ({ ...each, scope: "node" })) });
      });
      return policies.flatMap((policy) => {
        const message = describeEscape(policy, exposures);
        return message === undefined ? [] : `${policy.name} ${message}`;
      });
    },
  },
  {
    name: "backends in host mode or behind a published port",
    change: "other nodes reach them through the tunnel, so their clients have tunnel addresses",
    stopsService: false,
    remedy: "add the tunnel's range to their allow lists and firewall rules",
    find: (context) => listOutsideBackends(context, true),
  },
  {
    name: "backends on a routed network that the tunnel does not carry",
    change: "other nodes send them no traffic, because encryption is required",
    stopsService: true,
    remedy: "attach them to an overlay, or publish their ports",
    find: (context) => listOutsideBackends(context, false),
  },
];

interface PlainHostname {
  readonly hostname: string;
  readonly isCovered: boolean;
  readonly hasPassword: boolean;
}

/** Lists the hostnames outside Mesos whose labels do not decide about the redirect. */
async function listPlainHostnames(context: UpgradeContext): Promise<PlainHostname[]> {
  const { config } = context;
  const tasks = (await listServed(context)).filter(({ runtime }) => runtime !== "mesos");
  const installed = tasks.length === 0 ? [] : listInstalledNames(config);
  const isCovered = (name: string): boolean =>
    config.l7_https_port !== 0 &&
    (config.l7_acme !== "" || installed.includes(name) || installed.includes(toWildcard(name)));
  return tasks.flatMap(({ body: { l7 } }) =>
    Object.entries(l7?.values ?? {}).flatMap(([label, value]) => {
      const prefix = /^(HAPROXY_\d+_)VHOST$/.exec(label)?.[1];
      if (prefix === undefined || l7?.values[`${prefix}REDIRECT_TO_HTTPS`] !== undefined) return [];
      const hasPassword = l7?.values[`${prefix}AUTH`] !== undefined;
      return splitWords(value).map((hostname) => ({ hostname, isCovered: isCovered(hostname), hasPassword }));
    }),
  );
}

function listHostnames(all: readonly PlainHostname[], isAffected: (each: PlainHostname) => boolean): string[] {
  return [...new Set(all.filter(isAffected).map(({ hostname }) => hostname))].sort();
}

/** Lists this node's load-balanced services that have no overlay address, if encryption is required. */
async function listOutsideBackends(context: UpgradeContext, hasHostPort: boolean): Promise<string[]> {
  if (readSavedEncryption(context.files, context.config.state_dir)?.mode !== "required") return [];
  const { inventory, nodes } = await context.view();
  const isAffected = (task: RegisteredTask): boolean => {
    const { mode, addresses, ports, l7 } = task.body;
    const balanced = ports.filter(({ vips }) => vips.length > 0 || l7 !== undefined);
    return (
      !isPoolTask(task.body) &&
      inventory.ofTask(task).node === context.node &&
      !addresses.some(({ address }) => inventory.overlayOf(address)) &&
      balanced.some(({ host }) => (mode === "host" || host !== undefined) === hasHostPort)
    );
  };
  const affected = nodes.size > 1 ? [...inventory.registrations.values()].filter(isAffected) : [];
  return [...new Set(affected.map(formatService))].sort();
}
