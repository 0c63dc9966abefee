import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { attach, buildPluginConfigs, detach, type RuntimeRecord } from "../../../lab/runtime.ts";
import type { Prefix } from "../../../lib/address.ts";
import { conflistFileName } from "../../../overlay/cni-config.ts";
import type { EnforcementBody, PolicyChangeBody, PolicyListBody } from "../../../policy/api/policies.ts";
import { POLICY_TABLE } from "../../../policy/table/objects.ts";
import type { ClusterLab } from "../lab/cluster.ts";
import { LabState } from "../lab/state.ts";
import { retry } from "../wait.ts";
import type { Host } from "./traffic.ts";

export interface LabContainer extends Host {
  readonly node: number;
  /** The path of the network namespace. */
  readonly netns: string;
  detach(): Promise<void>;
}

interface AttachOptions {
  readonly overlay?: string;
  readonly capabilities?: object;
  readonly into?: LabContainer;
}

const containerIds = new LabState(() => ({ next: 0 }));

/** Returns the address of a host's CNI bridge with the length of its subnet. */
export function findGateway(lab: ClusterLab, number: number): Prefix {
  const found = lab
    .host(number)
    .addresses("m-dcos")
    .find(({ address }) => address.ip.family === 4);
  if (found === undefined) throw new Error(`n${number} has no bridge`);
  return found.address;
}

/**
 * Attaches a new namespace with the CNI plugin, so that this process can open the container's sockets. `capabilities`
 * are additional entries of the plugin's `runtimeConfig`, such as `portMappings`. `into` adds a second interface to that
 * container, under another container ID.
 */
export async function attachContainer(
  lab: ClusterLab,
  node: number,
  ips: readonly string[] = [],
  { overlay = "dcos", capabilities = {}, into }: AttachOptions = {},
): Promise<LabContainer> {
  const containerId = `c${containerIds.get(lab).next++}`;
  const { kernel, path } = into ? { kernel: into.kernel, path: into.netns } : lab.createNamespace(containerId);
  const file = lab.path(node, `cni/${conflistFileName(overlay)}`);
  const plugins = buildPluginConfigs(readFileSync(file, "utf8"), file, [], lab.path(node, "cni.log")).map((plugin) => ({
    ...plugin,
    runtimeConfig: { ips, ...capabilities },
  }));
  const attachment: RuntimeRecord = { containerId, netns: path, ifname: into ? "eth1" : "eth0", plugins };
  const host = { kernel: lab.host(node), bin: join(lab.labs.root, "lab", "bin") };
  const result = await attach(host, attachment);
  const addresses = (result.ips ?? []).map(({ address }) => address.replace(/\/\d+$/, ""));
  return { kernel, addresses, node, netns: path, detach: () => detach(host, attachment) };
}

/** Replaces all policies, and waits until the hosts report that they enforce them. */
export async function enforcePolicies(lab: ClusterLab, documents: readonly unknown[], nodes = [1, 2]): Promise<void> {
  const [node = 1] = nodes;
  const listNames = async () =>
    (await lab.api<PolicyListBody>(node, "/v1/policies")).policies.map(({ document }) => document.name);
  const request = documents.length > 0 ? { apply: documents, prune: true } : { remove: await listNames() };
  // A restarted agent refuses changes until its initial sync has finished.
  const { revision } = await retry(() => lab.api<PolicyChangeBody>(node, "/v1/policies", request));
  await waitForRevision(lab, revision, nodes);
}

export function waitForRevision(lab: ClusterLab, wanted?: string, nodes = [1, 2]): Promise<void> {
  return retry(async () => {
    const body = await lab.api<EnforcementBody>(nodes[0] ?? 1, "/v1/policy/nodes");
    const states = body.nodes.filter(({ name }) => nodes.some((number) => name === `n${number}`));
    const expected = nodes.map(() => `enforcing ${wanted ?? body.revision}`);
    expect(states.map(({ state, revision, problem }) => `${state} ${problem?.cause ?? revision}`)).to.deep.equal(
      expected,
    );
  });
}

export function hasPolicyTable(lab: ClusterLab, node: number): boolean {
  return lab.host(node).nftables.outline("inet", POLICY_TABLE) !== undefined;
}
