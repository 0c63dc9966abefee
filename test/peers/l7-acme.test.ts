import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { expect } from "chai";
import { RunningL7 } from "../../agent/l7lb/start.ts";
import type { ClusterMember } from "../../cluster/member.ts";
import { type Config, SCHEMA } from "../../host/config.ts";
import { linuxFiles } from "../../kernel/file.ts";
import { createJsonLog } from "../../lib/log.ts";
import { TestAuthority } from "../support/certificates.ts";
import { memoryPools } from "../support/definition.ts";
import { freePort } from "../support/free-port.ts";
import { endPrograms } from "../support/l7-balancer.ts";
import { shownCertificate } from "../support/l7-clients.ts";
import { Pebble } from "../support/pebble.ts";
import { seededRandom } from "../support/random.ts";
import { startRpcNode } from "../support/rpc-node.ts";
import { SEED } from "../support/seed.ts";
import { until } from "../support/wait.ts";

const random = seededRandom(SEED);

const NAME = "dcos.example";

/** A gossip node that runs HAProxy on its own address. */
class Node {
  readonly directory = mkdtempSync(`${tmpdir()}/acme-`);
  readonly log: string[] = [];
  readonly address: string;
  member: ClusterMember | undefined;
  #running: RunningL7 | undefined;

  constructor(address: string) {
    this.address = address;
  }

  async start(port: number, seeds: readonly string[], settings: Partial<Config>): Promise<void> {
    const write = (line: string): void => void this.log.push(line);
    const log = createJsonLog("test", "info", () => new Date(), write);
    const endpoint = `${this.address}:${port}`;
    const { member, peers } = await startRpcNode({ id: `n-${this.address}`, endpoint, seeds, log, random });
    this.member = member;
    const defaults = Object.fromEntries(Object.entries(SCHEMA).map(([key, { fallback }]) => [key, fallback])) as Config;
    const directories = { run_dir: `${this.directory}/run`, state_dir: `${this.directory}/state` };
    mkdirSync(`${this.directory}/certificates`);
    this.#running = new RunningL7({
      config: { ...defaults, ...directories, l7_certificates: `${this.directory}/certificates`, ...settings },
      files: linuxFiles,
      log,
      source: {
        self: { id: member.id, addresses: [this.address] },
        isSettled: true,
        facts: member,
        rpc: peers.rpc,
        legacyRpc: peers.legacyRpc,
        trust: peers.trust,
        pools: memoryPools(member, Date.now),
      } as never,
    });
  }

  async stop(): Promise<void> {
    await this.#running?.stop();
    this.member?.stop(false);
    await endPrograms(`${this.directory}/run/l7`);
    rmSync(this.directory, { recursive: true, force: true });
  }
}

describe("ACME certificates", () => {
  let nodes: readonly Node[] = [];
  let pebble: Pebble;
  let cluster: TestAuthority;
  let port = 0;

  before(async () => {
    nodes = ["127.0.0.21", "127.0.0.22", "127.0.0.23"].map((address) => new Node(address));
    pebble = new Pebble();
    cluster = new TestAuthority();
    const [gossip, http] = [await freePort(), await freePort()];
    port = await freePort();
    await pebble.start(
      http,
      nodes.map(({ address }) => address),
    );
    await pebble.addHost(NAME);
    writeFileSync(`${nodes[0]?.directory}/cluster.crt`, cluster.root);
    for (const [index, node] of nodes.entries()) {
      const seeds = nodes.slice(0, index).map(({ address }) => `${address}:${gossip}`);
      await node.start(gossip, seeds, {
        l7: "off",
        l7_admin_router: "on",
        l7_admin_router_address: node.address,
        l7_admin_router_port: port,
        l7_admin_router_http_port: http,
        l7_admin_router_authorities: `${nodes[0]?.directory}/cluster.crt`,
        l7_acme: pebble.directory,
        l7_acme_authorities: pebble.authorities,
        l7_acme_names: `${NAME},no.example`,
      });
    }
  });

  after(async () => {
    await Promise.all(nodes.map((node) => node.stop()));
    pebble.stop();
    cluster.remove();
  });

  const logs = (): string => nodes.map(({ log }) => log.join("")).join("\n") + pebble.log;

  it("are ordered by one load balancer and shared with the others, while all answer the challenge", async () => {
    const seen = new Set<string>();
    for (const { address } of nodes) {
      await until(async () => {
        const shown = await shownCertificate(port, NAME, address);
        if (typeof shown === "string" || !/Pebble/.test(String(shown.issuer.CN))) return false;
        seen.add(shown.fingerprint256);
        return true;
      }, logs);
    }
    expect(seen.size, "certificates").to.equal(1);
    expect(pebble.issued).to.equal(1);
  });

  it("are not reordered by any node soon after a rejection", async () => {
    const refusals = () => nodes.flatMap(({ log }) => log.filter((line) => /certificate refused/.test(line)));
    await until(() => refusals().length > 0, logs);
    const certificateFacts = () => [...(nodes[0]?.member?.view.snapshot().certificates.values() ?? [])];
    await until(
      () =>
        certificateFacts().some(({ body }) => body.name === "no.example" && (body.refusal?.until ?? 0) > Date.now()),
      logs,
    );
    expect(refusals()).to.have.length(1);
  });

  it("keep their private keys out of facts and logs, in files that only root can read", () => {
    const facts = [...(nodes[0]?.member?.view.snapshot().certificates.values() ?? [])];
    expect(facts.length).to.be.greaterThan(2);
    expect(JSON.stringify(facts) + logs()).not.to.match(/PRIVATE|-----BEGIN/);
    for (const { directory } of nodes) {
      const [server = ""] = readdirSync(`${directory}/state/l7/acme`);
      const file = `${directory}/state/l7/acme/${server}/certificates/${NAME}.pem`;
      expect(readFileSync(file, "utf8")).to.include("PRIVATE KEY");
      expect(statSync(file).mode & 0o777).to.equal(0o600);
    }
  });
});
