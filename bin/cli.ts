import type { Command } from "commander";
import type { App } from "./app.ts";
import { addAgent } from "./commands/agent.ts";
import { addBinding } from "./commands/binding.ts";
import { addCleanup } from "./commands/cleanup.ts";
import { addCni } from "./commands/cni.ts";
import { addCompletion } from "./commands/completion.ts";
import { addCompose } from "./commands/compose.ts";
import { addConfig } from "./commands/config.ts";
import { addDns } from "./commands/dns.ts";
import { addDrain } from "./commands/drain.ts";
import { addEncryption } from "./commands/encryption.ts";
import { addFacts } from "./commands/facts.ts";
import { addInit } from "./commands/init.ts";
import { addIpam } from "./commands/ipam.ts";
import { addJoin } from "./commands/join.ts";
import { addL7 } from "./commands/l7.ts";
import { addLab } from "./commands/lab.ts";
import { addLeave } from "./commands/leave.ts";
import { addMesosDns } from "./commands/mesos-dns.ts";
import { addMigrate } from "./commands/migrate.ts";
import { addMigrateCluster } from "./commands/migrate-cluster.ts";
import { addNetwork } from "./commands/network.ts";
import { addNode } from "./commands/node.ts";
import { addNodeIdentity } from "./commands/node-identity.ts";
import { addOverlay } from "./commands/overlay.ts";
import { addBackupCommands } from "./commands/overlay-backup.ts";
import { addPing } from "./commands/ping.ts";
import { addPolicy } from "./commands/policy.ts";
import { addPolicyAudit } from "./commands/policy-audit.ts";
import { addPool } from "./commands/pool.ts";
import { addPreflight } from "./commands/preflight.ts";
import { addReport } from "./commands/report.ts";
import { addRollback } from "./commands/rollback.ts";
import { addSecret } from "./commands/secret.ts";
import { addStatus } from "./commands/status.ts";
import { addStore } from "./commands/store.ts";
import { addTask } from "./commands/task.ts";
import { addToken } from "./commands/token.ts";
import { addTrace } from "./commands/trace.ts";
import { addTraffic } from "./commands/traffic.ts";
import { addUi } from "./commands/ui.ts";
import { addVersion } from "./commands/version.ts";
import { addVip } from "./commands/vip.ts";
import { addExamples } from "./examples.ts";
import { groupCommands } from "./help-groups.ts";
import { createProgram, runProcess, runProgram } from "./program.ts";
import { addCommonAliases } from "./verbs.ts";

const AFTER_HELP = `
Exit status: 0 success; 1 failure or unhealthy; 2 usage error.
Settings are read from the JSON or YAML file given by --config or DCOS_NET_CONFIG. Environment
variables (DCOS_NET_<KEY>) override the file. To list the settings, run \`dcos-net config show\`.

Examples:
  dcos-net preflight                      check the system requirements
  dcos-net init                           create a cluster on this host
  dcos-net lab up --nodes 3               start a test cluster on this machine
  dcos-net lab run --node 1 --name web -- dcos-net lab serve --port 80
  dcos-net agent --nodes nodes.json       run the agent in a static cluster
  dcos-net status                         show this node's health
  dcos-net ui                             print the web UI address
  dcos-net node ls                        list the nodes
  dcos-net vip ls                         list the virtual IPs
  dcos-net trace vip web.marathon:80      troubleshoot a virtual IP
  dcos-net overlay explain 9.0.2.5        show the owner of an address and the route to it
  dcos-net cni install --dir /opt/cni/bin install the plugins for Podman, containerd or Mesos`;

/**
 * Builds the command tree for parsing and shell completion. `args` are the arguments that will be parsed. They
 * determine whether usage errors are printed as JSON, and which commands those errors suggest.
 */
export function buildCommandTree(app: App, args: readonly string[] = []): Command {
  const program = createProgram(app, args).addHelpText("after", AFTER_HELP);
  addInit(program, app);
  addJoin(program, app);
  addToken(program, app);
  addSecret(program, app);
  addEncryption(program, app);
  addLeave(program, app);
  addAgent(program, app);
  addStatus(program, app);
  addNetwork(program, app);
  addPolicyAudit(addPolicy(program, app), app);
  addCompose(program, app);
  addOverlay(program, app);
  addNodeIdentity(addNode(program, app), app);
  addStore(program, app);
  addTask(program, app);
  addVip(program, app);
  addL7(program, app);
  addPool(program, app);
  addBinding(program, app);
  addTrace(program, app);
  addTraffic(program, app);
  addPing(program, app);
  addReport(program, app);
  addDrain(program, app);
  addFacts(program, app);
  addDns(program, app);
  addMesosDns(program, app);
  addIpam(program, app);
  addCni(program, app);
  addMigrate(program, app);
  addMigrateCluster(program, app);
  addBackupCommands(program, app);
  addCleanup(program, app);
  addRollback(program, app);
  addPreflight(program, app);
  addConfig(program, app);
  addLab(program, app);
  addCompletion(program, app);
  addUi(program, app);
  addVersion(program, app);
  addExamples(program);
  addCommonAliases(program);
  groupCommands(program);
  return program;
}

/** Runs one command line (without the program's name) and returns its exit status. */
export function runCommandLine(args: readonly string[], app: App): Promise<number> {
  return runProgram(buildCommandTree(app, args), args, app);
}

/** Runs the CLI with this process's arguments and environment. */
export function main(): Promise<void> {
  return runProcess(buildCommandTree);
}
