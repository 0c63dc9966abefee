import { expect } from "chai";
import { type Flow, measure, nameFlow, PUBLISHED_PORTS, SOURCES } from "../support/exposure/matrix.ts";
import { FIREWALLS, PORT, Site } from "../support/exposure/site.ts";
import { casesByLevel, IS_FULL, itAtFullLevel } from "../support/level.ts";
import { type DockerEngine, describeDockers } from "../support/machine/docker-engines.ts";
import { firewallsMissing } from "../support/machine/firewalls.ts";
import { describePeer, namedProgram } from "../support/machine/needs.ts";
import { retry, TEST_LIMIT_MS } from "../support/wait.ts";

// Installing dcos-net never weakens a host: no flow that was closed before `init` and `compose prepare` is open after
// them, except for those in the following list. A source that did not exist before is compared with the LAN.

const REVIEWED: readonly { readonly reason: string; readonly covers: (flow: Flow) => boolean }[] = [
  {
    reason: "Hosts join at the gossip port, which requires the cluster's secret or a token.",
    covers: ({ target }) => target.kind === "gossip",
  },
  {
    reason: "Local containers need the DNS server. Those of another node reach their own at the same address.",
    covers: ({ source, target }) => target.kind === "dns" && source.kind !== "machine",
  },
  {
    reason: "The user has published the port of a new container.",
    covers: ({ source, target }) =>
      target.place === "closed" && target.kind === "published" && source.network !== "internal",
  },
  {
    reason: "A public port also serves local containers, which Docker sends to its proxy, behind the host's firewall.",
    covers: ({ source, target }) =>
      target.kind === "published" && source.kind === "local" && source.network !== "internal",
  },
  {
    reason: "Containers connect out through their host, as on Docker's bridges, unless their network forbids it.",
    covers: ({ source, target }) =>
      target.kind === "machine" && source.kind === "local" && !["internal", "isolated"].includes(source.network ?? ""),
  },
  {
    reason: "The other node is on the LAN itself.",
    covers: ({ source, target }) => source.kind === "remote" && target.place === "lan",
  },
  {
    reason: "An open network admits the cluster's other open networks and the host's docker0.",
    covers: ({ source, target }) => target.network === "open" && ["open", "docker0"].includes(source.network ?? ""),
  },
];

/** Returns true for the flows that must work. They show that the agent has finished, and that the probes succeed. */
function isRequired({ source, target, family }: Flow): boolean {
  const isOwn = source.kind === "local" && source.network !== "docker0";
  if (target.kind === "dns") return isOwn && source.network !== "project" && family === 4;
  if (target.kind === "published") return source.place === "internet" && target.place === "closed";
  if (target.kind === "container") return source.network === "open" && target.network === "open";
  return target.place === "internet" && ["open", "closed", "project"].includes(source.network ?? "") && isOwn;
}

const NEWER_COMPOSE = namedProgram("NEWER_COMPOSE");
const LOOPBACK_DEFAULT = {
  "default-network-opts": { bridge: { "com.docker.network.bridge.host_binding_ipv4": "127.0.0.1" } },
};
const FIRST_RELEASE_WITH_DEFAULTS = 24;
const FIRST_RELEASE_WITH_IPV6 = 27;

interface Scenario {
  readonly firewall: keyof typeof FIREWALLS;
  readonly engine?: DockerEngine;
  /** Required encryption has its own filters, which could hide a gap in the others. */
  readonly isPlaintext?: boolean;
}

/** Compose 1 cannot recreate a container on Docker 25 or later. */
function selectCompose({ release }: DockerEngine): string {
  return release >= FIRST_RELEASE_WITH_DEFAULTS && NEWER_COMPOSE.path !== "" ? NEWER_COMPOSE.path : "docker-compose";
}

/** A newer Docker publishes on 127.0.0.1 by default, so that the project has to name the public address instead. */
function describeProject({ release }: DockerEngine): object {
  const { compose, loopback } = PUBLISHED_PORTS;
  const ports =
    release >= FIRST_RELEASE_WITH_DEFAULTS
      ? [`0.0.0.0:${compose}:${PORT}`, `${loopback}:${PORT}`]
      : [`${compose}:${PORT}`, `127.0.0.1:${loopback}:${PORT}`];
  return {
    services: { web: { image: "busybox", command: "sleep 1000", stop_signal: "SIGKILL", ports } },
    ...(release >= FIRST_RELEASE_WITH_IPV6 && { networks: { default: { enable_ipv6: true } } }),
  };
}

async function startProject(site: Site, engine: DockerEngine): Promise<void> {
  const compose = `cd /run/shop && ${selectCompose(engine)}`;
  await site.host.must(`${compose} up --detach </dev/null`);
  await site.adopt("compose", await site.host.must(`${compose} ps --quiet`));
}

async function prepareProject(site: Site, engine: DockerEngine): Promise<void> {
  const program = selectCompose(engine);
  site.leave("compose");
  await site.host.must(`cd /run/shop && ${program} down </dev/null && dcos-net compose prepare --compose ${program}`);
  await startProject(site, engine);
}

async function setUpHost(site: Site, { firewall, engine }: Scenario): Promise<void> {
  await FIREWALLS[firewall](site.host);
  if (engine === undefined) return;
  await site.startDocker(engine.release >= FIRST_RELEASE_WITH_DEFAULTS ? LOOPBACK_DEFAULT : undefined);
  await site.host.machine.write("/run/shop/docker-compose.yaml", JSON.stringify(describeProject(engine)));
  await Promise.all([site.run("docker0", ""), startProject(site, engine)]);
}

/** Follows the manual for a firewall that the agent does not open. */
async function openNftables({ host }: Site): Promise<void> {
  await host.must("nft 'insert rule inet site incoming udp dport 64001 accept'");
  const checks: { remedy?: string }[] = JSON.parse((await host.type("dcos-net preflight --json")).stdout);
  const lines = checks.flatMap(({ remedy = "" }) => remedy.split("\n")).filter((line) => /^\s*nft /.test(line));
  await host.must(`set -e\n${lines.join("\n")}`);
}

async function install(site: Site, { firewall, engine, isPlaintext }: Scenario): Promise<void> {
  if (firewall === "plain nftables") await openNftables(site);
  const printed = await site.init({ isPlaintext });
  const addCniContainers = async (): Promise<void> => {
    for (const kind of ["open", "closed", "internal", "isolated"]) {
      await site.host.must(`dcos-net network create ${kind} --ipv6 --${kind}`);
      await site.attach(kind, kind, { hostPort: kind === "closed" ? PUBLISHED_PORTS.cni : 0 });
    }
  };
  await Promise.all([addCniContainers(), engine && prepareProject(site, engine)]);
  if (engine !== undefined) await retry(() => site.run("docker-open", "--network open"));
  if (IS_FULL) await site.attach("remote", "open", { host: await site.joinSecondNode(printed) });
}

async function expectNoWeakening(scenario: Scenario): Promise<void> {
  const site = await Site.start(scenario.engine);
  try {
    await setUpHost(site, scenario);
    const before = await measure(site);
    const open = new Set(before.filter(({ isOpen }) => isOpen).map(nameFlow));
    const lan = SOURCES.find(({ place }) => place === "lan") ?? expect.fail();
    const existed = new Set(before.map(({ source }) => source));
    const wasOpen = (flow: Flow) => open.has(nameFlow(existed.has(flow.source) ? flow : { ...flow, source: lan }));
    for (const family of [4, 6])
      expect(open).to.include(`IPv${family} from the LAN to an open host service on the lan side`);
    await install(site, scenario);
    const weakened = new Set<string>();
    await retry(async () => {
      const after = await measure(site);
      for (const flow of after)
        if (flow.isOpen && !wasOpen(flow) && !REVIEWED.some(({ covers }) => covers(flow))) weakened.add(nameFlow(flow));
      const isKept = (flow: Flow) =>
        flow.source.kind === "machine" && flow.target.kind !== "container" && wasOpen(flow);
      const broken = after.filter((flow) => !flow.isOpen && (isRequired(flow) || isKept(flow)));
      expect(broken.map(nameFlow), "flows that must work").to.deep.equal([]);
    });
    expect([...weakened], "flows that have become reachable").to.deep.equal([]);
  } finally {
    await site.stop();
  }
}

const FIREWALL_NAMES = Object.keys(FIREWALLS) as Scenario["firewall"][];

describePeer(
  "installing dcos-net",
  { programs: ["dbus-daemon", "iptables"], unavailable: firewallsMissing() },
  function () {
    this.timeout(TEST_LIMIT_MS);

    describe("on a host without Docker", () => {
      for (const firewall of casesByLevel(FIREWALL_NAMES, (name) => name === "no firewall"))
        it(`opens only the reviewed flows with ${firewall}`, () => expectNoWeakening({ firewall }));

      itAtFullLevel("opens only the reviewed flows without encryption", () =>
        expectNoWeakening({ firewall: "no firewall", isPlaintext: true }),
      );
    });

    describeDockers("on a host with Docker", ["docker-compose"], (engine) => {
      for (const firewall of casesByLevel(FIREWALL_NAMES, (name) => name === "ufw"))
        it(`opens only the reviewed flows with ${firewall}`, () => expectNoWeakening({ firewall, engine }));
    });
  },
);
