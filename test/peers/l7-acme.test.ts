import { X509Certificate } from "node:crypto";
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { expect } from "chai";
import type { Config } from "../../agent/config/config.ts";
import { SCHEMA } from "../../cli/features.ts";
import { identityKind } from "../../cluster/definition/kinds/identity.ts";
import { PoolDocuments } from "../../cluster/definition/pool-documents.ts";
import type { ClusterMember } from "../../cluster/membership/member.ts";
import type { ClusterSource } from "../../cluster/source.ts";
import { linuxFiles } from "../../kernel/system/file.ts";
import { serveCertificateRequests } from "../../l7lb/agent/certificate-rpc.ts";
import { RunningL7 } from "../../l7lb/agent/start.ts";
import { revokeCertificate } from "../../l7lb/api/certificate-changes.ts";
import { collectCertificates } from "../../l7lb/api/certificate-inventory.ts";
import { systemClock } from "../../lib/clock.ts";
import { createJsonLog } from "../../lib/log.ts";
import { memoryDefinition } from "../support/cluster/definition.ts";
import { startRpcNode } from "../support/cluster/rpc-node.ts";
import { freePort } from "../support/free-port.ts";
import { TestAuthority } from "../support/l7lb/certificates.ts";
import { endPrograms } from "../support/l7lb/l7-balancer.ts";
import { shownCertificate } from "../support/l7lb/l7-clients.ts";
import { HAS_NEWER_PEBBLE, Pebble } from "../support/l7lb/pebble.ts";
import { skipBecause } from "../support/needs-root.ts";
import { seededRandom } from "../support/random.ts";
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
  source!: ClusterSource;
  #running: RunningL7 | undefined;
  #create: ((changes: Partial<Config>) => RunningL7) | undefined;

  constructor(address: string) {
    this.address = address;
  }

  async start(port: number, seeds: readonly string[], settings: Partial<Config>, size = 1): Promise<void> {
    const write = (line: string): void => void this.log.push(line);
    const log = createJsonLog("test", "info", () => new Date(), write);
    const endpoint = `${this.address}:${port}`;
    const { member, peers, definition } = await startRpcNode({ id: `n-${this.address}`, endpoint, seeds, log, random });
    this.member = member;
    const defaults = Object.fromEntries(Object.entries(SCHEMA).map(([key, { fallback }]) => [key, fallback])) as Config;
    const directories = { run_dir: `${this.directory}/run`, state_dir: `${this.directory}/state` };
    mkdirSync(`${this.directory}/certificates`);
    this.source = {
      self: { id: member.id, name: member.id, addresses: [this.address] },
      // Like an agent, a node must know its peers before it orders a certificate.
      get isSettled() {
        return member.view.snapshot().nodes.size >= size;
      },
      facts: member,
      definition,
      rpc: peers.rpc,
      trust: peers.trust,
      pools: new PoolDocuments(memoryDefinition(member.id), Date.now),
    } as never;
    this.#create = (changes) =>
      new RunningL7({
        clock: systemClock,
        config: {
          ...defaults,
          ...directories,
          l7_certificates: `${this.directory}/certificates`,
          ...settings,
          ...changes,
        },
        files: linuxFiles,
        log,
        source: this.source,
      });
    await this.restart();
  }

  /** Restarts the load balancer's agent with its first settings and these changes. HAProxy keeps running. */
  async restart(changes: Partial<Config> = {}): Promise<void> {
    await this.#running?.stop();
    this.#running = this.#create?.(changes);
    if (this.#running !== undefined) serveCertificateRequests(this.source, this.#running);
  }

  /** Describes the failed orders as `status` does. */
  get refusals(): string {
    return (this.#running?.tls().refusals ?? []).map(({ said, remedy }) => `${said}; ${remedy}`).join("\n");
  }

  async stop(isLeaving = false): Promise<void> {
    await this.#running?.stop();
    this.member?.stop(isLeaving);
    await endPrograms(`${this.directory}/run/l7`);
    rmSync(this.directory, { recursive: true, force: true });
  }
}

function storedFile(directory: string, pebble: Pebble): string {
  return `${directory}/state/l7/acme/localhost_${new URL(pebble.directory).port}/certificates/${NAME}.pem`;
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
      { isNewer: HAS_NEWER_PEBBLE },
    );
    await pebble.addHost(NAME);
    writeFileSync(`${nodes[0]?.directory}/cluster.crt`, cluster.root);
    for (const [index, node] of nodes.entries()) {
      const seeds = nodes.slice(0, index).map(({ address }) => `${address}:${gossip}`);
      await node.start(
        gossip,
        seeds,
        {
          l7: "off",
          l7_admin_router: "on",
          l7_admin_router_address: node.address,
          l7_admin_router_port: port,
          l7_admin_router_http_port: http,
          l7_admin_router_authorities: `${nodes[0]?.directory}/cluster.crt`,
          l7_acme: pebble.directory,
          l7_acme_authorities: pebble.authorities,
          l7_acme_names: `${NAME},no.example`,
        },
        nodes.length,
      );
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
    await until(() => nodes.every((node) => /no\.example.*retries automatically at/.test(node.refusals)), logs);
  });

  it("keep their private keys out of facts and logs, in files that only root can read", () => {
    const facts = [...(nodes[0]?.member?.view.snapshot().certificates.values() ?? [])];
    expect(facts.length).to.be.greaterThan(2);
    expect(JSON.stringify(facts) + logs()).not.to.match(/PRIVATE|-----BEGIN/);
    for (const { directory } of nodes) {
      const file = storedFile(directory, pebble);
      expect(readFileSync(file, "utf8")).to.include("PRIVATE KEY");
      expect(statSync(file).mode & 0o777).to.equal(0o600);
    }
  });

  it("are renewed once, and replaced on all nodes, if the CA moves the renewal window into the past", async function () {
    if (!HAS_NEWER_PEBBLE) skipBecause(this, "ARI needs a newer Pebble; run scripts/install-beside pebble");
    const issuer = nodes.find(({ log }) => /certificate obtained/.test(log.join(""))) as Node;
    const before = readFileSync(storedFile(issuer.directory, pebble), "utf8");
    await pebble.setRenewalWindow(before, Date.now() - 7_200_000, Date.now() - 3_600_000);
    // A restart makes the agent query the CA at once.
    await issuer.restart();
    for (const { address } of nodes) {
      await until(async () => {
        const shown = await shownCertificate(port, NAME, address);
        return typeof shown !== "string" && !shown.raw.equals(new X509Certificate(before).raw);
      }, logs);
    }
    expect(pebble.issued).to.equal(2);
    expect(pebble.log).to.include("is a replacement of");
  });

  /** Waits until the nodes serve one certificate whose key differs from the key of `before`, and returns it. */
  async function awaitNewKey(before: string, balancers: readonly Node[]): Promise<string> {
    const read = (): string => readFileSync(storedFile((balancers[0] as Node).directory, pebble), "utf8");
    await until(() => !new X509Certificate(read()).publicKey.equals(new X509Certificate(before).publicKey), logs);
    for (const { address, source } of balancers) {
      await until(async () => {
        const shown = await shownCertificate(port, NAME, address);
        const entries = (await collectCertificates(source)).certificates.filter(({ name }) => name === NAME);
        const isSettled = entries.every(({ state }) => state !== "ordering");
        return isSettled && typeof shown !== "string" && shown.raw.equals(new X509Certificate(read()).raw);
      }, logs);
    }
    return read();
  }

  it("are revoked at the CA and replaced on all nodes with one order", async () => {
    const { directory, source } = nodes[2] as Node;
    const [before, issued] = [readFileSync(storedFile(directory, pebble), "utf8"), pebble.issued];
    await revokeCertificate(source, NAME, false);
    expect(await pebble.statusOf(before)).to.equal("Revoked");
    expect(await pebble.statusOf(await awaitNewKey(before, nodes))).to.equal("Valid");
    expect(pebble.issued).to.equal(issued + 1);
  });

  it("get a new key after the removal of a node, and can then be revoked without that node's account", async () => {
    const [first, second, removed] = nodes as [Node, Node, Node];
    const [before, issued] = [readFileSync(storedFile(removed.directory, pebble), "utf8"), pebble.issued];
    nodes = [first, second];
    await removed.stop(true);
    for (const { source } of nodes)
      source.definition.put(identityKind, removed.source.self.id, { state: "revoked", name: "", exposed: [] });
    const after = await awaitNewKey(before, nodes);
    expect(await pebble.statusOf(before)).to.equal("Valid");
    await revokeCertificate(first.source, NAME, true);
    expect([await pebble.statusOf(before), await pebble.statusOf(after)]).to.deep.equal(["Revoked", "Valid"]);
    expect(pebble.issued).to.equal(issued + 1);
  });
});

describe("ACME settings", () => {
  const KEYS = {
    first: "Zmlyc3QgdGVzdCBrZXkgb2YgMzIgYnl0ZXMgb3IgbW9yZQ_-",
    second: btoa("second test key, 32 bytes or more"),
  };
  let node: Node;
  let open: Pebble;
  let bound: Pebble;
  let port = 0;
  const logs = (): string => node.refusals + node.log.join("") + open.log + bound.log;

  before(async () => {
    [node, open, bound] = [new Node("127.0.0.24"), new Pebble(), new Pebble()];
    const http = await freePort();
    port = await freePort();
    await Promise.all([open.start(http, [node.address]), bound.start(http, [node.address], { bindingKeys: KEYS })]);
    for (const name of [NAME, "other.example"]) await Promise.all([open.addHost(name), bound.addHost(name)]);
    await node.start(await freePort(), [], {
      l7: "off",
      l7_admin_router: "on",
      l7_admin_router_address: node.address,
      l7_admin_router_port: port,
      l7_admin_router_http_port: http,
      l7_admin_router_authorities: open.authorities,
      l7_acme: open.directory,
      l7_acme_authorities: open.authorities,
      l7_acme_names: `${NAME}, https://wrong.example`,
    });
  });

  after(async () => {
    await node.stop();
    open.stop();
    bound.stop();
  });

  async function servesCertificateOf(pebble: Pebble): Promise<void> {
    await until(async () => {
      const [shown, file] = [await shownCertificate(port, NAME, node.address), storedFile(node.directory, pebble)];
      return (
        typeof shown !== "string" && existsSync(file) && shown.raw.equals(new X509Certificate(readFileSync(file)).raw)
      );
    }, logs);
  }

  function bindWith(keyId: string, key: string): Partial<Config> {
    writeFileSync(`${node.directory}/eab`, `${key}\n`);
    const server = { l7_acme: bound.directory, l7_acme_authorities: bound.authorities };
    return { ...server, l7_acme_eab_key_id: keyId, l7_acme_eab_key_file: `${node.directory}/eab` };
  }

  it("report an invalid name, and order the other names", async () => {
    await servesCertificateOf(open);
    expect(node.refusals).to.include('l7_acme_names has the invalid entry "https://wrong.example"');
  });

  it("keep the previous CA's certificate until a CA that requires account binding has replaced it", async () => {
    await node.restart({ l7_acme: bound.directory, l7_acme_authorities: bound.authorities });
    await until(() => /set l7_acme_eab_key_id/.test(node.refusals), logs);
    await servesCertificateOf(open);
    await node.restart(bindWith("first", KEYS.first));
    await servesCertificateOf(bound);
    expect(logs() + JSON.stringify([...(node.member?.view.snapshot().certificates ?? [])])).not.to.include(KEYS.first);
  });

  it("create another account for another key ID, and report a wrong key", async () => {
    await node.restart({ ...bindWith("second", KEYS.first), l7_acme_names: "other.example" });
    await until(() => /verification error.*l7_acme_eab_key_file/.test(node.refusals), logs);
  });

  it("withdraw the certificates while ACME is disabled, and reuse them afterwards", async () => {
    await node.restart({ l7_acme: "" });
    await until(async () => {
      const shown = await shownCertificate(port, NAME, node.address);
      return typeof shown !== "string" && shown.subject.CN === "nobody.invalid";
    }, logs);
    await node.restart();
    await servesCertificateOf(open);
    expect([open.issued, bound.issued]).to.deep.equal([1, 1]);
  });
});
