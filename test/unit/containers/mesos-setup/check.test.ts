import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { findWrongFlags } from "../../../../containers/mesos-setup/check.ts";
import { listLinks, syncLinks } from "../../../../containers/mesos-setup/links.ts";
import { linuxFiles } from "../../../../kernel/system/file.ts";

describe("the set-up of a Mesos agent", () => {
  let root = "";
  const at = (path: string): string => join(root, path);
  const host = () => ({ config: { cni_dir: at("net.d") } as never, files: linuxFiles });

  function check(overrides: Record<string, string | undefined>): string[] {
    const flags = {
      containerizers: "mesos,docker",
      network_cni_config_dir: at("mesos.d"),
      network_cni_plugins_dir: `${at("empty")}:${at("bin")}`,
      ...overrides,
    };
    const defined = Object.entries(flags).flatMap(([name, value]) => (value ? [[name, value] as const] : []));
    return findWrongFlags(new Map(defined), host()).map(({ flag, problem }) => `${flag} ${problem.replace(root, "")}`);
  }

  beforeEach(() => {
    root = mkdtempSync(join(tmpdir(), "mesos-setup-"));
    for (const directory of ["net.d", "bin", "empty"]) mkdirSync(at(directory));
    for (const file of ["net.d/dcos.conf", "net.d/dcos-net.conflist", "bin/dcos"]) writeFileSync(at(file), "{}");
    syncLinks(host());
  });
  afterEach(() => rmSync(root, { recursive: true }));

  it("has links to the files that Mesos can read, and keeps the operator's files", async () => {
    expect(listLinks(host())).to.deep.equal([at("mesos.d/dcos.conf")]);
    writeFileSync(at("mesos.d/team.conf"), "own");
    writeFileSync(at("net.d/team.conf"), "{}");
    rmSync(at("net.d/dcos.conf"));
    syncLinks(host());
    expect(listLinks(host())).to.deep.equal([]);
    expect(await Bun.file(at("mesos.d/team.conf")).text()).to.equal("own");
  });

  it("accepts the guide's flags, regular files without Docker, and paths inside a container", () => {
    expect(check({})).to.deep.equal([]);
    expect(check({ containerizers: "mesos", network_cni_config_dir: at("net.d") })).to.deep.equal([]);
    expect(check({ network_cni_config_dir: at("absent"), network_cni_plugins_dir: at("absent") })).to.deep.equal([]);
  });

  it("names each wrong flag", () => {
    expect(check({ network_cni_config_dir: undefined, network_cni_plugins_dir: undefined })).to.deep.equal([
      "network_cni_config_dir is not set",
      "network_cni_plugins_dir is not set",
    ]);
    expect(check({ network_cni_config_dir: at("empty"), network_cni_plugins_dir: at("empty") })).to.deep.equal([
      "network_cni_config_dir is /empty, which has no network of dcos-net",
      "network_cni_plugins_dir is /empty, which lacks the plugins of dcos-net",
    ]);
    expect(check({ network_cni_config_dir: at("net.d"), isolation: "posix/cpu,network/port_mapping" })).to.deep.equal([
      "network_cni_config_dir is /net.d, which has regular files instead of links",
      "isolation has network/port_mapping instead of network/cni",
    ]);
  });
});
