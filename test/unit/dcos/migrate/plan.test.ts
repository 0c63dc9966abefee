import { expect } from "chai";
import { parseDcosState } from "../../../../cluster/allocation/dcos-state.ts";
import { DCOS_NETWORK } from "../../../../cluster/allocation/network.ts";
import { readDcosNode } from "../../../../dcos/migrate/dcos-node.ts";
import { formatPlan, planMigration } from "../../../../dcos/migrate/plan.ts";
import type { Survey } from "../../../../dcos/migrate/survey.ts";
import type { Units } from "../../../../dcos/migrate/units.ts";
import { readConfig } from "../../../support/agent/settings.ts";
import { AGENT_FILES, filesWith } from "../../../support/dcos/dcos-files.ts";

const vxlan = { vtep_ip: "44.128.0.9/20", vtep_mac: "70:b3:d5:80:00:09" };
const STATE = {
  network: DCOS_NETWORK,
  agents: [{ ip: "10.0.0.5", overlays: [{ backend: { vxlan }, info: { name: "dcos" }, subnet: "9.0.7.0/24" }] }],
};
const FOUND: Survey = {
  node: readDcosNode(filesWith(AGENT_FILES)),
  mode: "full",
  modeReason: "--mode selects it",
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
  obstacles: [],
  masterError: undefined,
  derived: {},
  overridden: [],
  keys: [],
  settings: {},
  config: readConfig({ text: '{"cluster_secret_file": "/secret", "gossip_port": 62502}', file: "config.json", env: {} })
    .config,
  journal: undefined,
};

const UNMET_REQUIREMENT = { what: "no nftables here", remedy: "install them" };

const DAEMON_UNIT = "[Service]\nExecStart=/opt/mesosphere/bin/dcos-net-env foreground\n";
const OVERRIDE = `${DAEMON_UNIT}# /etc/systemd/system/dcos-net.service.d/zzz.conf\n[Service]\nExecStart=\nExecStart=/a\n`;
/** A listener on port 62081 in the format of /proc/net/tcp. */
const LISTENER = "0: 0100007F:F281 00000000:0000 0A 00000000:00000000 00:00000000 00000000 0 0 1234";

function plan(changes: Partial<Survey> = {}, hasSecret = true, overrides: Partial<Units> = {}, sockets = "") {
  const files = filesWith({ ...(hasSecret && { "/secret": "" }), "/proc/self/net/tcp": sockets });
  const units = { exists: () => true, isMasked: () => false, read: () => DAEMON_UNIT, ...overrides } as Units;
  const host = { files, units, configFile: "/config.json", plugins: "/plugins" };
  return planMigration({ ...FOUND, ...changes }, host);
}

const LOST_KEY = { key: "dcos_net.plugins", file: "/a.config", status: "lost", detail: "no equivalent" } as const;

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
    expect([obstacles, limits]).to.deep.equal([[], []]);
    expect(formatPlan(plan())[1]).to.equal("full mode, because --mode selects it");
    expect(formatPlan(plan()).at(-1)).to.equal("ready: dcos-net migrate apply");
  });

  const cases: readonly (readonly [string, ReturnType<typeof plan>, "limits" | "obstacles", string])[] = [
    [
      "a host that DC/OS doesn't know",
      plan({ node: { ...FOUND.node, address: "10.0.0.6" } }),
      "obstacles",
      "no allocation",
    ],
    ["a missing secret", plan({}, false), "obstacles", "/secret does not exist"],
    ["a missing unit", plan({}, true, { exists: () => false }), "obstacles", "dcos-net-agent.service"],
    ["a masked unit", plan({}, true, { isMasked: () => true }), "obstacles", "dcos-net.service is masked"],
    ["a later drop-in", plan({}, true, { read: () => OVERRIDE }), "obstacles", "zzz.conf would override"],
    ["an occupied port", plan({}, true, {}, LISTENER), "obstacles", "TCP port 62081 is in use"],
    ["an unreadable unit", plan({}, true, { read: () => "" }), "limits", "gets no publisher"],
    ["a machine without what we need", plan({ obstacles: [UNMET_REQUIREMENT] }), "obstacles", "no nftables here"],
    ["an unchecked secret", plan({ secretWarning: UNMET_REQUIREMENT }), "limits", UNMET_REQUIREMENT.what],
    ["unreachable masters", plan({ masterError: "no answer" }), "limits", "no answer"],
    ["Docker's own networks", plan({ dockerNetworks: ["dcos"] }), "limits", "Docker continues to manage"],
    ["a key that is not carried over", plan({ keys: [LOST_KEY] }), "limits", "dcos_net.plugins in /a.config"],
    ["an overridden value", plan({ overridden: ["l4lb_pool"] }), "limits", "l4lb_pool"],
    ["TLS", plan({ node: { ...FOUND.node, tls: true } }), "limits", "TLS"],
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
