import { expect } from "chai";
import { answerTo } from "../dns/upstream.ts";
import { type BpfSandbox, openBpfSandbox } from "../kernel/bpf-sandbox.ts";
import { runIn } from "../kernel/namespace-shell.ts";
import type { ClusterLab } from "../lab/cluster.ts";
import { LabState } from "../lab/state.ts";
import { expectDirectPeer } from "../overlay/direct/direct-cluster.ts";
import { readEncryption } from "../overlay/encryption/peer-states.ts";
import { enforcePolicies, hasPolicyTable } from "../policy/lab.ts";
import { OUTSIDER } from "../traffic/encrypted-lab.ts";
import { retry, until } from "../wait.ts";
import type { Choices, Combination, EncryptionMode, NodeState, State } from "./draw.ts";
import { buildFirewallScript, buildNodeScript, buildOutsideScript } from "./host-scripts.ts";
import { listCachedNetworks } from "./model.ts";
import { buildPolicies } from "./policies.ts";
import { NODES, type NodeNumber, TENANT_OVERLAY, TENANT_RANGES } from "./topology.ts";

// Sets the features of the two nodes.

const OVERLAYS = ["dcos=9.0.0.0/8,fd01:b::/64", `${TENANT_OVERLAY}=${TENANT_RANGES[4]},${TENANT_RANGES[6]},isolated`];

/** The nodes share the machine's cgroups, so each needs a separate one for its `socket` data plane. */
const sandboxes = LabState.setBy<Record<NodeNumber, BpfSandbox>>("startCluster");
/** Docker creates its own rules only at its start, and a firewall reload deletes them. */
const dockerRules = new LabState(() => new Map<NodeNumber, string>());

export function getSandbox(lab: ClusterLab, node: NodeNumber): BpfSandbox {
  return sandboxes.get(lab)[node];
}

export async function startCluster(lab: ClusterLab, { runtimes }: Choices): Promise<void> {
  sandboxes.set(lab, { 1: openBpfSandbox(), 2: openBpfSandbox() });
  for (const node of NODES) lab.onClose(() => getSandbox(lab, node).close());
  const hasDocker = runtimes.includes("docker");
  const overlays = OVERLAYS.flatMap((overlay) => ["--overlay", overlay]);
  await lab.up("--nodes", "2", ...overlays, ...(hasDocker ? ["--docker"] : []));
  for (const node of hasDocker ? NODES : []) dockerRules.get(lab).set(node, await lab.onHost(node, "iptables-save"));
  await startUpstream(lab);
}

/** A node with a default route is unhealthy unless its DNS upstream answers. */
async function startUpstream(lab: ClusterLab): Promise<void> {
  const data = (socket: Bun.udp.Socket<"buffer">, query: Buffer, port: number, address: string) =>
    void socket.send(answerTo(query, {}), port, address);
  const options = { hostname: "0.0.0.0", port: 53, socket: { data, error() {} } };
  const server = await lab.underlay.enter(() => Bun.udpSocket(options));
  lab.onClose(() => server.close());
}

/** Rebuilds the hosts while their agents are stopped, so that no rule or connection of an earlier seed remains. */
export async function configureHosts(lab: ClusterLab, combination: Combination): Promise<void> {
  await Promise.all(NODES.map((node) => lab.signal(node, "SIGTERM")));
  await runIn(lab.underlay, buildOutsideScript(combination.uplink));
  const configure = async (node: NodeNumber) => {
    const state = combination.initial.nodes[node];
    await lab.shell(node, `${buildNodeScript(node, combination)}\n${buildFirewallScript(state.firewall)}`);
    const rules = dockerRules.get(lab).get(node);
    if (rules !== undefined) await lab.shell(node, `iptables-restore <<'RULES'\n${rules}\nRULES`);
    await lab.onHost(node, "conntrack", "-F");
    const l7 = combination.hasLayer7 && node === 1 ? "on" : "off";
    lab.configure(node, { ...lab.config(node), ...buildSettings(lab, node, state), l7 });
    await lab.start(node);
  };
  await Promise.all(NODES.map(configure));
  await lab.agree();
}

/** A node that has the user's rule rightly reports that the rule drops container traffic. */
export function waitUntilHealthy(lab: ClusterLab, { nodes }: State): Promise<void> {
  const isUserRule = (problem: string) =>
    problem.includes("(table inet user) drops container traffic") &&
    NODES.some((node) => nodes[node].hasUserRule && problem.startsWith(`n${node}: `));
  return lab.agree(NODES, NODES.length, 0, isUserRule);
}

export function buildSettings(lab: ClusterLab, node: NodeNumber, state: NodeState): Record<string, string> {
  const { cgroup, pins } = getSandbox(lab, node);
  return {
    ...state.switches,
    dns_upstreams: OUTSIDER[4],
    l4lb: state.dataPlane,
    l4lb_cgroup: cgroup,
    l4lb_bpf_dir: pins,
  };
}

/** Returns when both nodes have applied the mode. */
export async function setEncryption(lab: ClusterLab, mode: EncryptionMode): Promise<void> {
  // The command has a deadline, and the manual's advice for an interrupted command is to repeat it.
  await retry(() => lab.run(1, `encryption set ${mode}`));
  for (const node of NODES)
    await retry(async () => expect((await readEncryption(lab, node)).appliedMode).to.equal(mode));
}

export async function setIsolation(lab: ClusterLab, isIsolated: boolean): Promise<void> {
  await retry(() => lab.run(1, `network update ${TENANT_OVERLAY} ${isIsolated ? "--isolated" : "--no-isolated"}`));
}

export function setPolicy(lab: ClusterLab, policy: State["policy"]): Promise<void> {
  return enforcePolicies(lab, buildPolicies(policy));
}

/** Waits until the tables that refuse traffic exist. The agent writes each table in one transaction. */
export function waitForRules(lab: ClusterLab, node: NodeNumber, { policy, isIsolated }: State): Promise<void> {
  const hasIsolation = () => lab.host(node).nftables.outline("inet", "dcos_overlay") !== undefined;
  return until(
    () => (policy === "none" || hasPolicyTable(lab, node)) && (!isIsolated || hasIsolation()),
    `the rules of n${node}`,
  );
}

/** Waits until the agents report that the drawn features carry traffic. Otherwise a seed could pass without them. */
export function waitForFeatures(lab: ClusterLab, state: State): Promise<void> {
  const { encryption, nodes } = state;
  return retry(() => {
    for (const node of NODES) {
      const status = lab.agentStatus(node);
      expect(status.vips?.dataplane?.kind, `the data plane of n${node}`).to.equal(nodes[node].dataPlane);
      if (encryption !== "off") expect(status.encryption?.encryptedPeers, `encrypted peers of n${node}`).to.equal(1);
      expect(status.shortcut?.networks, `n${node}: ${JSON.stringify(status.shortcut)}`).to.have.members(
        listCachedNetworks(state, node),
      );
    }
  });
}

/** Only for the start of a seed: after an outage, a node deliberately stays in the tunnel for a growing time. */
export async function waitForDirectRouting(lab: ClusterLab, state: State): Promise<void> {
  for (const node of routesDirectly(state) ? NODES : []) await expectDirectPeer(lab, node, node === 1 ? 2 : 1);
}

function routesDirectly({ encryption, nodes }: State): boolean {
  return encryption === "off" && NODES.every((node) => nodes[node].switches.direct_routing === "on");
}

/** Returns the cluster-wide features to the state of a new lab. */
export async function resetFeatures(lab: ClusterLab, { encryption, policy, isIsolated }: State): Promise<void> {
  if (policy !== "none") await setPolicy(lab, "none");
  if (!isIsolated) await setIsolation(lab, true);
  if (encryption !== "off") await setEncryption(lab, "off");
}
