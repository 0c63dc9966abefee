import { expect } from "chai";
import { asNetError, messageOf } from "../../../../lib/error.ts";
import { FIRST_SECRET, TrustCluster, type TrustHost } from "../../../support/cluster/trust-cluster.ts";
import { byLevel } from "../../../support/level.ts";
import { seededRandom } from "../../../support/random.ts";
import { SEED } from "../../../support/seed.ts";

const SETTLE_MS = 10_000;

function expectAgreement(...hosts: TrustHost[]): void {
  const secret = hosts[0]?.keyring.primary;
  expect(secret).not.to.equal(FIRST_SECRET);
  for (const { id, keyring, secretFiles, retries, trust } of hosts) {
    expect([keyring.primary, secretFiles.primary], id).to.deep.equal([secret, secret]);
    expect(keyring.fingerprints(), id).to.have.length(1);
    expect([trust.problem(), retries.list()], id).to.deep.equal([undefined, []]);
  }
}

describe("secret rotation and node removal", () => {
  let cluster: TrustCluster;
  let a: TrustHost;
  let b: TrustHost;
  let c: TrustHost;
  let d: TrustHost;

  async function createCluster(seed: number): Promise<void> {
    cluster = new TrustCluster(seededRandom(seed));
    [a, b, c, d] = [cluster.add("a"), cluster.add("b"), cluster.add("c"), cluster.add("d")];
    await cluster.run(SETTLE_MS);
  }
  async function complete(work: Promise<unknown>): Promise<void> {
    await work;
    await cluster.run(SETTLE_MS);
  }
  const lostPackets = () => cluster.hosts.reduce((sum, host) => sum + host.foreignPackets, 0);
  beforeEach(() => createCluster(SEED));

  it("loses no packet and keeps the tokens if all nodes rotate at once", async () => {
    await complete(Promise.all([a, a, b, c, d].map(({ trust }) => trust.commands.rotate())));
    expectAgreement(a, b, c, d);
    expect([lostPackets(), a.tokenRevocations, a.keyring.rotation.generation]).to.deep.equal([0, 0, 1]);
  });

  it("waits for a node that cannot store the secret, reports the node and refuses joins", async () => {
    d.disk.onStep = () => expect.fail("disk full");
    await a.trust.commands.rotate();
    await cluster.run(30_000);
    expect(a.retries.list()[0]?.problem).to.include("waiting for d");
    expect(d.retries.list()[0]?.problem).to.include("disk full");
    expect(() => a.trust.commands.secretForJoin()).to.throw("being rotated");
    d.disk.onStep = () => {};
    await cluster.run(2 * SETTLE_MS);
    expectAgreement(a, b, c, d);
    expect(lostPackets()).to.equal(0);
    expect(a.trust.commands.secretForJoin().secret).to.equal(d.keyring.primary);
  });

  it("updates a node that missed several rotations and that gossip has forgotten", async () => {
    await d.stop();
    for (const host of [a, b, c]) await complete(host.trust.commands.rotate());
    cluster.clock.spend(30 * 86_400_000);
    for (const host of cluster.hosts) host.lastContactAt.clear();
    d.start();
    await cluster.run(SETTLE_MS);
    expectAgreement(a, b, c, d);
  });

  it("restores the secret file if it is reset to a retired secret", async () => {
    await complete(a.trust.commands.rotate());
    await b.stop();
    Object.assign(b.secretFiles, { primary: FIRST_SECRET, secondary: FIRST_SECRET });
    b.start();
    await cluster.run(SETTLE_MS);
    expectAgreement(a, b, c, d);
  });

  it("supports the manual procedure after an automatic rotation", async () => {
    await complete(a.trust.commands.rotate());
    const [old, chosen] = [a.keyring.primary, btoa("a secret that the operator chose")];
    for (const files of [{ secondary: chosen }, { primary: chosen, secondary: old }, { secondary: undefined }]) {
      for (const host of cluster.hosts) {
        Object.assign(host.secretFiles, files);
        await host.trust.reload();
        await cluster.run(1000);
      }
    }
    await a.stop();
    a.start();
    expectAgreement(a, b, c, d);
    expect([a.keyring.primary, lostPackets()]).to.deep.equal([chosen, 0]);
  });

  for (const earlierRotations of [0, 2]) {
    it(`locks out a host that misses a manual change after ${earlierRotations} rotations, until it gets the file`, async () => {
      for (let count = 0; count < earlierRotations; count++) await complete(a.trust.commands.rotate());
      const [old, chosen] = [d.keyring.primary, btoa("a secret that the operator chose")];
      for (const host of [a, b, c]) host.secretFiles.primary = chosen;
      await complete(Promise.all([a, b, c].map(({ trust }) => trust.reload())));
      const joined = cluster.add("e", chosen);
      await cluster.run(SETTLE_MS);
      const members = [a, b, c, joined];
      const listContacts = () =>
        members.filter((host) => d.authenticates(host) || host.authenticates(d)).map(({ id }) => id);
      expect(listContacts()).to.deep.equal([]);

      // A member that is down during later rotations still catches up, even if its node fact has expired.
      await c.stop();
      for (const host of [joined, a]) await complete(host.trust.commands.rotate());
      for (const host of members) host.learn("c", undefined);
      c.start();
      await cluster.run(SETTLE_MS);
      expectAgreement(...members);
      expect([listContacts(), d.keyring.newest]).to.deep.equal([[], old]);
      expect(a.trust.commands.report().nodes.find(({ id }) => id === "d")?.identity).to.equal("unknown");

      d.secretFiles.primary = a.keyring.primary;
      await complete(d.trust.reload());
      expectAgreement(...cluster.hosts);
    });
  }

  it("locks out no other host if one node briefly had the wrong secret file", async () => {
    await complete(a.trust.commands.rotate());
    await d.stop();
    await complete(a.trust.commands.rotate());
    for (const secret of [btoa("the secret of another cluster"), a.keyring.primary]) {
      a.secretFiles.primary = secret;
      await complete(a.trust.reload());
    }
    await complete(a.trust.commands.rotate());
    d.start();
    await cluster.run(SETTLE_MS);
    expectAgreement(a, b, c, d);
  });

  it("needs an operator's approval for a replaced key", async () => {
    await d.stop();
    d.publicKey = "ab".repeat(32);
    d.start();
    await cluster.run(SETTLE_MS);
    expect(d.trust.problem()).to.include(`dcos-net node trust d ${d.publicKey}`);
    expect(await a.trust.commands.rotate().catch(messageOf)).to.include("not pinned: d");
    expect(await d.trust.commands.trust("d", d.publicKey).catch(messageOf)).to.include("on another node");
    expect(await a.trust.commands.trust("d", "cd".repeat(32)).catch(messageOf)).to.include("does not use this key");
    await complete(a.trust.commands.trust("d", d.publicKey));
    await complete(d.trust.commands.rotate());
    expectAgreement(a, b, c, d);
  });

  it("removes a live node, and revokes the tokens on all nodes", async () => {
    expect(await d.trust.commands.remove("d").catch(messageOf)).to.include("cannot remove itself");
    for (const host of [b, c]) await complete(host.trust.commands.remove("d"));
    expectAgreement(a, b, c);
    expect([a, b, c].map((host) => host.tokenRevocations)).to.deep.equal([1, 1, 1]);
    expect(a.members().map(({ id }) => id)).to.have.members(["a", "b", "c"]);
    expect(d.keyring.newest).to.equal(FIRST_SECRET);
    expect(d.trust.problem()).to.include("was removed");
  });

  it("revokes the tokens of a node that missed the removal and got the secret as a file, but not of a new node", async () => {
    await c.stop();
    await complete(a.trust.commands.remove("d"));
    c.secretFiles.primary = a.keyring.primary;
    c.start();
    const joined = cluster.add("e", a.keyring.primary);
    await cluster.run(SETTLE_MS);
    expectAgreement(a, b, c, joined);
    expect([c.tokenRevocations, joined.tokenRevocations]).to.deep.equal([1, 0]);
  });

  it("keeps out a removed host that got a new ID pinned by a node that missed the removal", async () => {
    c.partition = 1;
    await d.stop();
    await complete(a.trust.commands.remove("d"));
    const returned = cluster.add("d2");
    returned.partition = 1;
    await cluster.run(SETTLE_MS);
    expect(c.trust.identities.check("d2")).to.equal("trusted");
    c.partition = returned.partition = 0;
    await cluster.run(3 * SETTLE_MS);
    expectAgreement(a, b, c);
    expect(returned.keyring.newest).to.equal(FIRST_SECRET);
    expect(returned.trust.problem()).to.include("does not trust this node");
    await complete(a.trust.commands.trust("d2", returned.publicKey));
    expectAgreement(a, b, c, returned);
  });

  it("replaces a newer secret that the removed node obtained during a partition", async () => {
    c.partition = d.partition = 1;
    await complete(a.trust.commands.remove("d"));
    for (const host of [c, d]) await complete(host.trust.commands.rotate());
    c.partition = d.partition = 0;
    await cluster.run(3 * SETTLE_MS);
    expectAgreement(a, b, c);
    expect(d.decrypts(a)).to.equal(false);
  });

  it("rotates if a revocation arrives and its author is lost", async () => {
    await b.trust.commands.remove("d");
    await b.stop();
    a.definition.merge(b.definition.records());
    await cluster.run(3 * SETTLE_MS);
    expectAgreement(a, c);
    expect(d.decrypts(a)).to.equal(false);
  });

  it("rotates if the removed node's own copy of the revocation arrives and the author is lost", async () => {
    await b.trust.commands.remove("d");
    expect(d.authenticates(b)).to.equal(false);
    await b.stop();
    a.definition.merge([...b.definition.records(), ...d.definition.records()]);
    await cluster.run(3 * SETTLE_MS);
    expectAgreement(a, c);
    expect(d.decrypts(a)).to.equal(false);
  });

  it("does not rotate on an isolated node that restores old revocations from a backup", async () => {
    await complete(a.trust.commands.remove("d"));
    const restored = cluster.add("restored", a.keyring.primary);
    restored.partition = 1;
    restored.definition.merge(a.definition.records());
    await cluster.run(3 * SETTLE_MS);
    expectAgreement(a, restored);
  });

  describe("with a DC/OS host, whose ID passes to the next host at its address", () => {
    const ID = "dcos-10.0.0.5";
    let first: TrustHost;

    async function replace(previous: TrustHost, secret: string): Promise<TrustHost> {
      await previous.stop();
      cluster.hosts.splice(cluster.hosts.indexOf(previous), 1);
      const next = cluster.add(ID, secret);
      await cluster.run(3 * SETTLE_MS);
      return next;
    }
    beforeEach(async () => {
      first = cluster.add(ID);
      await cluster.run(SETTLE_MS);
    });

    it("admits a new host with the current secret, keeps it through other removals, and can remove it", async () => {
      await complete(a.trust.commands.remove(ID));
      expect(first.trust.problem()).to.include("was removed").and.include("migrate undo");
      const second = await replace(first, a.keyring.primary);
      expectAgreement(a, b, c, d, second);
      await complete(a.trust.commands.remove("d"));
      expectAgreement(a, b, c, second);
      await complete(b.trust.commands.remove(ID));
      expectAgreement(a, b, c);
      expect([second.decrypts(a), second.authenticates(a)]).to.deep.equal([false, false]);
      expectAgreement(a, b, c, await replace(second, a.keyring.primary));
    });

    it("rejects the removed key with the current secret, also after a new host was admitted", async () => {
      await complete(a.trust.commands.remove(ID));
      const secrets = a.keyring.fingerprints();
      const admit = () => b.trust.identities.admit({ node: ID, publicKey: first.publicKey, secrets, host: "10.0.0.5" });
      expect(admit()).to.equal("removed");
      await replace(first, a.keyring.primary);
      expect(admit()).to.equal("removed");
    });

    it("rejects a new key with the old secret, even if a node that missed the removal has pinned it", async () => {
      c.partition = 1;
      await complete(a.trust.commands.remove(ID));
      const returned = await replace(first, FIRST_SECRET);
      expect(returned.authenticates(a)).to.equal(false);
      returned.partition = 1;
      expect(returned.authenticates(c)).to.equal(true);
      c.partition = returned.partition = 0;
      await cluster.run(3 * SETTLE_MS);
      await complete(a.trust.commands.remove("d"));
      expectAgreement(a, b, c);
      expect(returned.keyring.newest).to.equal(FIRST_SECRET);
    });

    it("rotates if only the revocation arrives and the host returns with a new key", async () => {
      await b.trust.commands.remove(ID);
      await b.stop();
      for (const host of [a, c, d]) host.definition.merge(b.definition.records());
      const returned = await replace(first, FIRST_SECRET);
      expectAgreement(a, c, d);
      expect(returned.decrypts(a)).to.equal(false);
    });
  });

  async function disturb(host: TrustHost): Promise<void> {
    const choice = cluster.random();
    if (!host.isRunning) host.start();
    else if (choice < 0.3 && host !== a) await host.stop();
    else if (choice < 0.6) host.partition = 1 - host.partition;
    else await host.trust.commands.rotate().catch(asNetError);
  }

  for (let run = 0; run < byLevel(3, 200); run += 1) {
    it(`converges after random restarts, partitions and rotations around a removal (seed ${SEED + run})`, async () => {
      await createCluster(SEED + run);
      const { random, hosts } = cluster;
      for (let step = 0; step < 30; step += 1) {
        await (step === 15 ? a.trust.commands.remove("d") : disturb(hosts[Math.floor(random() * hosts.length)] ?? a));
        await cluster.run(random() ** 3 * 6000);
      }
      for (const host of hosts) {
        host.partition = 0;
        if (!host.isRunning) host.start();
      }
      await cluster.run(4 * SETTLE_MS);
      expectAgreement(a, b, c);
      expect(d.decrypts(a)).to.equal(false);
    });
  }
});
