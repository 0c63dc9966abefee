import {
  existsSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import type { Settings } from "../../../agent/config/config.ts";
import { withInheritedValues } from "../../../agent/config/inherited.ts";
import type { Feature } from "../../../agent/feature.ts";
import { applyEdit, recordEdits } from "../../../agent/rollback/journal.ts";
import { undoRollback } from "../../../agent/rollback/undo.ts";
import { holdRunDir } from "../../../agent/run-dir.ts";
import { FEATURES, KEYS, SCHEMA } from "../../../bin/features.ts";
import { planRollback, type RollbackPlan } from "../../../bin/rollback-plan.ts";
import { DEFAULT_NETWORK } from "../../../cluster/allocation/network.ts";
import { formatDefinitionFile } from "../../../cluster/definition/file.ts";
import { ACTIVE_NETWORK_KEY, activeNetworkKind } from "../../../cluster/definition/kinds/allocation.ts";
import { bindingKind } from "../../../cluster/definition/kinds/binding.ts";
import { ENCRYPTION_KEY, encryptionKind } from "../../../cluster/definition/kinds/encryption.ts";
import { identityKind } from "../../../cluster/definition/kinds/identity.ts";
import { APPOINTMENT_KEY, appointmentKind } from "../../../cluster/definition/kinds/leadership.ts";
import { anonymousRecord, type DefinitionRecord, encodeRecord } from "../../../cluster/definition/record.ts";
import { RecordSet } from "../../../cluster/definition/record-set.ts";
import { linuxFiles as files } from "../../../kernel/system/file.ts";
import { IpvsPortRules } from "../../../l4lb/dataplanes/ipvs-port-rules.ts";
import { formatPrefix, parseIp } from "../../../lib/address.ts";
import { findEarlierRelease, isBefore, RELEASE_NAMES, type Release } from "../../../lib/releases.ts";
import { VERSION } from "../../../lib/version.ts";
import { openFake } from "../../fake-kernel/kernel.ts";
import { currentPublicInterface, type PublicInterface } from "../../golden/public-interface.ts";
import { Recording } from "../../released/recording.ts";
import { readConfig } from "../../support/agent/settings.ts";
import { SILENT_LOG as log } from "../../support/cluster/definition.ts";
import { RELEASES } from "../../support/released.ts";

describe("release declarations", () => {
  it("name every release", () => {
    expect([...RELEASES.map(findEarlierRelease), VERSION]).to.deep.equal(RELEASE_NAMES);
    expect(["0.1.0-1", "v0.3.0", "1261447"].map(findEarlierRelease)).to.deep.equal(["a5a9f4e", "0.3.0", "0.3.0"]);
    expect(["0.4.0-1", "a8c58f3"].map(findEarlierRelease)).to.deep.equal(["0.4.0", "0.4.0"]);
    for (const text of ["", "a5", "0.2.0", VERSION]) expect(findEarlierRelease(text), text).to.equal(undefined);
  });

  it("cover every feature and setting", () => {
    for (const { name, since } of FEATURES) expect(since, name).to.be.oneOf(RELEASE_NAMES);
    for (const key of KEYS) expect(SCHEMA[key].since, key).to.be.oneOf(RELEASE_NAMES);
  });

  for (const commit of RELEASES) {
    it(`match the recorded settings of ${commit}`, () => {
      const { settings } = new Recording(commit).json<PublicInterface>("surface.json");
      const known = KEYS.filter((key) => !isBefore(findEarlierRelease(commit) as Release, SCHEMA[key].since));
      expect(known).to.have.members(Object.keys(settings));
      const current = currentPublicInterface().settings;
      for (const key of known)
        expect(current[key]?.words, `a rollback must convert the new values of ${key}`).to.deep.equal(
          settings[key]?.words,
        );
    });
  }
});

describe("rollback", () => {
  /** Resources need the real kernel; see test/cluster/rollback.test.ts. */
  const HOOKS = FEATURES.map(({ resources: _, ...feature }) => feature);
  const TASKS = "tasks: # shop\n  - { name: a, groups: [g], labels: { k: v }, ports: [{ host: 80, shared: true }] }\n";
  let root: string;
  let kernel: ReturnType<typeof openFake>;
  const write = (name: string, text: string) => writeFileSync(join(root, name), text, { mode: 0o600 });
  const read = (name: string): string => readFileSync(join(root, name), "utf8");
  const readJson = (name: string) => JSON.parse(read(name));
  const undo = () => undoRollback(files, load().config, log);

  function load(variables: Record<string, string> = {}): Settings {
    const paths = {
      STATE_DIR: ".",
      RUN_DIR: "run",
      DOCKER_DIR: "docker",
      TASK_DIR: "tasks",
      CLUSTER_SECRET_FILE: "secret",
    };
    const env = Object.fromEntries(Object.entries(paths).map(([key, name]) => [`DCOS_NET_${key}`, join(root, name)]));
    return readConfig({ text: read("config.yaml"), file: "config.yaml", env: { ...env, ...variables } });
  }

  function plan(release: Release, settings = load(), features: readonly Feature[] = HOOKS): Promise<RollbackPlan> {
    return planRollback(
      { kernel, files, log, release, settings, configFile: join(root, "config.yaml"), isDowngraded: false },
      features,
    );
  }

  async function convert(release: Release, settings = load(), count = Number.POSITIVE_INFINITY): Promise<void> {
    const { edits } = await plan(release, settings);
    await recordEdits(files, root, release, edits);
    for (const edit of edits.slice(0, count)) await applyEdit(files, edit);
  }

  function define(...all: DefinitionRecord[]): void {
    const records = new RecordSet();
    for (const record of all) records.add(encodeRecord(record));
    write("definition", formatDefinitionFile({ records, hasSynced: true }));
  }

  const appoint = (master: string) =>
    anonymousRecord(appointmentKind, APPOINTMENT_KEY, { epoch: 100, store: "file", master, configuredStore: "file" });
  function activate(keys: object): DefinitionRecord {
    const overlays = [{ name: "blue", subnet: "10.9.0.0/16", prefix: 24, ...keys }];
    const network = { vtep_subnet: "44.128.0.0/20", vtep_mac_oui: "70:B3:D5:00:00:00", overlays };
    return anonymousRecord(activeNetworkKind, ACTIVE_NETWORK_KEY, {
      epoch: 1,
      leader: "n1",
      network,
      tunnel: { vni: 1024, port: 64_000 },
    });
  }

  beforeEach(() => {
    root = mkdtempSync(join(tmpdir(), "rollback-"));
    kernel = openFake();
    mkdirSync(join(root, "tasks"));
    write("secret", "a cluster secret of sufficient length");
    write("node-id", "n1\n");
    write("config.yaml", "{}");
  });
  afterEach(() => rmSync(root, { recursive: true }));

  it("names the loss of cluster names in Mesos tasks, unless the host's resolver provides them", async () => {
    const mesos = { DCOS_NET_MESOS_AGENT: "http://127.0.0.1:5051" };
    const cases = [mesos, {}, { ...mesos, DCOS_NET_DNS_RESOLV_CONF: "/etc/resolv.conf" }];
    const plans = await Promise.all(cases.map((variables) => plan("0.3.0", load(variables))));
    expect(plans.map(({ losses }) => losses.join().includes("in new Mesos tasks"))).to.deep.equal([true, false, false]);
  });

  it("selects resources by their own release", async () => {
    const resources = async () => RELEASE_NAMES.map((since) => ({ what: since, since, remove() {} }));
    const { listResourcesAgain } = await plan("a5a9f4e", load(), [
      { name: "old", since: "eb7dac5", start: () => expect.fail(), resources },
    ]);
    expect((await listResourcesAgain()).map(({ what }) => what)).to.deep.equal(RELEASE_NAMES.slice(2));
  });

  for (const [encoding, encode] of Object.entries({
    "UTF-8 with a byte order mark": (text: string) => Buffer.from(`\ufeff${text}`),
    "UTF-16LE": (text: string) => Buffer.from(`\ufeff${text}`, "utf16le"),
    "UTF-16BE": (text: string) => Buffer.from(`\ufeff${text}`, "utf16le").swap16(),
  })) {
    it(`converts files in ${encoding}, and restores their bytes`, async () => {
      const settings = load();
      const originals = [
        ["config.yaml", encode("canary: 'off'\ncni_dir: /etc/réseau\n")],
        ["tasks/shop.yaml", encode(TASKS)],
        ["tasks/quoted.yaml", encode("tasks: [{name: a, ports: [{host: '81', protocol: UDP}]}]")],
      ] as const;
      for (const [name, bytes] of originals) writeFileSync(join(root, name), bytes);
      await convert("a5a9f4e", settings);
      expect(readJson("config.yaml")).to.deep.equal({ cni_dir: "/etc/réseau" });
      expect(readJson("tasks/shop.yaml").tasks[0].ports).to.deep.equal([{ host: 80 }]);
      expect(readJson("tasks/quoted.yaml").tasks[0].ports).to.deep.equal([{ host: 81, protocol: "udp" }]);
      await undo();
      for (const [name, bytes] of originals) expect(readFileSync(join(root, name))).to.deep.equal(bytes);
    });
  }

  for (const count of [0, 1, 2]) {
    it(`completes a run that stopped after ${count} of 2 files, and restores the originals`, async () => {
      const config = "canary: 'off' # quiet\nl7: 'on'\ndns: true\njoin: [10.0.0.1, 10.0.0.2]\n";
      write("config.yaml", config);
      write("shop", TASKS);
      symlinkSync("../shop", join(root, "tasks/shop.yaml"));
      await convert("a5a9f4e", load(), count);
      await convert("eb7dac5");
      expect(readJson("config.yaml")).to.deep.equal({ dns: "on", join: "10.0.0.1,10.0.0.2" });
      expect(readJson("shop")).to.deep.equal({ tasks: [{ name: "a", ports: [{ host: 80 }] }] });
      expect((await plan("eb7dac5")).edits).to.deep.equal([]);
      expect((await plan("0.3.0")).blockers.join()).to.include("already converted");
      await undo();
      expect([read("config.yaml"), read("shop")]).to.deep.equal([config, TASKS]);
      expect(lstatSync(join(root, "tasks/shop.yaml")).isSymbolicLink()).to.equal(true);
      expect(statSync(join(root, "shop")).mode & 0o777).to.equal(0o600);
    });
  }

  it("keeps the originals from an agent of 0.4.0, and undoes a second rollback from that release too", async () => {
    const config = "canary: 'off'\nnewer_setting: 1\n";
    const settings = load();
    write("config.yaml", config);
    await convert("0.4.0", settings);
    expect(readJson("config.yaml")).to.deep.equal({ canary: "off" });
    expect(existsSync(join(root, "rollback.json")), "the journal that 0.4.0 restores").to.equal(false);
    await convert("a5a9f4e");
    expect((await plan("0.4.0")).blockers.join()).to.include("already converted for a5a9f4e");
    await undoRollback(files, settings.config, log);
    expect(read("config.yaml")).to.equal(config);
    expect(files.list(root).filter((name) => name.includes("rollback"))).to.deep.equal([]);
  });

  it("keeps later edits and deletions, and restores nothing beside a running agent", async () => {
    write("config.yaml", '{"canary": "off"}');
    write("tasks/shop.yaml", TASKS);
    await convert("a5a9f4e");
    const lock = holdRunDir(files, join(root, "run"), process.pid, { tried: "", remedy: "" });
    await undo().finally(() => lock.release());
    expect(readJson("config.yaml")).to.deep.equal({});
    write("config.yaml", '{"log_level": "debug"}');
    rmSync(join(root, "tasks/shop.yaml"));
    await undo();
    expect(readJson("config.yaml")).to.deep.equal({ canary: "off", log_level: "debug" });
    expect(read("config.yaml.before-rollback")).to.equal('{"canary": "off"}');
    expect(existsSync(join(root, "tasks/shop.yaml"))).to.equal(false);
  });

  it("names the routes and certificates that a hostname label loses", async () => {
    write("config.yaml", "{ l7: on, l7_group_label: optional, l7_acme: staging, l7_acme_names: '*' }");
    expect((await plan("0.4.0")).losses.join())
      .to.include("without HAPROXY_GROUP")
      .and.include("only *");
  });

  it("converts a duration to the number that every release reads", async () => {
    write("config.yaml", "resync_ms: 1m\nkernel_poll_ms: 100");
    await convert("0.4.0");
    expect(JSON.parse(read("config.yaml"))).to.include({ resync_ms: 60_000, kernel_poll_ms: 100 });
  });

  it("does not expose a task without its multi-line template", async () => {
    const labels = { HAPROXY_GROUP: "external", HAPROXY_0_BACKEND_HEAD: "a\nb", team: "shop" };
    write("tasks/a.json", JSON.stringify({ tasks: [{ name: "a", labels }] }));
    await convert("a5a9f4e");
    expect(readJson("tasks/a.json").tasks[0].labels).to.deep.equal({ team: "shop" });
  });

  it("keeps inherited values in 0.3.0, and does not report them as lost in 0.1.0", async () => {
    const settings = withInheritedValues(load(), "0.1.0");
    expect((await plan("a5a9f4e", settings)).losses).to.deep.equal([]);
    await convert("0.3.0", settings);
    expect(readJson("config.yaml")).to.include({ flow_cache: "off", traffic_counters: "off" });
  });

  it("gives a promoted master its role and networks, and demotes a replaced master", async () => {
    define(appoint("n1"), activate({}));
    expect((await plan("a5a9f4e", load({ DCOS_NET_ROLE: "agent" }))).blockers.join()).to.include("DCOS_NET_ROLE");
    await convert("a5a9f4e");
    expect(readJson("config.yaml")).to.deep.equal({
      role: "master",
      overlay_network_file: join(root, "rollback-networks.json"),
    });
    expect(readJson("rollback-networks.json").overlays[0].name).to.equal("blue");
    define(appoint("n2"));
    await convert("a5a9f4e");
    expect(readJson("config.yaml").role).to.equal("agent");
  });

  for (const release of ["a5a9f4e", "0.4.0"] as const) {
    it(`gives ${release} the overlays of a DC/OS config.yaml in a separate file`, async () => {
      const section = { ...DEFAULT_NETWORK, overlays: [{ name: "blue", subnet: "10.1.0.0/16", prefix: 24 }] };
      const original = `# DC/OS\ndcos_overlay_network: ${JSON.stringify(section)}\n`;
      write("dcos.yaml", original);
      write("config.yaml", `overlay_network_file: ${join(root, "dcos.yaml")}\njoin_defaults: docker=on`);
      define(appoint("n1"), activate({}));
      await convert(release);
      expect(readJson("config.yaml")).to.include({ overlay_network_file: join(root, "rollback-networks.json") });
      expect(readJson("config.yaml")).not.to.have.property("join_defaults");
      expect(readJson("rollback-networks.json").overlays[0].name).to.equal("blue");
      expect(read("dcos.yaml")).to.equal(original);
    });
  }

  it("names the protections in use, but only if the release lacks them", async () => {
    define(
      activate({ closed: true, internal: true }),
      anonymousRecord(bindingKind, "shop.test", { frameworks: ["shop"] }),
      anonymousRecord(identityKind, "n9-1", { state: "revoked", name: "n9", exposed: [] }),
      anonymousRecord(encryptionKind, ENCRYPTION_KEY, { mode: "preferred" as const, port: 64_001 }),
    );
    const { losses, blockers } = await plan("a5a9f4e");
    for (const loss of ["internal network blue", "shop.test", "(n9)", "plaintext"])
      expect(losses.join()).to.include(loss);
    expect(blockers).to.deep.equal([]);
    expect(await plan("0.3.0")).to.deep.include({ losses: [], blockers: [], edits: [] });
  });

  const BLOCKERS: Record<string, () => void> = {
    "encryption is required": () => write("encryption.json", '{"mode": "required", "port": 64001}'),
    "closed network blue": () => define(appoint("n1"), activate({ closed: true })),
    "`scrypt:` secret": () => write("secret", "scrypt:a passphrase of sufficient length"),
    "definition is unreadable": () => write("definition", "damaged"),
    "migration from DC/OS": () => write("config.yaml", "migration_mode: full"),
  };
  for (const [blocker, arrange] of Object.entries(BLOCKERS)) {
    it(`reports the blocker: ${blocker}`, async () => {
      arrange();
      expect((await plan("a5a9f4e")).blockers.join()).to.include(blocker);
    });
  }

  it("replaces the routing rules of literal virtual IPs with local routes", async () => {
    kernel.apply([{ do: "link.add", link: { kind: "bridge", name: "minuteman", up: true } }]);
    const rules = new IpvsPortRules(kernel, () => undefined);
    rules.reconcile([{ protocol: "tcp", ip: parseIp("10.1.2.3"), port: 80 }]);
    for (const { remove } of (await plan("a5a9f4e")).resources) await remove();
    expect(rules.hasRules()).to.equal(false);
    expect(kernel.routes({ table: 255, local: true }).map(({ dst }) => formatPrefix(dst))).to.include("10.1.2.3/32");
  });
});
