import { dirname } from "node:path";
import { expect } from "chai";
import { EXECUTABLE } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { Machine } from "../support/machine/machine.ts";
import { describePeer, REFERENCE } from "../support/machine/needs.ts";

const NAMES = ["bridge", "firewall", "host-local", "portmap"];
const [ADDED, SECOND, REPLACED] = ["/run/test/added", "/run/test/second", "/run/test/replaced"];

restAtFullLevel();

describePeer("the reference plugins that an installation adds", { programs: ["cc"], files: [REFERENCE] }, () => {
  let machine: Machine;

  /** Without a command, each plugin prints its version, which shows whose plugin has run. */
  const identify = (plugin: string, path: string) => machine.script(`CNI_PATH=${path} ${plugin} 2>&1`);

  before(async () => {
    machine = await Machine.start(`${dirname(EXECUTABLE)}/cni`, [], false);
    await machine.script(`${EXECUTABLE} cni install --dir ${ADDED}; cp -a ${ADDED} ${SECOND}
      ${EXECUTABLE} cni install --dir ${REPLACED} --as bridge`);
  });
  after(() => machine?.stop());

  it("run the plugin that they hide, wherever it is in the rest of the path", async () => {
    for (const name of NAMES) {
      const reference = await identify(`${REFERENCE}/${name}`, REFERENCE);
      expect(reference).not.to.include("dcos-net");
      for (const path of [`${ADDED}:${REFERENCE}`, `/missing:${ADDED}/::${SECOND}:${ADDED}:/missing:${REFERENCE}:`])
        expect(await identify(`${ADDED}/${name}`, path), path).to.equal(reference);
    }
  });

  it("pass the configuration and the result through", async () => {
    const config = { cniVersion: "1.0.0", name: "n", ipam: { subnet: "10.7.0.0/24", dataDir: "/run/test/leases" } };
    const target = { CNI_CONTAINERID: "a", CNI_NETNS: "/proc/1/ns/net", CNI_IFNAME: "eth0" };
    const env = { CNI_COMMAND: "ADD", CNI_PATH: `${ADDED}:${REFERENCE}`, ...target };
    const { stdout } = await machine.run([`${ADDED}/host-local`], { env, stdin: JSON.stringify(config) });
    expect(JSON.parse(stdout).ips[0].address).to.equal("10.7.0.2/24");
    expect(await machine.script("ls -A /run/test/leases/n")).not.to.include("dcos-net");
  });

  it("handle the call if they hide nothing, or replace a plugin on request", async () => {
    for (const [plugin, path] of [
      [`${ADDED}/bridge`, ADDED],
      [`${ADDED}/bridge`, `${ADDED}:${SECOND}:${ADDED}:${SECOND}`],
      [`${ADDED}/bridge`, REFERENCE],
      [`${ADDED}/loopback`, `${ADDED}:${REFERENCE}`],
      [`${REPLACED}/bridge`, `${REPLACED}:${REFERENCE}`],
    ] as const)
      expect(await identify(plugin, path), `${plugin} in ${path}`).to.include("dcos-net");
  });
});
