import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { expect } from "chai";
import * as v from "valibot";
import { readStatus } from "../../agent/status/status-file.ts";
import { readMembership } from "../../cli/membership/settings-file.ts";
import { serializeBackup } from "../../cluster/allocation/backup.ts";
import { createFileStore } from "../../cluster/allocation/file-store.ts";
import { serializeNetwork, serializeRecord } from "../../cluster/allocation/stored.ts";
import { parseClusterBackup } from "../../cluster/backup/format.ts";
import { loadDefinitionFile, readDefinition } from "../../cluster/definition/file.ts";
import { drainKind } from "../../cluster/definition/kinds/drain.ts";
import { identityKind } from "../../cluster/definition/kinds/identity.ts";
import { policyKind } from "../../cluster/definition/kinds/policy.ts";
import { poolKind } from "../../cluster/definition/kinds/pool.ts";
import { LocalEdits } from "../../cluster/definition/local-edits.ts";
import { type DefinitionRecord, type RecordKind, withChanges } from "../../cluster/definition/record.ts";
import { readSavedEncryption } from "../../cluster/encryption/saved-mode.ts";
import { loadTunnelKey, signTunnelKey } from "../../cluster/encryption/tunnel-key.ts";
import { deriveTokenKey } from "../../cluster/join/token.ts";
import { JoinTokens } from "../../cluster/join/tokens.ts";
import { readSavedId } from "../../cluster/membership/identity.ts";
import { isOutdated } from "../../cluster/membership/protocol.ts";
import { loadPreviousState } from "../../cluster/saved/snapshot-writer.ts";
import { loadIdentityKey } from "../../cluster/trust/identity-key.ts";
import { Keyring } from "../../cluster/trust/keyring.ts";
import { AddressHistory } from "../../cnm-driver/address-history.ts";
import { DockerStore } from "../../cnm-driver/store.ts";
import { ProjectRecords } from "../../containers/compose/agent/records.ts";
import { readOverrideHeader } from "../../containers/compose/override.ts";
import { Journal } from "../../dcos/migrate/journal.ts";
import { decodeFact, encodeFact } from "../../facts/codec.ts";
import { type Fact, factName } from "../../facts/fact.ts";
import { decodeSnapshot } from "../../gossip/snapshot.ts";
import type { SavedLog } from "../../gossip/state.ts";
import { isContainerFact, migrateLog } from "../../history/migrations/container-facts.ts";
import { upgradeRecords } from "../../history/migrations/records.ts";
import { undoRollbacks } from "../../history/migrations/undo-rollback.ts";
import { toPreviousForm } from "../../history/previous-release/facts.ts";
import { isObjectFact, listCapabilities } from "../../history/previous-release/peers.ts";
import { downgradeDefinitionFiles } from "../../history/previous-release/records.ts";
import { linuxFiles as files } from "../../kernel/system/file.ts";
import { UsedDataplanes } from "../../l4lb/used-dataplanes.ts";
import { readDocument } from "../../l7lb/edge-lb/document.ts";
import { findIdentities } from "../../l7lb/tls/identities.ts";
import { formatPrefix } from "../../lib/address.ts";
import { readField } from "../../lib/formats/shape.ts";
import { createJsonLog } from "../../lib/log.ts";
import { Retries } from "../../lib/scheduling/retries.ts";
import { readAllocated } from "../../overlay/allocated-file.ts";
import { readDenialLog, writeDenialLog } from "../../policy/agent/audit/saved-log.ts";
import { parsePolicy } from "../../policy/document.ts";
import { toDocument } from "../../policy/format.ts";
import { SAVED_RESULTS } from "../../services/reachability/agent/start.ts";
import { runCommand } from "../support/agent/command-line.ts";
import { readConfig } from "../support/agent/settings.ts";
import { StoredHost } from "../support/agent/stored-host.ts";
import { fakeClock } from "../support/fake-clock.ts";
import { PREVIOUS_RELEASE } from "../support/released.ts";
import type { JoinCapture } from "./record-wire.ts";
import { Recording, setCurrentBootId } from "./recording.ts";

const readText = (path: string): string => readFileSync(path, "utf8");
const readJson = (path: string) => JSON.parse(readText(path));
const decodeJson = (bytes: Uint8Array): unknown => JSON.parse(new TextDecoder().decode(bytes));
/** Readers report a damaged file in the log. */
const log = createJsonLog("test", "warn", () => new Date(), expect.fail);

/** Defines a test for each release that recorded files matching `pattern`, and calls `check` for each file. Readers may
 *  write, so they get a copy of the recording. */
function itReads(title: string, pattern: string, check: (path: string, recording: Recording) => unknown): void {
  for (const recording of Recording.containing(pattern)) {
    it(`reads ${title} of ${recording.release}`, async () => {
      const cwd = mkdtempSync(join(tmpdir(), "released-"));
      try {
        cpSync(recording.path(""), cwd, { recursive: true });
        for (const path of [...new Bun.Glob(pattern).scanSync({ cwd, absolute: true })]) await check(path, recording);
      } finally {
        rmSync(cwd, { recursive: true });
      }
    });
  }
}

/** Decodes a snapshot. The decoder ignores unknown fields, so each fact is compared with its stored JSON. */
function readFacts(path: string): Fact[] {
  const { logs } = decodeSnapshot(readFileSync(path), path);
  for (const stored of logs) expectContainersKept(stored);
  const entries = logs.flatMap((stored) => migrateLog(stored).entries).filter(({ key }) => !isObjectFact(key));
  return entries.map(({ key, value = new Uint8Array() }) => {
    const fact = decodeFact(value);
    expect(decodeJson(encodeFact(fact))).to.deep.equal(decodeJson(value));
    expect(factName(fact)).to.equal(key);
    return fact;
  });
}

/** The migrated records must give back the content of every fact that they have replaced. */
function expectContainersKept(stored: SavedLog): void {
  const readContent = (value: Uint8Array | undefined): unknown => {
    const fact = value && decodeJson(value);
    return readField(fact, "wrapped") ?? readField(fact, "body");
  };
  const copies = new Map(toPreviousForm(migrateLog(stored).entries).map(({ key, value }) => [key, value]));
  for (const { key, value } of stored.entries.filter((entry) => isContainerFact(entry.key)))
    expect(readContent(copies.get(key)), key).to.deep.include(readContent(value));
}

/** Record kinds have no registry, because each feature reads only its own. */
async function loadRecordKinds(): Promise<RecordKind<unknown>[]> {
  const paths = new Bun.Glob("*.ts").scanSync({
    cwd: join(import.meta.dir, "../../cluster/definition/kinds"),
    absolute: true,
  });
  const modules: Record<string, RecordKind<unknown>>[] = await Promise.all([...paths].map((path) => import(path)));
  return modules.flatMap((module) =>
    Object.entries(module).flatMap(([name, kind]) => (name.endsWith("Kind") ? kind : [])),
  );
}

describe("stored state of earlier releases", () => {
  itReads("the fact snapshots", "*/state/facts.snapshot", (path, { release }) => {
    const kinds = ["node", "assignment", "status", "workload", "vip"];
    if (release !== "eb7dac5") kinds.push("certificate");
    expect(readFacts(path).map(({ kind }) => kind)).to.include.members(kinds);
  });

  itReads("the protocol of each node", "n1/state/facts.snapshot", (path, { release }) => {
    for (const { body } of readFacts(path).filter((fact) => fact.kind === "node")) {
      expect(isOutdated(body)).to.equal(release !== PREVIOUS_RELEASE);
      if (release === PREVIOUS_RELEASE) expect(body.features).to.have.members([...(listCapabilities().features ?? [])]);
    }
  });

  itReads("the pools and drains", "pool-list.json", async (path, recording) => {
    for (const node of ["n1", "n2", "n3"]) {
      const host = new StoredHost(join(dirname(path), node));
      await host.migrate();
      const definition = readDefinition(files, host.load().config.state_dir);
      const pools = [...definition.list(poolKind).values()];
      expect(pools.map(({ document = "" }) => readDocument(JSON.parse(document)).name)).to.include("edge");
      const drains = [...definition.list(drainKind)].flatMap(([owner, { drains }]) =>
        drains.map(({ target, id, since }) => ({ target, id, since: new Date(since).toISOString(), owner })),
      );
      expect(drains).to.deep.equal(recording.json("drain-ls.json"));
    }
  });

  itReads("the allocation store", "*/state/overlay.store", async (path) => {
    const { epoch, network, nodes } = JSON.parse(readText(path).split("\n")[1] ?? "");
    const term = await createFileStore(files, path).lead(new AbortController().signal);
    await term.resign();
    expect(term.epoch).to.be.above(epoch);
    expect(term.stored.network && serializeNetwork(term.stored.network)).to.deep.equal(network);
    expect(term.stored.records.map(serializeRecord)).to.deep.equal(nodes);
  });

  itReads("the allocation backup", "backup.json", (path) => {
    const { allocations, tunnel, definition } = parseClusterBackup(readFileSync(path), path);
    const kinds = upgradeRecords(definition).map(({ kind }) => kind);
    expect(kinds.includes("policy")).to.equal(definition.some(({ kind }) => kind === "policies"));
    const additions = { tunnel, ...(definition.length > 0 && { definition }) };
    expect(serializeBackup(allocations, additions)).to.equal(readText(path));
  });

  itReads("the node IDs", "*/state/node-id", (path) => {
    expect(readSavedId(files, dirname(path))).to.equal(readText(path).trim());
  });

  itReads("the list of data planes", "*/state/l4lb-dataplanes", (path) => {
    expect(new UsedDataplanes(files, dirname(path)).others(undefined)).to.deep.equal(["nftables"]);
  });

  itReads("the leases", "*/leases/dcos/{9.,fd01:}*", async (path) => {
    const dataDir = dirname(dirname(path));
    setCurrentBootId(dataDir);
    const { output } = await runCommand(["ipam", "show", "--json", "--data-dir", dataDir, "--cni-dir", dataDir]);
    const networks: { holders: { id: string }[] }[] = JSON.parse(output);
    expect(networks.flatMap(({ holders }) => holders.map(({ id }) => id))).to.include(readText(path).split(/\s/)[0]);
  });

  itReads("the Docker networks and endpoints", "*/docker/{network,endpoint}-*.json", (path) => {
    const { content } = readJson(path);
    const store = new DockerStore(files, dirname(path), log);
    expect([...store.networks(), ...store.endpoints()]).to.deep.include(content);
  });

  itReads("the join tokens", "*/state/join-tokens.json", (path, recording) => {
    const stored = readJson(path).tokens;
    const tokens = new JoinTokens(files, dirname(path), () => Date.parse(stored[0].created));
    expect(tokens.list()).to.deep.equal(stored);
    expect(tokens.list().map((token) => tokens.problemOf(token))).to.deep.equal(["revoked", undefined]);
    const key = deriveTokenKey(recording.json<JoinCapture>("join.json").token);
    expect(tokens.find(key.fingerprint)).to.deep.equal(key);
  });

  itReads("the ACME certificates", "*/state/l7/acme/*/certificates/*.pem", (path) => {
    const { identities, problems } = findIdentities(new Map([[path, { text: readText(path) }]]));
    expect(problems).to.deep.equal([]);
    expect(identities.flatMap(({ certificate }) => certificate.names)).to.deep.equal(["acme.test"]);
  });

  itReads("the status file", "*/run/status.json", (path) => {
    expect(readStatus(files, dirname(path))).to.deep.equal(readJson(path));
  });

  itReads("the files that init and join wrote", "*/membership.json", (path) => {
    const file = join(dirname(path), "config.json");
    const { config } = readConfig({ text: readText(file), file, env: { DCOS_NET_STATE_DIR: dirname(path) } });
    expect(config).to.include(readJson(file));
    expect(readMembership(files, config)).to.deep.equal(readJson(path));
  });

  itReads("every record in the cluster definition", "*/state/definition", async (path) => {
    const file = loadDefinitionFile(files, dirname(path));
    const lines = readText(path).split("\n").slice(1, -1);
    for (const record of lines.map((line): DefinitionRecord => JSON.parse(line.slice(line.indexOf(" "))))) {
      const { kind, key, value } = record;
      const opened = file.records.find(kind, key)?.record;
      if (kind === "pool") expect(opened?.value).to.deep.equal(value);
      else if (kind !== "change" && kind !== "policies")
        expect(opened && withChanges(opened, [])).to.deep.equal(record);
    }
    const changes = file.records.records().flatMap(({ changes = [] }) => changes);
    expect(changes).to.have.length(lines.filter((line) => /"kind":"change".*"value"/.test(line)).length);
    await downgradeDefinitionFiles(files, dirname(path));
    expect(loadDefinitionFile(files, dirname(path)).records.digest).to.equal(file.records.digest);
    const kinds = await loadRecordKinds();
    for (const { kind: name, key, value } of file.records.records()) {
      const kind = kinds.find((each) => each.name === name);
      expect(kind && file.records.get(kind, key), `${name} ${key}`).to.deep.equal(value);
    }
  });

  itReads("the policies", "*/state/definition", (path, recording) => {
    const documents = [...readDefinition(files, dirname(path)).list(policyKind).values()];
    expect(documents.map((text) => toDocument(parsePolicy(JSON.parse(text))))).to.deep.equal(
      recording.json("policy-show.json"),
    );
  });

  itReads("the audited traffic", "*/state/policy-denials.json", async (path) => {
    const stored = readJson(path);
    await writeDenialLog(files, path, await readDenialLog(files, path));
    expect(readJson(path)).to.deep.equal(stored);
  });

  itReads("the keyrings", "*/state/keyring.json", (path, recording) => {
    const secret = readText(recording.path("secret")).trimEnd();
    const secretFiles = { read: () => ({ primary: btoa(secret) }), writePrimary: async () => {} };
    const { rotation, newest, primary, isRotating } = new Keyring({
      files,
      stateDir: dirname(path),
      secretFiles,
      clusterIdentity: "",
      log,
    });
    expect({ version: 1, rotation, newest, primary, previous: [] }).to.deep.equal(readJson(path));
    expect([rotation.generation, isRotating]).to.deep.equal([1, false]);
  });

  itReads("the identity keys, WireGuard keys and their signatures", "*/state/wireguard.key", async (path) => {
    const stateDir = dirname(path);
    const node = readSavedId(files, stateDir) ?? "";
    const identity = await loadIdentityKey(files, stateDir, node, log);
    expect(readDefinition(files, stateDir).get(identityKind, node)).to.include({ publicKey: identity.publicKey });
    const { publicKey } = await loadTunnelKey({ files, stateDir, node, log });
    const nodes = readFacts(`${stateDir}/facts.snapshot`).filter((fact) => fact.kind === "node");
    const signature = signTunnelKey(identity, node, publicKey);
    expect(nodes.find(({ key }) => key === node)?.body.encryption).to.include({ publicKey, signature });
  });

  itReads("the encryption mode", "*/state/encryption.json", (path) => {
    expect(readSavedEncryption(files, dirname(path))).to.deep.equal(readJson(path));
  });

  itReads("the histories of local edits", "*/state/local-*.json", async (path) => {
    const stored = readJson(path);
    const edits = new LocalEdits({
      path,
      files,
      log,
      retries: new Retries(fakeClock(), log),
      definition: { flush: async () => {} },
    });
    // A change of the role rewrites the file.
    const values = new Map<string, unknown>(
      stored.entries.map(([key, { value }]: [string, { value: unknown }]) => [key, value]),
    );
    edits.observe(values, !stored.isMaster);
    await edits.flush();
    expect(readJson(path)).to.deep.equal({ ...stored, isMaster: !stored.isMaster });
  });

  itReads("the Docker address history", "*/docker/addresses-store_default.json", (path) => {
    const history = new AddressHistory(files, dirname(path), log);
    for (const [address, key] of readJson(path).entries)
      expect([...history.addressesOf("store_default", key)]).to.include(address);
  });

  itReads("the Compose override", "compose/store/*.override.yml", (path) => {
    expect(readOverrideHeader(readText(path))).to.deep.equal({ project: "store", isEdited: false, isPlaced: false });
  });

  itReads("the Compose placement", "n1/state/compose-projects.json", (path, recording) => {
    const projects = new ProjectRecords(files, dirname(path), expect.fail).list();
    expect(projects).to.deep.equal(readJson(path).projects);
    expect(projects.map(({ project, here }) => [project, here])).to.deep.equal([
      ["store", undefined],
      ["placed", ["cart"]],
    ]);
    const override = readText(recording.path("compose/placed/docker-compose.override.yml"));
    expect(readOverrideHeader(override)).to.deep.equal({ project: "placed", isEdited: false, isPlaced: true });
  });

  itReads("the snapshot tail", "crashed/facts.snapshot.tail", (tail) => {
    const path = tail.replace(/\.tail$/, "");
    const entries = loadPreviousState(files, path, log)?.logs.flatMap((each) => migrateLog(each).entries) ?? [];
    const facts = entries.flatMap(({ key, value = new Uint8Array() }) => (isObjectFact(key) ? [] : decodeFact(value)));
    const isLatest = (fact: Fact): boolean => fact.kind === "workload" && fact.body.tasks[0]?.name === "latest";
    expect([readFacts(path), facts].map((all) => all.filter(isLatest).length)).to.deep.equal([0, 1]);
  });

  itReads("the allocated ranges", "*/state/allocated-ranges", (path) => {
    expect(readAllocated(files, dirname(path)).map(formatPrefix)).to.deep.equal(readText(path).trimEnd().split("\n"));
  });

  itReads("the probe results", "crashed/reachability.json", (path) => {
    // A workload has one check, whatever the kinds of its parts.
    const stored = readJson(path);
    const checks = stored.checks.map(({ kind: _, ...check }: { kind: string }) => check);
    expect(v.parse(SAVED_RESULTS, stored)).to.deep.equal({ ...stored, checks });
  });

  itReads("the state of a host that inherited its defaults", "from-*/settings.json", async (path) => {
    await expectMigration(new StoredHost(dirname(path), "etc/dcos-net/config.json", "var/lib/dcos-net"));
  });

  itReads("the state directories as a whole", "n*/state/node-id", async (path) => {
    await expectMigration(new StoredHost(join(dirname(path), "..")));
  });

  itReads("the rollback journal", "after-rollback/var/lib/dcos-net/rollback.json", async (path, recording) => {
    const root = join(dirname(path), "../../..");
    const journal: { edits: { path: string }[] } = readJson(path);
    // The journal has absolute paths, which must lead into the copy.
    const edits = journal.edits.map((edit) => ({ ...edit, path: root + edit.path }));
    writeFileSync(path, JSON.stringify({ ...journal, edits }));
    await undoRollbacks(files, dirname(path), log);
    for (const file of ["etc/dcos-net/config.json", "etc/dcos-net/tasks/shop.yaml"])
      expect(readText(join(root, file))).to.equal(readText(recording.path(`before-rollback/${file}`)));
  });

  itReads("the migration journals", "*/migration.json", async (path) => {
    const stored = readJson(path);
    const journal = Journal.open(files, dirname(path));
    expect(stored.done.filter((step: string) => journal?.isDone(step))).to.deep.equal(stored.done);
    // Rewriting the journal reveals any field that was dropped while reading it.
    await journal?.recordStep(stored.done.at(-1), true);
    expect(readJson(path)).to.deep.include(stored);
  });
});

/** The migrations keep every stored file except the settings and the definition, and the second start changes none. */
async function expectMigration(host: StoredHost): Promise<void> {
  const before = Object.entries(host.readAll()).filter(([name]) => !/(?:config\.json|\/definition)$/.test(name));
  await host.migrate();
  const after = host.readAll();
  expect(after).to.include(Object.fromEntries(before));
  expect(readText(`${host.load().config.state_dir}/format`)).to.equal("2\n");
  expect(host.load()).to.deep.include({ problems: [], retired: [] });
  const definitions = Object.entries(after).flatMap(([name, text]) => (name.endsWith("/definition") ? text : []));
  expect(definitions.join()).to.not.match(/"kind":"(?:change|policies)"/);
  await host.migrate();
  expect(host.readAll()).to.deep.equal(after);
}
