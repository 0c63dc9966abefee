import { dirname } from "node:path";
import { expect } from "chai";
import { engineProblem } from "../support/cluster/ensemble.ts";
import { casesByLevel } from "../support/level.ts";
import { type BareHost, type BareHosts, bareHosts } from "../support/machine/bare-hosts.ts";
import { describeDocker } from "../support/machine/docker-engines.ts";
import { cniUnavailableReason } from "../support/machine/podman.ts";
import { importRedis, prepareHost, WORK_DIR } from "../support/manual/hosts.ts";
import { JOIN_TOKEN, matchesOutput, type Step } from "../support/manual/manual.ts";
import { type StepOptions, TUTORIAL, WALKS, type Walk, walkSteps } from "../support/manual/walks.ts";
import { skipBecause } from "../support/needs-root.ts";
import { retry } from "../support/wait.ts";

/** Queries are retried while the cluster converges. All other commands must succeed on the first attempt. */
const QUERIES = [
  /^(?:curl|dig|getent|\w+ run --rm)\b/,
  /^dcos-net (?:status|trace|traffic|\w+ (?:ls|show|status|inspect|denied|peers|explain|endpoints))\b/,
  / compose exec /,
];
const PROGRAMS = ["podman", "haproxy", "openssl", "jq", "docker-compose", "redis-server", "redis-cli", "wireguard-go"];
const STRICT = "set -e -o pipefail";

function findOptions({ steps = {} }: Walk, { command }: Step): StepOptions {
  return Object.entries(steps).find(([prefix]) => command.startsWith(prefix))?.[1] ?? {};
}

describeDocker("the manual's commands on two hosts", PROGRAMS, function () {
  // Each step builds on the previous ones, so later failures would only add noise and timeouts.
  this.bail(true);
  let hosts: BareHosts;
  let token = "";
  let probes = 0;

  before(async function () {
    const reason = cniUnavailableReason() ?? engineProblem("etcd") ?? engineProblem("ZooKeeper");
    if (reason !== undefined) skipBecause(this, reason);
    hosts = await bareHosts();
    await Promise.all([hosts.a, hosts.b].map(prepareHost));
    // Compose 1 also pulls the images of the other host's services.
    await Promise.all([hosts.a, hosts.b].map(importRedis));
  });
  after(async () => {
    await hosts?.stop();
  });

  function selectHosts(walk: Walk, step: Step): BareHost[] {
    if (step.host === undefined) return walk.on.map((key) => hosts[key]);
    const named = [hosts.a, hosts.b].filter(({ name }) => name === step.host);
    expect(named, `hosts named ${step.host}`).to.have.length(1);
    return named;
  }

  async function runCommand(
    host: BareHost,
    walk: Walk,
    step: Step,
    { status = 0, prints }: StepOptions,
  ): Promise<void> {
    const adapt = (text: string): string =>
      Object.entries(walk.replace ?? {}).reduce((result, [example, value]) => result.replaceAll(example, value), text);
    const command = adapt(step.command.replace(JOIN_TOKEN, token));
    const { code, stdout, stderr } = await host.type(`${STRICT}; cd ${walk.directory ?? WORK_DIR}\n${command}`);
    const transcript = `${host.name}# ${command}\n${stdout}${stderr}`;
    expect(code, `exit status of ${transcript}`).to.equal(status);
    if (prints !== undefined) expect(stdout + stderr, transcript).to.match(prints);
    else if (step.output !== "") {
      expect(matchesOutput(adapt(step.output), stdout), `${transcript}\nThe manual shows:\n${step.output}`).to.equal(
        true,
      );
    }
    token = JOIN_TOKEN.exec(stdout)?.[0] ?? token;
  }

  /** Liveness lags behind a split, so this publishes a new task and waits for it on the other node. */
  async function expectGossipFrom(host: BareHost): Promise<void> {
    const name = `probe${probes++}`;
    const peer = host === hosts.a ? hosts.b : hosts.a;
    await host.machine.write("/etc/dcos-net/tasks/probe.json", JSON.stringify({ tasks: [{ name }] }));
    const query = `dig +short @198.51.100.1 ${name}.file.agentip.dcos.thisdcos.directory`;
    await retry(async () => expect(await peer.must(query), query).to.include(host.address));
  }

  /** Replaces `scp -p`, because the hosts have no SSH server. */
  async function copyToNodeB(host: BareHost, file: string, directory: string): Promise<void> {
    await Bun.$`cp -rp ${host.machine.path(file)} ${hosts.b.machine.path(directory)}`;
  }

  async function runStep(host: BareHost, walk: Walk, step: Step): Promise<void> {
    const [, file, directory] = /^scp -p (\S+) node-b:(\S+)$/.exec(step.command) ?? [];
    if (file !== undefined && directory !== undefined) return copyToNodeB(host, file, directory);
    const options = findOptions(walk, step);
    if (options.before !== undefined) await host.must(`${STRICT}; ${options.before}`);
    const attempt = () => runCommand(host, walk, step, options);
    const isRetried = options.isRetried || QUERIES.some((query) => query.test(step.command));
    await (isRetried ? retry(attempt) : attempt());
    if (options.copiesToNodeB !== undefined)
      await copyToNodeB(host, options.copiesToNodeB, dirname(options.copiesToNodeB));
    if (options.verify !== undefined) await retry(() => host.must(`${STRICT}; ${options.verify}`));
    if (walk.staysConnected && /systemctl|config (?:un)?set/.test(step.command)) await expectGossipFrom(host);
  }

  for (const walk of casesByLevel(WALKS, ({ page }) => page === TUTORIAL)) {
    for (const step of walkSteps(walk)) {
      it(`${step.page}:${step.line}: ${step.command.split("\n")[0]}`, async () => {
        for (const host of selectHosts(walk, step)) await runStep(host, walk, step);
        const { verifyAll } = findOptions(walk, step);
        if (verifyAll === undefined) return;
        for (const host of selectHosts(walk, step)) await retry(() => host.must(`${STRICT}; ${verifyAll}`));
      });
    }
  }
});
