import { expect } from "chai";
import { identityKind } from "../../../../cluster/definition/kinds/identity.ts";
import { renewalKind } from "../../../../cluster/definition/kinds/renewal.ts";
import type { CertificateBody } from "../../../../facts/fact.ts";
import { AcmeError, type AcmeErrorDetails } from "../../../../l7lb/acme/errors.ts";
import { KeyHistory } from "../../../../l7lb/acme/history.ts";
import { AcmeManager } from "../../../../l7lb/acme/manager.ts";
import { AcmeStorage } from "../../../../l7lb/acme/storage.ts";
import { openClusterRecords } from "../../../../l7lb/agent/acme-records.ts";
import { createSelfSigned } from "../../../../l7lb/tls/make.ts";
import { sleep } from "../../../../lib/scheduling/poll.ts";
import { FakeDisk } from "../../../fake-kernel/files.ts";
import { memoryDefinition, SILENT_LOG } from "../../../support/cluster/definition.ts";
import { fakeClock } from "../../../support/fake-clock.ts";

const NAME = "shop.example";
const MINUTE = 60_000;
const HOUR = 60 * MINUTE;

/** Load balancers in simulated time. Their CA backdates each certificate further than the one before. */
class Cluster {
  readonly clock = fakeClock();
  /** The time of each order. */
  readonly orders: number[] = [];
  readonly facts = new Map<string, { owner: string; body: CertificateBody }>();
  readonly running = new Map<string, { manager: AcmeManager; history: KeyHistory }>();
  readonly #definitions = new Map(["a", "b", "c"].map((id) => [id, memoryDefinition(id)]));
  readonly #disks = new Map<string, FakeDisk>();
  failure: AcmeErrorDetails | undefined;
  isReachable: () => boolean = () => false;

  storage(node: string): AcmeStorage {
    return new AcmeStorage(this.#disks.getOrInsert(node, new FakeDisk()).files(), "/acme", "https://ca/", 0);
  }

  start(self: string, skewMs = 0): void {
    const clock = { ...this.clock, now: () => this.clock.now() + skewMs };
    const history = new KeyHistory(
      this.storage(self),
      openClusterRecords(this.#definitions.get(self) ?? expect.fail()),
      clock,
    );
    const listNodes = () => new Map([...this.running.keys()].map((id) => [id, { liveness: "alive" }]));
    const manager = new AcmeManager({
      self,
      clock,
      history,
      server: "ca",
      directory: "0",
      log: SILENT_LOG,
      random: () => 0.5,
      view: { snapshot: () => ({ certificates: this.facts, nodes: listNodes() }) as never, subscribe: () => () => {} },
      publisher: {
        put: ({ body }) => this.facts.set(`${self}/${NAME}`, { owner: self, body: body as CertificateBody }),
        remove() {},
        flush() {},
      },
      obtain: async () => {
        this.orders.push(this.clock.now());
        if (this.failure !== undefined) throw new AcmeError("order", "refused", this.failure);
        await sleep(this.clock, 2000);
        return createSelfSigned(NAME, this.clock.now() - this.orders.length * HOUR);
      },
      fetch: async (node) => ({ pem: this.storage(node).read(NAME) ?? "" }),
      hasSavedOrder: () => false,
      fetchRenewalInfo: async () => undefined,
      isServed: async () => true,
      isReachable: async (_name, _token, answer) =>
        this.isReachable() && [...this.facts.values()].some(({ body }) => body.answers?.includes(answer)),
    });
    this.running.set(self, { manager, history });
    manager.setHostnames(new Set([NAME]));
  }

  async stop(...nodes: string[]): Promise<void> {
    for (const node of nodes) {
      await this.running.get(node)?.manager.stop();
      this.running.delete(node);
    }
  }

  renew(generation: number): void {
    for (const definition of this.#definitions.values()) definition.put(renewalKind, NAME, { generation });
  }

  remove(node: string): void {
    for (const definition of this.#definitions.values())
      definition.put(identityKind, node, { state: "revoked", name: node, exposed: [] });
  }

  /** Checks that all running nodes settle on one certificate after `orders` orders in total, and returns it. */
  async settle(orders: number): Promise<string | undefined> {
    await this.clock.advance(4 * MINUTE);
    const pems = [...new Set([...this.running.keys()].map((node) => this.storage(node).read(NAME)))];
    expect([this.orders.length, pems.length], "orders and certificates").to.deep.equal([orders, 1]);
    return pems[0];
  }
}

describe("ordering an ACME certificate again", () => {
  let cluster: Cluster;
  beforeEach(() => {
    cluster = new Cluster();
    for (const node of ["a", "b"]) cluster.start(node);
  });
  afterEach(() => cluster.stop("a", "b", "c"));

  for (const skewMs of [-HOUR, HOUR]) {
    it(`takes one order despite restarts, and reaches an absent node whose clock is off by ${skewMs / HOUR} h`, async () => {
      cluster.start("c", skewMs);
      const before = await cluster.settle(1);
      await cluster.stop("c");
      cluster.renew(1);
      const after = await cluster.settle(2);
      await cluster.stop("a", "b");
      cluster.facts.clear();
      cluster.start("a");
      cluster.start("c", skewMs);
      expect(await cluster.settle(2))
        .to.equal(after)
        .and.not.equal(before);
    });
  }

  it("takes no order for a certificate that is newer than its history", async () => {
    await cluster.settle(1);
    await cluster.stop("b");
    cluster.renew(1);
    await cluster.storage("b").write(NAME, (await cluster.settle(2)) ?? "");
    cluster.start("b");
    await cluster.settle(2);
    expect(cluster.running.get("b")?.history.isOutdated(NAME)).to.equal(false);
  });

  it("ends a backoff once for each request, and keeps the old certificate meanwhile", async () => {
    const before = await cluster.settle(1);
    cluster.failure = { reason: "caa", waitMs: HOUR };
    for (const generation of [1, 2]) {
      cluster.renew(generation);
      expect(await cluster.settle(1 + generation)).to.equal(before);
      for (const { manager } of cluster.running.values()) expect([...manager.problems()]).to.have.length(1);
    }
  });

  it("follows the removal of a node that had the key, even if its facts are gone", async () => {
    const before = await cluster.settle(1);
    cluster.remove("c");
    await cluster.settle(1);
    await cluster.stop("a", "b");
    cluster.facts.clear();
    cluster.remove("b");
    cluster.start("a");
    expect(await cluster.settle(2)).not.to.equal(before);
  });

  it("is unnecessary for an unused certificate, which is removed but stays revocable", async () => {
    const before = await cluster.settle(1);
    const { history } = cluster.running.get("a") ?? expect.fail();
    const { fingerprint } = history.get(NAME);
    await cluster.stop("a", "b");
    expect(history.removeUnused(new Set())).to.deep.equal([]);
    cluster.remove("b");
    expect(history.removeUnused(new Set())).to.deep.equal([NAME]);
    expect([history.read(NAME), history.find(NAME, fingerprint)]).to.deep.equal([undefined, before]);
    await history.save();
    await cluster.clock.advance(11 * 365 * 24 * HOUR);
    history.removeUnused(new Set());
    expect(cluster.storage("a").listNames()).to.deep.equal([]);
  });

  it("follows a repaired DNS record within seconds, also after a restart", async () => {
    cluster.failure = { reason: "dns" };
    await cluster.clock.advance(30 * MINUTE);
    await cluster.stop("a", "b");
    for (const node of ["a", "b"]) cluster.start(node);
    await cluster.settle(3);
    [cluster.failure, cluster.isReachable] = [undefined, () => true];
    await cluster.clock.advance(15_000);
    expect(cluster.orders).to.have.length(4);
    expect(await cluster.settle(4)).to.be.a("string");
  });

  for (const minutes of [0, 7, 25]) {
    it(`fails at most five times per hour if the challenge URL works only locally from minute ${minutes}`, async () => {
      const from = cluster.clock.now() + minutes * MINUTE;
      [cluster.failure, cluster.isReachable] = [{ reason: "challenge" }, () => cluster.clock.now() > from];
      await cluster.clock.advance(3 * HOUR);
      const perHour = cluster.orders.map(
        (start) => cluster.orders.filter((at) => at >= start && at < start + HOUR).length,
      );
      expect(Math.max(...perHour)).to.be.within(3, 5);
    });
  }

  for (const failure of [{ reason: "rate-limit" }, { reason: "dns", waitMs: HOUR }] as const) {
    it(`ignores a working challenge URL after ${JSON.stringify(failure)}`, async () => {
      [cluster.failure, cluster.isReachable] = [failure, () => true];
      await cluster.settle(1);
    });
  }
});
