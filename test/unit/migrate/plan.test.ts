import { expect } from "chai";
import { readConfig } from "../../../host/config.ts";
import { formatPlan, planMigration } from "../../../migrate/plan.ts";
import type { Survey } from "../../../migrate/survey.ts";
import { parseDcosState } from "../../../overlay/leader/dcos-state.ts";
import { DEFAULT_NETWORK } from "../../../overlay/leader/network.ts";
import { appendOnlyFiles } from "../../support/cni-host.ts";

const vxlan = { vtep_ip: "44.128.0.9/20", vtep_mac: "70:b3:d5:80:00:09" };
const STATE = {
  network: DEFAULT_NETWORK,
  agents: [{ ip: "10.0.0.5", overlays: [{ backend: { vxlan }, info: { name: "dcos" }, subnet: "9.0.7.0/24" }] }],
};
const FOUND: Survey = {
  node: {
    role: "agent",
    address: "10.0.0.5",
    masters: ["10.0.0.1"],
    overlay: { cniDir: "/cni", leases: "/leases", mtu: 1420 },
    dns: { upstreams: [], forwardZones: {}, listensOnAllAddresses: false },
    vipPool: undefined,
    token: undefined,
    tls: false,
    caFile: undefined,
  },
  allocations: parseDcosState(STATE, "state"),
  state: STATE,
  liveState: {
    links: [{ name: "m-dcos", mac: "02:00:00:00:00:01", addresses: ["9.0.7.1/25"] }],
    leases: { dcos: 2, dcos6: 0 },
    hostPorts: 1,
    resolvers: ["198.51.100.1"],
    virtualIps: 3,
    legacyTables: [],
  },
  dockerNetworks: [],
  awaited: true,
  settings: {},
  config: readConfig({ text: '{"cluster_secret_file": "/secret"}', file: "config.json", env: {} }).config,
  journal: undefined,
};

const UNMET_REQUIREMENT = { what: "no nftables here", remedy: "install them" };

function plan(
  changes: Partial<Survey> = {},
  hasSecret = true,
  hasUnit = true,
  unmet: readonly (typeof UNMET_REQUIREMENT)[] = [],
) {
  const files = { ...appendOnlyFiles().files, stat: () => (hasSecret ? ({} as never) : undefined) };
  const units = { exists: () => hasUnit } as never;
  const host = { files, units, configFile: "/config.json", plugins: "/plugins", findUnmetRequirements: () => unmet };
  return planMigration({ ...FOUND, ...changes }, host);
}

function tokenUntil(exp: number): string {
  const part = (value: object) => Buffer.from(JSON.stringify(value)).toString("base64url");
  return `token=${part({ alg: "RS256" })}.${part({ uid: "dcos_net", exp })}.signature`;
}

describe("the migration plan", () => {
  it("lists preserved resources and is ready if there are no blockers", () => {
    const { keeps, obstacles, limits } = plan();
    expect(keeps).to.include.members([
      "tunnel endpoint 44.128.0.9, 70:b3:d5:80:00:09",
      "subnet 9.0.7.0/24 of overlay dcos",
      "link m-dcos with 9.0.7.1/25",
      "2 containers on network dcos, with address and ports",
      "3 virtual IPs in IPVS, with their connections",
      "1 host port, until their containers exit",
    ]);
    expect([obstacles, limits.length]).to.deep.equal([[], 1]);
    expect(plan({ node: { ...FOUND.node, token: "token=abc" } }).limits, "a token without end").to.have.length(1);
    expect(formatPlan(plan()).at(-1)).to.equal("ready: dcos-net migrate apply");
  });

  const cases: readonly (readonly [string, ReturnType<typeof plan>, "limits" | "obstacles", string])[] = [
    [
      "a host that DC/OS doesn't know",
      plan({ node: { ...FOUND.node, address: "10.0.0.6" } }),
      "obstacles",
      "no allocation",
    ],
    ["an agent before the masters", plan({ awaited: false }), "obstacles", "no migrated master is running"],
    ["a missing secret", plan({}, false), "obstacles", "/secret does not exist"],
    ["a missing unit", plan({}, true, false), "obstacles", "dcos-net-agent.service"],
    ["a machine without what we need", plan({}, true, true, [UNMET_REQUIREMENT]), "obstacles", "no nftables here"],
    ["unreachable masters", plan({ awaited: "no answer" }), "limits", "no answer"],
    ["Docker's own networks", plan({ dockerNetworks: ["dcos"] }), "limits", "Docker continues to manage"],
    ["an expiring token", plan({ node: { ...FOUND.node, token: tokenUntil(1_800_000_000) } }), "limits", "2027-01-15"],
    ["TLS", plan({ node: { ...FOUND.node, tls: true } }), "limits", "TLS"],
    ["legacy rules", plan({ liveState: { ...FOUND.liveState, legacyTables: ["nat"] } }), "limits", "iptables-legacy"],
  ];
  for (const [what, migrationPlan, where, words] of cases) {
    it(`reports ${what}, with a remedy`, () => {
      const issue = migrationPlan[where].find((each) => each.what.includes(words));
      expect(issue?.remedy).to.be.a("string").with.length.above(10);
      expect(formatPlan(migrationPlan).at(-1)).to.equal(
        where === "limits" ? "ready: dcos-net migrate apply" : "not ready",
      );
    });
  }
});
