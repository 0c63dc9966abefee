import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { expect } from "chai";
import { bootId } from "../../../../agent/host/process.ts";
import { failOver } from "../../../../dns/agent/failover.ts";
import { register, unregister } from "../../../../dns/agent/process/registration.ts";
import { renderResolvConf } from "../../../../dns/resolv-conf.ts";
import { backupPathIn, ResolvConfFile } from "../../../../dns/resolv-conf-file.ts";
import { linuxFiles as files } from "../../../../kernel/system/file.ts";
import { parseIp } from "../../../../lib/address.ts";
import { openFake } from "../../../fake-kernel/kernel.ts";
import { silentLog } from "../../cluster/allocation/fixture.ts";

const ORIGINAL = "nameserver 192.0.2.53\n";
const DEAD = { pid: process.pid, start: "1" };

describe("the DNS failover", () => {
  let directory = "";
  let path = "";
  beforeEach(() => {
    directory = mkdtempSync(`${tmpdir()}/failover-`);
    path = `${directory}/resolv.conf`;
    writeFileSync(path, ORIGINAL);
    const file = new ResolvConfFile({ path, backup: backupPathIn(directory) });
    file.apply(renderResolvConf({ servers: [parseIp("198.51.100.1")], search: [], before: file.before() }));
  });
  afterEach(() => rmSync(directory, { recursive: true }));

  async function readAfterFailover(): Promise<string> {
    const config = { state_dir: directory, run_dir: directory, dns_resolv_conf: path };
    expect(await failOver({ config, files, kernel: openFake() }, silentLog)).to.equal(true);
    return readFileSync(path, "utf8");
  }

  it("keeps the node's server after a crash, and restores the original after an orderly stop", async () => {
    register(files, directory, { ...DEAD, boot: bootId() });
    expect(await readAfterFailover())
      .to.include("nameserver 198.51.100.1")
      .and.not.include(ORIGINAL);
    unregister(files, directory);
    expect(await readAfterFailover()).to.equal(ORIGINAL);
  });

  it("restores the original after a power cut, even if the run directory has survived", async () => {
    register(files, directory, { ...DEAD, boot: "an earlier boot" });
    expect(await readAfterFailover()).to.equal(ORIGINAL);
  });
});
