import { expect } from "chai";
import { readCluster } from "../../../../cluster/static/nodes.ts";
import { openKeyring } from "../../../../cluster/trust/secret.ts";
import { deriveClusterKey } from "../../../../gossip/key.ts";
import { linuxFiles } from "../../../../kernel/system/file.ts";
import { formatPrefix } from "../../../../lib/address.ts";
import type { Files } from "../../../../lib/storage/files.ts";
import { OLD_STATE, type StoredHost, useStoredHosts } from "../../../support/agent/stored-host.ts";
import { SILENT_LOG } from "../../../support/cluster/definition.ts";

const PRESET = { lan_access: "closed", change_majority: "required", shortcut: "on", docker: "on" };
const JOIN_DEFAULTS = "docker=on,lan_access=closed,shortcut=on";
const NODES = { nodes: [{ name: "a", address: "192.0.2.1" }] };
const SECRET = "scrypt:a secret from before passphrases";

/** Fails every change of a file from the given one onward, as a kill does. */
function failFrom(step: number): Files {
  let count = 0;
  const isWrite = (name: string | symbol) => /replace|write|rename|remove|flush/i.test(String(name));
  return new Proxy(linuxFiles, {
    get:
      (files, name: keyof Files) =>
      (...args: unknown[]) => {
        if (isWrite(name) && count++ >= step) throw new Error("killed");
        return Reflect.apply(files[name] as () => unknown, files, args);
      },
  });
}

describe("the migrations of stored data", () => {
  const create = useStoredHosts();
  const readConfig = (host: StoredHost) => JSON.parse(host.readAll()["config.json"] ?? "");
  function createMember(settings: object, more: Record<string, string> = {}): StoredHost {
    const host = create({ ...OLD_STATE, secret: SECRET, ...more });
    host.write("config.json", { cluster_secret_file: `${host.root}/secret`, ...settings });
    return host;
  }

  it("only records the format on a new host", async () => {
    const host = create({ "nodes.json": NODES });
    await host.migrate();
    expect(Object.keys(host.readAll()).sort()).to.deep.equal(["nodes.json", "state/format"]);
  });

  it("removes a preset's values, keeps the operator's, and changes nothing the second time", async () => {
    const settings = { ...PRESET, l4lb_pool: "10.1.0.0-10.1.0.255", join_defaults: JOIN_DEFAULTS, log_level: "warn" };
    const host = create({ ...OLD_STATE, "config.json": settings, "state/membership.json": { settings: PRESET } });
    await host.migrate();
    const { l4lb_pool, log_level } = settings;
    expect(readConfig(host)).to.deep.equal({ docker: "on", l4lb_pool, join_defaults: "docker=on", log_level });
    host.write("config.json", settings);
    const before = host.readAll();
    await host.migrate();
    expect(host.readAll()).to.deep.equal(before);
    expect(host.load().problems).to.deep.equal([]);
  });

  it("keeps an open LAN that the operator has asked for, and the file's comments", async () => {
    const host = create({ "config.yaml": "# Ours\nlan_access: open\nlog_level: warn # for now\n" }, "config.yaml");
    await host.migrate();
    expect(host.readAll()["config.yaml"]).to.equal("# Ours\nlog_level: warn # for now\nlan_clients: 0.0.0.0/0,::/0\n");
  });

  it("keeps the ranges of an upgraded static cluster, and gives a new one private ranges", async () => {
    const describeRanges = async (state: object) => {
      const host = create({ ...state, "nodes.json": NODES });
      await host.migrate();
      const { nodes_file, state_dir, l4lb_pool } = host.load().config;
      const subnet = readCluster(nodes_file, "a", { state_dir, migration_mode: "none" }).overlays[0]?.v4?.subnet;
      return `${subnet && formatPrefix(subnet)} ${l4lb_pool}`;
    };
    expect(await describeRanges(OLD_STATE)).to.equal("9.0.0.0/8 11.0.0.0-11.255.255.255");
    expect(await describeRanges({})).to.equal("10.240.0.0/12 10.239.0.0-10.239.255.255");
  });

  for (const [title, settings, more, isLiteral] of [
    ["secret_passphrase=off", { secret_passphrase: false }, {}, true],
    ["an inherited secret_passphrase=off", {}, { "state/defaults-release": "0.1.0\n" }, true],
    ["a passphrase", {}, { "state/defaults-release": "0.5.0\n" }, false],
    ["a passphrase on a host from 0.1.0", { secret_passphrase: "on" }, { "state/defaults-release": "0.1.0\n" }, false],
  ] as const) {
    it(`keeps the cluster key with ${title}`, async () => {
      const host = createMember(settings, more);
      await host.migrate();
      const { primary } = openKeyring(host.load().config, linuxFiles, SILENT_LOG).keys();
      expect(primary).to.deep.equal(deriveClusterKey(Buffer.from(SECRET), undefined, isLiteral));
      expect(readConfig(host)).to.not.have.property("secret_passphrase");
    });
  }

  it("reaches the same result after a kill at any step", async () => {
    const settings = { secret_passphrase: "off", lan_access: "open" };
    const whole = createMember(settings);
    await whole.migrate();
    const readResult = (host: StoredHost) =>
      Object.entries(host.readAll())
        .filter(([name]) => !name.endsWith(".tmp"))
        .sort();
    let step = 0;
    for (let isKilled = true; isKilled; step++) {
      const host = createMember(settings);
      isKilled = await host.migrate(failFrom(step)).then(
        () => false,
        () => true,
      );
      await host.migrate();
      expect(readResult(host), `step ${step}`).to.deep.equal(readResult(whole));
    }
    expect(step).to.be.above(4);
  });

  it("refuses a newer format", async () => {
    const message = await create({ "state/format": "99\n" }).migrate().catch(String);
    expect(message).to.include("the stored data has format 99");
  });
});
