import { expect } from "chai";
import type { Finding } from "../../../../agent/health/finding.ts";
import { listValues, parseServiceDirectives } from "../../../../dcos/migrate/unit-definition.ts";
import {
  canReplaceDaemon,
  dropInPath,
  findDaemonCommand,
  readDaemonDefinition,
  renderAgentDropIn,
  renderIdleDropIn,
  renderPublisherUnit,
} from "../../../../dcos/migrate/unit-files.ts";
import type { Units } from "../../../../dcos/migrate/units.ts";
import { assessHealth } from "../../../../diagnosis/assess.ts";
import { withAgentUnit } from "../../../../diagnosis/migrated-remedies.ts";

const UNIT = `# /etc/systemd/system/dcos-net.service
[Unit]
Description=Networking

[Service]
Restart=always
KillSignal=SIGKILL
WorkingDirectory=/opt/mesosphere/packages/dcos-net--0123abcd/dcos-net
EnvironmentFile=/opt/mesosphere/environment
ExecStartPre=/opt/mesosphere/bin/prepare
ExecStart=/opt/mesosphere/bin/dcos-net-env \\
  # A comment inside a continued line.
  foreground

# /etc/systemd/system/dcos-net.service.d/limits.conf
[Service]
LimitNOFILE=65536
`;
const INVOCATION = { executable: "/opt/dcos-net/bin/dcos-net", configFile: "/etc/dcos-net/config.json" };
const withDropIn = (text: string) => `${UNIT}\n# ${dropInPath("dcos-net.service")}\n${text}`;
const unitsWith = (text: string) => ({ read: () => text }) as unknown as Units;
/** The directives of the drop-ins. systemd 219 documents each of them. */
const SYSTEMD_219 = [
  "ExecStartPre",
  "ExecStart",
  "ExecReload",
  "Type",
  "TimeoutStartSec",
  "RestartSec",
  "SyslogIdentifier",
  "KillSignal",
  "KillMode",
];

describe("the units of a migrated host", () => {
  for (const [mode, dropIn, command] of [
    [
      "DC/OS",
      renderAgentDropIn(INVOCATION),
      /-u DCOS_NET_CLUSTER_IDENTITY -u LD_LIBRARY_PATH -u BUN_BE_BUN -u BUN_OPTIONS -u BUN_INSPECT .*dcos-net agent$/,
    ],
    ["full", renderIdleDropIn(INVOCATION), /^\/bin\/sleep infinity$/],
  ] as const) {
    it(`replace the daemon and keep its preparation steps in the ${mode} mode`, () => {
      const directives = parseServiceDirectives(withDropIn(dropIn));
      expect(findDaemonCommand(directives)).to.match(command);
      const [prepare, refresh] = listValues(directives, "ExecStartPre");
      expect(prepare).to.equal("/opt/mesosphere/bin/prepare");
      expect(refresh).to.match(/^-\/.*dcos-net migrate refresh$/);
      expect(SYSTEMD_219).to.include.members([...new Set(parseServiceDirectives(dropIn).map(({ key }) => key))]);
    });
  }

  it("pass a settings file other than the default", () => {
    const dropIn = renderAgentDropIn({ ...INVOCATION, configFile: "/etc/net.yaml" });
    expect(dropIn).to.include("--config /etc/net.yaml agent").and.include("--config /etc/net.yaml migrate refresh");
  });

  it("run the publisher with the daemon's command and environment, also after the switch", () => {
    const definition = readDaemonDefinition(unitsWith(withDropIn(renderAgentDropIn(INVOCATION))));
    const text = renderPublisherUnit(definition, findDaemonCommand(definition) ?? "", "/state");
    const values = (key: string) => listValues(parseServiceDirectives(text), key);
    expect(values("ExecStart").map((command) => command.split("' sh ")[1])).to.deep.equal([
      // biome-ignore lint/suspicious/noTemplateCurlyInString: systemd expands the variable.
      '/usr/bin/env "ERL_FLAGS=${ERL_FLAGS} -dcos_dns udp_server_enabled false -dcos_dns tcp_server_enabled false ' +
        "-dcos_l4lb enable_networking false -dcos_rest port 62081 -eval " +
        "catch(supervisor:terminate_child(dcos_overlay_sup,dcos_overlay_lashup_kv_listener))," +
        'catch(supervisor:delete_child(dcos_overlay_sup,dcos_overlay_lashup_kv_listener))" ' +
        "/opt/mesosphere/bin/dcos-net-env foreground",
    ]);
    expect(["ExecStartPre", "Type", "LimitNOFILE", "KillSignal", "WorkingDirectory"].map(values)).to.deep.equal([
      [],
      [],
      ["65536"],
      ["SIGKILL"],
      ["/opt/mesosphere/active/dcos-net/dcos-net"],
    ]);
    expect(text).to.include("ConditionPathExists=!/state/publisher.off");
  });

  it("have no publisher if the daemon's command is unknown", () => {
    expect(canReplaceDaemon({ units: unitsWith("") })).to.equal(false);
    const units = unitsWith(UNIT.replace("ExecStart=/", "ExecStart=@/"));
    expect([canReplaceDaemon({ units }), findDaemonCommand(readDaemonDefinition(units))]).to.deep.equal([
      true,
      undefined,
    ]);
  });

  it("lead from an incomplete migration to migrate, and not to init", () => {
    const absent = assessHealth(undefined, "/run/dcos-net").findings;
    for (const mode of ["dcos", "full"] as const) {
      const [finding] = withAgentUnit(absent, { migration_mode: mode });
      expect(finding?.remedy).to.include("migrate apply").and.not.include("dcos-net init");
    }
  });

  it("lead from a missing master to migrate, and not to a promotion", () => {
    const findings = [{ kind: "no-master", remedy: "promote" } as Finding];
    expect(withAgentUnit(findings, { migration_mode: "none" })[0]?.remedy).to.equal("promote");
    for (const mode of ["dcos", "full"] as const)
      expect(withAgentUnit(findings, { migration_mode: mode })[0]?.remedy).to.include("apply` on a DC/OS master");
  });

  it("are named in the suggested fixes", () => {
    const remedy = "`systemctl restart dcos-net-agent`, `journalctl --unit dcos-net-agent`, rule dcos-net-agent";
    const fix = (mode: "dcos" | "full") => withAgentUnit([{ remedy } as Finding], { migration_mode: mode })[0]?.remedy;
    expect(fix("full")).to.equal(remedy);
    expect(fix("dcos")).to.equal("`systemctl restart dcos-net`, `journalctl --unit dcos-net`, rule dcos-net-agent");
  });
});
