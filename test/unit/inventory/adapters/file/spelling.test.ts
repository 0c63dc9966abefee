import { expect } from "chai";
import { parseTaskDefinitions } from "../../../../../inventory/adapters/file/definition.ts";

describe("the spelling of scalars in a task file", () => {
  const parse = (task: object) => parseTaskDefinitions({ tasks: [task] }, "f", { id: "a", addresses: ["192.0.2.1"] });

  it("accepts quoted numbers, Boolean synonyms and capital letters, as settings do", () => {
    const port = { host: 80, protocol: "udp", weight: 0, affinity: 60, shared: true };
    const canonical = parse({ name: "Web", health: "healthy", ports: [port] });
    const spelled = { host: "80", protocol: "UDP", weight: "0", affinity: "60", shared: "yes" };
    expect(canonical.tasks).to.have.length(1);
    expect(parse({ name: "Web", health: "Healthy", ports: [spelled] })).to.deep.equal(canonical);
  });

  for (const port of [{ host: "80.0" }, { host: "" }, { host: "70000" }, { host: 80, shared: "maybe" }]) {
    it(`rejects ${JSON.stringify(port)}`, () => {
      expect(parse({ name: "web", ports: [port] }).refused).to.have.length(1);
    });
  }
});
