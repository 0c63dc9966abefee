import type { Command } from "commander";
import type { App } from "../agent/cli/app.ts";
import { addCni } from "../containers/cli/cni.ts";
import { addIpam } from "../containers/cli/ipam.ts";
import { addCompose } from "../containers/compose/command.ts";
import { addMigrate } from "../dcos/cli/migrate.ts";
import { addMigrateCluster } from "../dcos/cli/migrate-cluster.ts";
import { addPing } from "../diagnosis/cli/ping.ts";
import { addTrace } from "../diagnosis/cli/trace.ts";
import { addTraffic } from "../diagnosis/traffic/cli/command.ts";
import { addDns } from "../dns/cli/dns.ts";
import { addMesosDns } from "../dns/cli/mesos-dns.ts";
import { addBinding } from "../l4lb/cli/binding.ts";
import { addDrain } from "../l4lb/cli/drain.ts";
import { addVip } from "../l4lb/cli/vip.ts";
import { addL7 } from "../l7lb/cli/l7.ts";
import { addPool } from "../l7lb/cli/pool.ts";
import { addLab } from "../lab/cli/lab.ts";
import { addNetwork } from "../overlay/cli/network.ts";
import { addOverlay } from "../overlay/cli/overlay.ts";
import { addEncryption } from "../overlay/encryption/cli/encryption.ts";
import { addPolicy } from "../policy/cli/policy.ts";
import { addPolicyAudit } from "../policy/cli/policy-audit.ts";
import { addUi } from "../web/cli/ui.ts";
import { addAgent } from "./commands/agent.ts";
import { addBackupCommands } from "./commands/backup.ts";
import { addCleanup } from "./commands/cleanup.ts";
import { addCompletion } from "./commands/completion.ts";
import { addConfig } from "./commands/config.ts";
import { addFacts } from "./commands/facts.ts";
import { addInit } from "./commands/init.ts";
import { addJoin } from "./commands/join.ts";
import { addLeave } from "./commands/leave.ts";
import { addNode } from "./commands/node.ts";
import { addNodeIdentity } from "./commands/node-identity.ts";
import { addPreflight } from "./commands/preflight.ts";
import { addReport } from "./commands/report.ts";
import { addRollback } from "./commands/rollback.ts";
import { addSecret } from "./commands/secret.ts";
import { addStatus } from "./commands/status.ts";
import { addStore } from "./commands/store.ts";
import { addTask } from "./commands/task.ts";
import { addToken } from "./commands/token.ts";
import { addVersion } from "./commands/version.ts";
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
