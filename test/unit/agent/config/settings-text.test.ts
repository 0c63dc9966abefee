import { expect } from "chai";
import { editSettingsText } from "../../../../agent/config/settings-text.ts";

describe("editSettingsText", () => {
  it("keeps the indentation, line endings and lists of a JSON file", () => {
    const text = '{\r\n\t"join": ["a", "b"],\r\n\t"dns": "on",\r\n\t"l7": "on",\r\n\t"node": "x"\r\n}\r\n';
    expect(editSettingsText(text, "c.json", { l7: undefined, node: "y", dns_port: 54 })).to.equal(
      '{\r\n\t"join": ["a", "b"],\r\n\t"dns": "on",\r\n\t"node": "y",\r\n\t"dns_port": 54\r\n}\r\n',
    );
  });

  it("changes a key that a JSON file defines twice", () => {
    expect(editSettingsText('{"l7": "off", "l7": "no"}', "c.json", { l7: "on" })).to.equal('{\n  "l7": "on"\n}\n');
  });

  it("keeps the comments of a YAML file, including the one above a removed key", () => {
    const text = "# Site settings\nnode: x\nl7: off # for now\n\n# Masters\njoin: [a, b]\n";
    expect(editSettingsText(text, "c.yaml", { node: undefined, l7: "on", cluster_identity: "007" })).to.equal(
      '# Site settings\nl7: on # for now\n\n# Masters\njoin: [a, b]\ncluster_identity: "007"\n',
    );
  });

  it("adds a key to a missing, empty or comment-only file", () => {
    expect(editSettingsText(undefined, "c.json", { l7: "on" })).to.equal('{\n  "l7": "on"\n}\n');
    for (const text of [undefined, "", "{}\n"])
      expect(editSettingsText(text, "c.yaml", { l7: "on" })).to.equal("l7: on\n");
    expect(editSettingsText("# Note\n", "c.yaml", { l7: "on" })).to.match(/^# Note\n+l7: on\n$/);
  });

  it("refuses an edit that a YAML alias would carry to another key", () => {
    expect(() => editSettingsText("dns: &a on\nl7: *a\n", "c.yaml", { dns: "off" })).to.throw("YAML aliases");
  });
});
