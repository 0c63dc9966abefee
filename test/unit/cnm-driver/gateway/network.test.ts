import { expect } from "chai";
import { type Engine, type EngineNetwork, MANAGED } from "../../../../cnm-driver/engine.ts";
import { GATEWAY_NETWORK, GatewayNetwork, reportsPorts } from "../../../../cnm-driver/gateway/network.ts";
import { BRIDGE, IFACE_PREFIX } from "../../../../cnm-driver/network-options.ts";
import type { EndpointRecord, NetworkRecord } from "../../../../cnm-driver/record.ts";
import { openFake } from "../../../fake-kernel/kernel.ts";
import { SILENT_LOG } from "../../../support/cluster/definition.ts";
import { fakeClock } from "../../../support/fake-clock.ts";

/** The record of a cluster network without a project, as every release stores it. */
const TEAM: NetworkRecord = {
  id: "a".repeat(64),
  overlay: "team",
  bridge: "d-team",
  isBound: true,
  internal: false,
  isolated: false,
  masquerade: true,
  foreignIpam: true,
  pools: [{ pool: "10.1.0.128/25", gateway: "10.1.0.129", aux: [] }],
  createdAt: 0,
};
const PROJECT: NetworkRecord = { ...TEAM, reportsPorts: true };

describe("Docker's gateway network", () => {
  const buildListed = (labels: object, options: object) =>
    ({
      id: "b".repeat(64),
      name: GATEWAY_NETWORK,
      labels,
      options: { [BRIDGE]: GATEWAY_NETWORK, ...options },
    }) as unknown as EngineNetwork;
  const [outdated, current] = [{}, { [IFACE_PREFIX]: "gw" }].map((each) => buildListed({ [MANAGED]: "true" }, each));
  const clock = fakeClock();
  let calls: string[];
  let gateway: GatewayNetwork;

  beforeEach(() => {
    const engine: Pick<Engine, "remove" | "createBridge"> = {
      remove: async () => void calls.push("remove"),
      createBridge: async (_name, _subnet, options) => void calls.push(`create ${options[IFACE_PREFIX]}`),
    };
    gateway = new GatewayNetwork({ engine: engine as Engine, kernel: openFake(), clock, log: SILENT_LOG });
  });

  async function reconcile(listed: EngineNetwork | undefined, record: NetworkRecord, endpoint?: object) {
    calls = [];
    const endpoints =
      endpoint === undefined ? [] : [{ network: record.id, ports: [], ...endpoint } as unknown as EndpointRecord];
    const store = { networks: () => [record], network: () => record, endpoints: () => endpoints };
    await gateway.reconcile(listed === undefined ? [] : [listed], store, []);
    return calls;
  }

  it("serves every closed network whose options it can honor", () => {
    const { isBound: _, ...open } = TEAM;
    expect([TEAM, { ...open, isFlat: true as const }, open].map(reportsPorts)).to.deep.equal([true, true, false]);
    const pools = [{ pool: "fd00::/81", gateway: "fd00::1", aux: [] }];
    const exceptions = [{ internal: true }, { isolated: true }, { masquerade: false }] as const;
    for (const each of [...exceptions, { hostBinding: "192.0.2.1" }, { pools }])
      expect(reportsPorts({ ...TEAM, ...each }), JSON.stringify(each)).to.equal(false);
    expect(reportsPorts({ ...PROJECT, masquerade: false })).to.equal(true);
  });

  it("is created only for a project or a container with ports", async () => {
    expect(await reconcile(undefined, TEAM, {})).to.deep.equal([]);
    expect(await reconcile(current, TEAM)).to.deep.equal(["remove"]);
    expect(await reconcile(undefined, PROJECT)).to.deep.equal(["create gw"]);
    expect(await reconcile(undefined, TEAM, { ports: [{ hostPort: 80 }] })).to.deep.equal(["create gw"]);
    const waiting = gateway.wait(TEAM, () => {});
    expect(await reconcile(undefined, TEAM)).to.deep.equal(["create gw"]);
    expect(await reconcile(current, TEAM)).to.deep.equal([]);
    await clock.advance(11_000);
    expect(await waiting, "the fake engine creates no bridge").to.equal(false);
  });

  it("is recreated with the link prefix only if it is the agent's and no container needs it", async () => {
    expect(await reconcile(outdated, PROJECT, { gateway: { ports: [] } })).to.deep.equal([]);
    expect(await reconcile(buildListed({}, {}), PROJECT)).to.deep.equal([]);
    expect(await reconcile(outdated, PROJECT)).to.deep.equal(["remove", "create gw"]);
    expect(await reconcile(current, PROJECT)).to.deep.equal([]);
  });
});
