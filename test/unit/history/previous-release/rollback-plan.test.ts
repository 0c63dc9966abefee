import { expect } from "chai";
import { applyEdit, writeJournal } from "../../../../history/journal.ts";
import { planRollback, type RollbackHost } from "../../../../history/previous-release/rollback-plan.ts";
import { linuxFiles as files } from "../../../../kernel/system/file.ts";
import { OLD_STATE, type StoredHost, useStoredHosts } from "../../../support/agent/stored-host.ts";

const POOL = "10.1.0.0-10.1.0.255";

const plan = (host: StoredHost) =>
  planRollback({ files, config: host.load().config, configFile: host.configFile } as RollbackHost);
const readConfig = (host: StoredHost) => JSON.parse(host.readAll()["config.json"] ?? "");

async function rollBack(host: StoredHost): Promise<object> {
  const edits = [...plan(host).edits];
  await writeJournal(files, `${host.root}/state/rollback-to-0.5.0.json`, { release: "0.5.0", edits });
  for (const edit of edits) await applyEdit(files, edit);
  return readConfig(host);
}

describe("the plan of a rollback", () => {
  const create = useStoredHosts();

  it("restores the settings of an upgraded host, keeps later changes, and is undone by the next start", async () => {
    const original = { l4lb_pool: POOL, lan_access: "open", change_majority: "required" };
    const host = create({ ...OLD_STATE, "config.json": original });
    await host.migrate();
    const changed = { ...readConfig(host), log_level: "warn" };
    host.write("config.json", changed);
    expect(await rollBack(host)).to.deep.equal({ ...original, log_level: "warn" });
    expect(plan(host).edits).to.deep.equal([]);
    await host.migrate();
    expect(readConfig(host)).to.deep.equal(changed);
  });

  it("keeps a host safe that has never run the previous release", async () => {
    const host = create({ "config.json": {} });
    await host.migrate();
    expect(await rollBack(host)).to.include({
      lan_access: "closed",
      change_majority: "required",
      l7_forwarded_headers: "trusted",
      l4lb_pool: "10.239.0.0-10.239.255.255",
    });
  });

  it("is blocked by a nodes file that relies on the private ranges", async () => {
    const blockers = async (state: object) => {
      const host = create({ ...state, "nodes.json": { vtep_subnet: "10.1.0.0/24", nodes: [] } });
      await host.migrate();
      return plan(host).blockers.join();
    };
    expect(await blockers({})).to.match(/^the default of overlays is another range/);
    expect(await blockers(OLD_STATE)).to.equal("");
  });
});
