import { expect } from "chai";
import { readDcosNode } from "../../../../dcos/migrate/dcos-node.ts";
import { NetError } from "../../../../lib/error.ts";
import { AGENT_FILES, ETC, type FileContents, filesWith, MASTER_FILES } from "../../../support/dcos/dcos-files.ts";

const read = (content: FileContents) => readDcosNode(filesWith(content));
const STATUS = "/exhibitor/v1/cluster/status";

describe("reading a DC/OS host", () => {
  it("finds the role, the address and the masters in their configured order", () => {
    const masters = { list: ["10.0.0.2", "10.0.0.1"] };
    expect(read(AGENT_FILES)).to.deep.include({ role: "agent", address: "10.0.0.5", masters, token: undefined });
    expect(read(MASTER_FILES)).to.deep.include({ role: "master", address: "10.0.0.1", masters, tls: false });
  });

  it("finds Exhibitor, and prefers a master's own instance", () => {
    const variables = (host: string) => `MASTER_SOURCE=exhibitor_uri\nEXHIBITOR_URI="http://${host}:8181${STATUS}"\n`;
    const common = { [`${ETC}/dns_config`]: variables("masters.example") };
    const master = { ...MASTER_FILES, ...common, [`${ETC}/dns_config_master`]: variables("127.0.0.1") };
    const byAddress = { [`${ETC}/dns_config`]: "export MASTER_SOURCE=exhibitor\r\nEXHIBITOR_ADDRESS=10.0.0.9\r\n" };
    expect(
      [{ ...AGENT_FILES, ...common }, master, { ...AGENT_FILES, ...byAddress }].map((each) => read(each).masters),
    ).to.deep.equal(
      ["masters.example", "127.0.0.1", "10.0.0.9"].map((host) => ({ exhibitor: `http://${host}:8181${STATUS}` })),
    );
  });

  const unusable = [
    ["no address", "/var/lib/dcos/navstar/ip", "", "navstar/ip"],
    ["a list of masters that isn't JSON", `${ETC}/master_list`, "[", "not valid JSON"],
    ["an empty list of masters", `${ETC}/master_list`, "[]", "addresses of the masters"],
    ["a master that is not an address", `${ETC}/master_list`, '["10.0.0.1", 5]', "addresses of the masters"],
    ["an unknown source of masters", `${ETC}/dns_config`, "MASTER_SOURCE=other", "MASTER_SOURCE"],
    ["DNS settings that are not an object", `${ETC}/dcos-dns.json`, "[]", "JSON object"],
    ["a syntax error in Erlang terms", `${ETC}/dcos-net.config.d/x`, "[\n{a, }].", "config.d/x: line 2, column 5"],
    ["Erlang terms that are not settings", `${ETC}/dcos-net.config.d/x`, "[a].", "expected a list of the form"],
  ] as const;
  for (const [what, path, content, words] of unusable) {
    it(`rejects ${what}`, () => expect(() => read({ ...AGENT_FILES, [path]: content })).to.throw(NetError, words));
  }

  it("rejects a host without DC/OS", () => expect(() => read({})).to.throw(NetError, "contains no role"));
});
