import { expect } from "chai";
import { inspectConfig } from "../../../../agent/config/config.ts";
import { buildSchema } from "../../../../agent/config/schema.ts";
import { SCHEMA } from "../../../../cli/features.ts";
import { DCOS_EQUIVALENTS } from "../../../../lib/dcos/config.ts";

const inspect = (document: object, schema = SCHEMA) =>
  inspectConfig(schema, { text: JSON.stringify(document), file: "a.json", env: {} });

describe("the schema that the features declare", () => {
  it("reads the other settings if keep_disabled lists a feature that is not loaded", () => {
    expect(inspect({ keep_disabled: "dns", api_port: 81 }, buildSchema([])).config.api_port).to.equal(81);
  });

  it("names the setting that replaces a DC/OS key", () => {
    expect(inspect({ dcos_net_cluster_identity: true }).problems.join()).to.contain('did you mean "cluster_identity"?');
    expect(SCHEMA).to.include.keys(...new Set(DCOS_EQUIVALENTS.values()));
  });

  for (const [document, hint] of [
    [
      { bootstrap_url: "", resolvers: [] },
      "a DC/OS cluster configuration: use it with the overlay_network_file setting",
    ],
    [{ overlays: [], nodes: [] }, "a nodes file: use it with the nodes_file setting or `dcos-net agent --nodes`"],
    [{ overlays: [] }, "a list of overlays: use it with the overlay_network_file setting"],
    [{ cniVersion: "1.0.0" }, "a CNI configuration: move it to cni_dir"],
    [{ tasks: [] }, "a task file: move it to task_dir"],
    [{ masters: [] }, "a Mesos-DNS configuration: use it with the mesos_dns_file setting"],
    [{ resolvers: [] }, "a Mesos-DNS configuration: use it with the mesos_dns_file setting"],
  ] as const) {
    it(`recognizes a file with ${Object.keys(document).join(" and ")}`, () => {
      expect(inspect(document).problems).to.deep.equal([`a.json: this is ${hint}`]);
    });
  }
});
