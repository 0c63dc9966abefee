import { expect } from "chai";
import { warnOfLastMaster } from "../../../../dcos/migrate/last-master.ts";

const MASTER = {
  role: "master",
  advertise_address: "127.0.0.1",
  dcos_masters: "127.0.0.1,127.0.0.2",
  dcos_exhibitor: "",
  gossip_port: 62502,
} as const;
const MEMBERS = { alive: 1, unreachable: 1 };

const agentAt = (endpoint: string) => async (endpoints: readonly string[]) =>
  endpoints.filter((each) => each === endpoint);

describe("the rollback of a master", () => {
  const onlySelf = agentAt("127.0.0.1:62502");

  it("warns if no other migrated master responds", async () => {
    for (const members of [MEMBERS, undefined])
      expect(await warnOfLastMaster(MASTER, members, onlySelf)).to.include(
        "warning: no other migrated master responds",
      );
  });

  it("does not warn if another master is migrated, or if no host depends on this one", async () => {
    expect(await warnOfLastMaster(MASTER, MEMBERS, agentAt("127.0.0.2:62501"))).to.deep.equal([]);
    expect(await warnOfLastMaster(MASTER, { alive: 1, unreachable: 0 }, onlySelf)).to.deep.equal([]);
    expect(await warnOfLastMaster({ ...MASTER, role: "agent" }, MEMBERS, onlySelf)).to.deep.equal([]);
  });

  it("continues if the check fails", async () => {
    const [warning] = await warnOfLastMaster(MASTER, MEMBERS, () => Promise.reject(new Error("no socket")));
    expect(warning).to.include("no socket");
  });
});
