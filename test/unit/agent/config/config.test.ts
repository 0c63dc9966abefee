import { expect } from "chai";
import * as fc from "fast-check";
import { type Config, environmentVariable } from "../../../../agent/config/config.ts";
import { KEYS, SCHEMA } from "../../../../cli/features.ts";
import { NetError } from "../../../../lib/error.ts";
import { inspectConfig, readConfig } from "../../../support/agent/settings.ts";

const FILE = "/etc/example.json";

function read(content: object | string | undefined, env: Record<string, string> = {}) {
  const text = typeof content === "object" ? JSON.stringify(content) : content;
  return readConfig({ text, file: FILE, env });
}

function refusal(content: object | string | undefined, env: Record<string, string> = {}): string {
  try {
    read(content, env);
  } catch (error) {
    expect(error).to.be.instanceOf(NetError);
    expect((error as NetError).code).to.equal("invalid");
    return (error as NetError).message;
  }
  throw new Error("it was accepted");
}

describe("the configuration", () => {
  it("reads a YAML file without settings as the defaults, but no other value", () => {
    const readYaml = (text: string) => readConfig({ text, file: "/etc/example.yaml", env: {} }).config;
    for (const text of ["", "# dns: off\n", "---\n"]) expect(readYaml(text)).to.deep.equal(read(undefined).config);
    expect(() => readYaml("- dns\n")).to.throw("must be a YAML mapping");
  });

  it("uses the defaults if nothing is set", () => {
    const { config, origins } = read(undefined);
    for (const key of KEYS) {
      expect(config[key], key).to.equal(SCHEMA[key].fallback);
      expect(origins[key], key).to.equal("default");
    }
  });

  it("has a description and a valid default for every key, also in string form", () => {
    for (const key of KEYS) {
      expect(SCHEMA[key].accept(SCHEMA[key].fallback), key).to.equal(SCHEMA[key].fallback);
      expect(SCHEMA[key].accept(String(SCHEMA[key].fallback)), key).to.equal(SCHEMA[key].fallback);
      expect(SCHEMA[key].doc, key).to.have.length.greaterThan(10);
    }
  });

  it("prefers the environment, then the file, then the default, and records the source", () => {
    const { config, origins } = read({ run_dir: "/a", vxlan_vni: 2000 }, { DCOS_NET_RUN_DIR: "/b" });
    expect([config.run_dir, origins.run_dir]).to.deep.equal(["/b", "DCOS_NET_RUN_DIR"]);
    expect([config.vxlan_vni, origins.vxlan_vni]).to.deep.equal([2000, FILE]);
  });

  it("prefers the file, then the unit's default, then the built-in default", () => {
    const env = { DCOS_NET_DEFAULT_DOCKER: "on" };
    const unset = read({}, env);
    expect([unset.config.docker, unset.origins.docker]).to.deep.equal(["on", "DCOS_NET_DEFAULT_DOCKER"]);
    expect(read({ docker: "off" }, env).config.docker).to.equal("off");
    expect(read({ docker: "off" }, { ...env, DCOS_NET_DOCKER: "on" }).config.docker).to.equal("on");
    expect(refusal({}, { DCOS_NET_DEFAULT_DOCKER: "perhaps" })).to.include("DCOS_NET_DEFAULT_DOCKER must be one of");
  });

  it("reads numbers from the environment as numbers", () => {
    expect(read(undefined, { DCOS_NET_API_PORT: "250" }).config.api_port).to.equal(250);
  });

  it("reports all errors together and suggests corrections for unknown keys", () => {
    const output = refusal({ run_dri: "/x", vxlan_vni: 0, log_level: "loud" }, { DCOS_NET_CNI_DIR: "relative" });
    expect(output).to.include('unknown setting "run_dri", did you mean "run_dir"?');
    expect(output).to.include(`${FILE}, line 1, column 2: unknown setting "run_dri"`);
    expect(output).to.include(`${FILE}, line 1, column 17: vxlan_vni must be a whole number from 1 to 16777215, not 0`);
    expect(output).to.include(
      `${FILE}, line 1, column 31: log_level must be one of debug, info, warn, error, not "loud"`,
    );
    expect(output).to.include('DCOS_NET_CNI_DIR must be an absolute path, not "relative"');
  });

  it("rejects a file that is not a JSON object", () => {
    expect(refusal('{"node": "a",\n}')).to.include(`${FILE}, line 1, column 13: trailing comma`);
    for (const content of ["[]", "3", "null", '"text"']) expect(refusal(content)).to.include("must be a JSON object");
  });

  for (const [what, content] of [
    ["a nodes file", { nodes: [] }],
    ["a list of overlays", { overlays: [] }],
    ["a CNI configuration", { cniVersion: "1.0.0", name: "web" }],
    ["a Mesos-DNS configuration", { zk: "zk://10.0.0.1/mesos", resolvers: ["8.8.8.8"] }],
  ] as const) {
    it(`detects ${what} passed as the configuration file`, () => {
      const output = refusal(content);
      expect(output).to.include(`this is ${what}`);
      expect(output).to.not.include("unknown setting");
    });
  }

  it("is parsed as YAML if the file has a YAML extension", () => {
    const { config } = readConfig({
      text: "role: master\njoin:\n  - 10.0.0.1\n  - 10.0.0.2\n",
      file: "/etc/a.yml",
      env: {},
    });
    expect([config.role, config.join]).to.deep.equal(["master", "10.0.0.1,10.0.0.2"]);
  });

  it("keeps valid settings when others are invalid", () => {
    const { config, origins, problems } = inspectConfig({
      text: '{"run_dir": "/x", "dns_port": -1}',
      file: FILE,
      env: {},
    });
    expect([config.run_dir, config.dns_port, origins.dns_port]).to.deep.equal(["/x", 53, "default"]);
    expect(problems).to.have.lengthOf(1);
  });

  it("warns about a duplicate key and uses the last value", () => {
    const { config, problems, warnings } = inspectConfig({
      text: '{"dns_port": 1,\n"dns_port": 2}',
      file: FILE,
      env: {},
    });
    expect([config.dns_port, problems]).to.deep.equal([2, []]);
    expect(warnings.join()).to.match(/line 2, column 1: "dns_port" is already defined on line 1/);
  });

  it("ignores unrelated environment variables", () => {
    expect(read(undefined, { DCOS_NET_FIXTURES: "/x", RUN_DIR: "/y" }).config.run_dir).to.equal("/run/dcos-net");
  });

  it("returns a complete, typed configuration or a NetError for any input", async () => {
    const value = fc.oneof(fc.jsonValue(), fc.constantFrom("/a/path", 1000, "1000", "warn", ""));
    const object = fc.dictionary(fc.oneof(fc.constantFrom(...KEYS), fc.string()), value);
    await fc.assert(
      fc.property(object, (content) => {
        let config: Config;
        try {
          config = read(content).config;
        } catch (error) {
          return error instanceof NetError;
        }
        return KEYS.every((key) => typeof config[key] === typeof SCHEMA[key].fallback);
      }),
    );
  });

  it("names variables after keys", () => {
    expect(environmentVariable("run_dir")).to.equal("DCOS_NET_RUN_DIR");
  });
});
