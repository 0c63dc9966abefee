import { expect } from "chai";
import { type Engine, type EngineNetwork, MANAGED } from "../../../../cnm-driver/engine.ts";
import { canReportPorts, GATEWAY_NETWORK, GatewayNetwork } from "../../../../cnm-driver/gateway/network.ts";
import { BRIDGE, IFACE_PREFIX } from "../../../../cnm-driver/network-options.ts";
import type { DockerOverlay } from "../../../../cnm-driver/overlay.ts";
import type { EndpointRecord, NetworkRecord } from "../../../../cnm-driver/record.ts";
import { openFake } from "../../../fake-kernel/kernel.ts";
import { SILENT_LOG } from "../../../support/cluster/definition.ts";
import { fakeClock } from "../../../support/fake-clock.ts";

const TEAM: NetworkRecord = {
  id: "a".repeat(64),
  overlay: "team",
  bridge: "d-team",
  isBound: true,
  reportsPorts: true,
  internal: false,
  isolated: false,
  masquerade: true,
  foreignIpam: true,
  pools: [{ pool: "10.1.0.128/25", gateway: "10.1.0.129", aux: [] }],
  createdAt: 0,
};
const PROJECT: NetworkRecord = { ...TEAM, overlay: "shop" };
const OVERLAYS = [
  { name: "shop", closed: true, project: "shop" },
  { name: "team", closed: true },
  { name: "dcos" },
] as DockerOverlay[];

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
    const store = { networks: () => [record], endpoints: () => endpoints };
    await gateway.reconcile(
      listed === undefined ? [] : [listed],
      store,
      OVERLAYS.filter(({ name }) => name === record.overlay),
    );
    return calls;
  }

  it("serves the selected networks whose options it can honor", () => {
    const listServed = (scope: "projects" | "closed" | "all", options = {}) =>
      OVERLAYS.filter((overlay) => canReportPorts({ ...TEAM, ...options }, overlay, scope)).map(({ name }) => name);
    expect(listServed("projects")).to.deep.equal(["shop"]);
    expect(listServed("closed")).to.deep.equal(["shop", "team"]);
    expect(listServed("all")).to.deep.equal(["shop", "team", "dcos"]);
    const pools = [{ pool: "fd00::/81", gateway: "fd00::1", aux: [] }];
    for (const each of [{ isolated: true }, { masquerade: false }, { pools }])
      expect(listServed("all", each), JSON.stringify(each)).to.deep.equal(["shop"]);
    for (const each of [{ internal: true }, { hostBinding: "192.0.2.1" }]) expect(listServed("all", each)).to.be.empty;
  });

  it("is created only for a project or a container with ports", async () => {
    expect(await reconcile(undefined, TEAM, {})).to.deep.equal([]);
    expect(await reconcile(current, TEAM)).to.deep.equal(["remove"]);
    expect(await reconcile(undefined, PROJECT)).to.deep.equal(["create gw"]);
    expect(await reconcile(undefined, TEAM, { ports: [{ hostPort: 80 }] })).to.deep.equal(["create gw"]);
    const { reportsPorts: _, ...earlier } = TEAM;
    expect(await reconcile(undefined, earlier, { ports: [{ hostPort: 80 }] })).to.deep.equal([]);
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
