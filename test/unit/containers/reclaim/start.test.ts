import { expect } from "chai";
import { lockAttachment } from "../../../../cni/attachment-lock.ts";
import { MAX_BLOCKED_PASSES, POLL_INTERVAL_MS, startReclaiming } from "../../../../containers/reclaim/start.ts";
import { createJsonLog } from "../../../../lib/log.ts";
import { WATCHFUL_REST_MS } from "../../../../lib/scheduling/rest.ts";
import { Retries } from "../../../../lib/scheduling/retries.ts";
import { AttachmentHost, DATA_DIR, publish } from "../../../support/cni/attachment-host.ts";
import { fakeClock } from "../../../support/fake-clock.ts";

describe("the agent's reclaim controller", () => {
  let node: AttachmentHost;
  beforeEach(() => {
    node = new AttachmentHost();
    node.succeed("ADD", "old", publish(8080));
  });

  function start() {
    const clock = fakeClock();
    const log = createJsonLog(
      "agent",
      "info",
      () => new Date(0),
      () => {},
    );
    const retries = new Retries(clock, log);
    startReclaiming({ kernel: node.kernel, files: node.files, log, clock, retries, dataDir: DATA_DIR });
    return { retries, runPasses: (count: number) => clock.advance(count * POLL_INTERVAL_MS) };
  }

  it("releases a container after its link disappears", async () => {
    const { runPasses } = start();
    await runPasses(2);
    expect(node.leases()).to.deep.equal({ "10.1.0.2": "old" });
    node.lose("old");
    await runPasses(1);
    expect([node.leases(), node.firewallOwners()]).to.deep.equal([{}, []]);
  });

  it("restores a lease that is damaged while no link changes", async () => {
    const { runPasses } = start();
    await runPasses(2);
    node.write(`${DATA_DIR}/web/10.1.0.2`, "");
    await runPasses(WATCHFUL_REST_MS / POLL_INTERVAL_MS);
    expect(node.leases()).to.deep.equal({ "10.1.0.2": "old" });
  });

  it("releases the leases of the previous boot", async () => {
    node.lose("old");
    const records = "/run/dcos-net/attachments";
    for (const name of node.files.list(records)) node.files.remove(`${records}/${name}`);
    node.boot("99999999-2222-3333-4444-555555555555");
    await start().runPasses(1);
    expect(node.leases()).to.deep.equal({});
  });

  it("waits for a call that holds the attachment's lock", async () => {
    const { retries, runPasses } = start();
    node.lose("old");
    const lock = lockAttachment(node.files, { network: "web", containerId: "old", ifname: "eth0" });
    await runPasses(2);
    expect([node.leases(), retries.list()]).to.deep.equal([{ "10.1.0.2": "old" }, []]);
    lock.release();
    await runPasses(1);
    expect(node.leases()).to.deep.equal({});
  });

  it("reports a release that stays blocked, until it succeeds", async () => {
    const { retries, runPasses } = start();
    node.lose("old");
    const lock = node.files.lock("/run/dcos-net/firewall.lock", 0);
    await runPasses(2);
    expect(retries.list()).to.deep.equal([]);
    await runPasses(MAX_BLOCKED_PASSES);
    expect(retries.list()[0]?.problem).to.include("firewall.lock");
    lock.release();
    await runPasses(2);
    expect([node.leases(), retries.list()]).to.deep.equal([{}, []]);
  });
});
