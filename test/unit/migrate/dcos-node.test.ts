import { expect } from "chai";
import { readConfig } from "../../../host/config.ts";
import { NetError } from "../../../lib/error.ts";
import type { Files } from "../../../lib/files.ts";
import { readDcosNode } from "../../../migrate/dcos-node.ts";
import { buildMigratedSettings } from "../../../migrate/settings.ts";
import { appendOnlyFiles } from "../../support/cni-host.ts";

const ETC = "/opt/mesosphere/etc";
const AGENT: Readonly<Record<string, string>> = {
  "/etc/mesosphere/roles/slave_public": "",
  "/var/lib/dcos/navstar/ip": "10.0.0.5\n",
  [`${ETC}/master_list`]: '["10.0.0.1", "10.0.0.2"]',
  [`${ETC}/overlay/config/agent.json`]: '{"cni_dir": "/cni", "network_config": {"overlay_mtu": 1300}}',
  [`${ETC}/dcos-dns.json`]:
    '{"upstream_resolvers": ["192.0.2.1"], "forward_zones": {"a.example": ["192.0.2.2", "192.0.2.3:54"]}}',
};
const { "/etc/mesosphere/roles/slave_public": _, ...COMMON } = AGENT;
const MASTER = { ...COMMON, "/etc/mesosphere/roles/master": "", "/var/lib/dcos/navstar/ip": "10.0.0.1" };

/** A read-only in-memory file system. */
function filesWith(content: Readonly<Record<string, string>>): Files {
  const paths = Object.keys(content);
  return {
    ...appendOnlyFiles().files,
    read: (path) => (content[path] === undefined ? undefined : new TextEncoder().encode(content[path])),
    list: (dir) => paths.filter((path) => path.startsWith(`${dir}/`)).map((path) => path.slice(dir.length + 1)),
    stat: (path) => (content[path] === undefined ? undefined : ({ type: "file" } as ReturnType<Files["stat"]>)),
  };
}

const settingsOf = (content: Readonly<Record<string, string>>, ipvs = false, given = {}) =>
  buildMigratedSettings(readDcosNode(filesWith(content)), ipvs, given);

describe("importing a DC/OS host configuration", () => {
  it("translates an agent node's daemon settings", () => {
    const settings = settingsOf(AGENT);
    expect(settings).to.include({
      role: "agent",
      join: "10.0.0.1,10.0.0.2",
      advertise_address: "10.0.0.5",
      cni_dir: "/cni",
      data_dir: "/var/run/dcos/cni/networks",
      overlay_mtu: 1300,
      mesos_agent: "http://10.0.0.5:5051",
      dns_upstreams: "192.0.2.1",
      dns_forward_zones: "a.example=192.0.2.2,192.0.2.3:54",
    });
    expect(settings).to.not.have.any.keys("mesos_master", "dns_listen", "l4lb", "l4lb_pool", "mesos_token_file");
  });

  it("configures a master's store, Mesos event streams and DNS listen address", () => {
    expect(settingsOf(MASTER)).to.include({
      role: "master",
      join: "10.0.0.2",
      overlay_store: "zk://10.0.0.1:2181,10.0.0.2:2181/dcos-net",
      mesos_master: "http://10.0.0.1:5050,http://10.0.0.2:5050",
      dns_listen: "10.0.0.1",
    });
  });

  it("preserves the token, virtual IP pool, data plane and TLS settings", () => {
    const settings = settingsOf(
      {
        ...AGENT,
        "/run/dcos/etc/dcos-net_auth.env": 'SERVICE_AUTH_TOKEN="abc.def"\n',
        [`${ETC}/dcos-net.config.d/common.config`]:
          "[{dcos_l4lb, [{min_named_ip, {12,0,0,0}}, {max_named_ip, {12,0, 255,255}}]}].",
        [`${ETC}/dcos-net.config.d/tls.config`]: "[].",
        "/run/dcos/pki/CA/ca-bundle.crt": "-----BEGIN CERTIFICATE-----",
      },
      true,
    );
    expect(settings).to.include({
      mesos_token_file: "/etc/dcos-net/mesos-token",
      l4lb_pool: "12.0.0.0-12.0.255.255",
      l4lb: "ipvs",
      mesos_agent: "https://10.0.0.5:5051",
      mesos_ca_file: "/run/dcos/pki/CA/ca-bundle.crt",
    });
  });

  it("keeps the operator's settings and produces a valid configuration", () => {
    const settings = settingsOf(MASTER, false, { overlay_store: "zk://u:p@zk:2181/x", log_level: "debug" });
    expect(settings).to.include({ overlay_store: "zk://u:p@zk:2181/x", log_level: "debug" });
    const { config } = readConfig({ text: JSON.stringify(settings), file: "config.json", env: {} });
    expect(config).to.include(settings);
  });

  const unusable: readonly (readonly [string, Readonly<Record<string, string>>, string])[] = [
    ["a host without DC/OS", {}, "contains no role"],
    ["a host that has no address yet", { ...AGENT, "/var/lib/dcos/navstar/ip": "" }, "navstar/ip"],
    ["a list of masters that isn't JSON", { ...AGENT, [`${ETC}/master_list`]: "[" }, "not valid JSON"],
    ["an empty list of masters", { ...AGENT, [`${ETC}/master_list`]: "[]" }, "addresses of the masters"],
  ];
  for (const [what, content, words] of unusable) {
    it(`rejects ${what} with a reason`, () => {
      expect(() => readDcosNode(filesWith(content))).to.throw(NetError, words);
    });
  }
});
