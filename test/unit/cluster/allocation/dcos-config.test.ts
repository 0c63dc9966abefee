import { expect } from "chai";
import { DCOS_NETWORK, parseOverlayNetwork, parseOverlayNetworkText } from "../../../../cluster/allocation/network.ts";

const SECTION = {
  vtep_subnet: "44.128.0.0/20",
  vtep_mac_oui: "70:B3:D5:00:00:00",
  overlays: [{ name: "dcos-1", subnet: "192.168.0.0/16", prefix: 24 }],
};
const SECTION_YAML = `dcos_overlay_network :
  vtep_subnet: 44.128.0.0/20
  vtep_mac_oui: 70:B3:D5:00:00:00
  overlays:
    - name: dcos-1
      subnet: 192.168.0.0/16
      prefix: 24
`;
const INSTALLER = "bootstrap_url: file:///opt/dcos_install_tmp\nmaster_list:\n- 10.10.0.120\nssh_port: 22\n";

function parse(text: string) {
  const warnings: string[] = [];
  return { network: parseOverlayNetworkText(text, "config.yaml", (warning) => warnings.push(warning)), warnings };
}

describe("a DC/OS config.yaml as the overlay file", () => {
  for (const [form, text] of Object.entries({
    "a whole file": `${INSTALLER}dcos_overlay_enable: 'true'\n${SECTION_YAML}`,
    "an indented excerpt": SECTION_YAML.replace(/^/gm, " "),
    "a JSON string": `dcos_overlay_network: '${JSON.stringify(SECTION)}'`,
  })) {
    it(`yields the section of ${form}`, () => {
      expect(parse(text)).to.deep.equal({ network: parseOverlayNetwork(SECTION), warnings: [] });
    });
  }

  it("yields the DC/OS defaults if it has no section, and says so", () => {
    const { network, warnings } = parse(INSTALLER);
    expect(network).to.deep.equal(parseOverlayNetwork(DCOS_NETWORK));
    expect(warnings.join()).to.contain("default overlays apply");
  });

  it("disables the overlays with dcos_overlay_enable", () => {
    const { network, warnings } = parse(`${SECTION_YAML}dcos_overlay_enable: false`);
    expect(network.overlays.map(({ enabled }) => enabled)).to.deep.equal([false]);
    expect(warnings.join()).to.contain("all overlays are disabled");
    expect(() => parse(`${SECTION_YAML}dcos_overlay_enable: maybe`)).to.throw(/line 8.*must be true or false/);
  });

  it("reports each networking key that has no effect", () => {
    const others =
      "dcos_overlay_mtu: 9001\ndcos_overlay_config_attempts: 6\nvtep_mtu: 1400\ndcos_net_cluster_identity: true";
    expect(parse(SECTION_YAML + others).warnings).to.deep.equal([
      "config.yaml: dcos_overlay_mtu has no effect in this file; use the setting overlay_mtu",
      "config.yaml: dcos_overlay_config_attempts has no effect",
      "config.yaml: vtep_mtu has no effect outside dcos_overlay_network",
      "config.yaml: dcos_net_cluster_identity has no effect in this file; use the setting cluster_identity",
    ]);
  });

  it("locates an error in the section", () => {
    expect(() => parse(INSTALLER + SECTION_YAML.replace("prefix: 24", "prefix: 99"))).to.throw(
      /line 11, column \d+, dcos_overlay_network\.overlays\[0\]\.prefix/,
    );
    expect(() => parse("dcos_overlay_network:\n")).to.throw("dcos_overlay_network: must be an object");
  });

  it("is not assumed for a bare section with a stray DC/OS key", () => {
    expect(() => parse(JSON.stringify({ ...SECTION, dcos_overlay_mtu: 1400 }))).to.throw(
      "dcos_overlay_mtu: is unknown",
    );
  });
});
