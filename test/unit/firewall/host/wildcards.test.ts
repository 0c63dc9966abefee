import { expect } from "chai";
import { replaceWithWildcards } from "../../../../firewall/host/wildcards.ts";

const bridges = (length: number) => Array.from({ length }, (_, number) => `d-${number}`);

describe("bridge patterns in host firewalls", () => {
  it("replace only the prefix that has more than 16 bridges", () => {
    expect(replaceWithWildcards([...bridges(16), "m-dcos"], [])).to.deep.equal([...bridges(16), "m-dcos"]);
    expect(replaceWithWildcards([...bridges(17), "m-dcos"], ["eth0", "d-3"])).to.deep.equal(["d-*", "m-dcos"]);
  });

  it("are not used if they would allow another program's link", () => {
    expect(replaceWithWildcards(bridges(200), ["d-mz"])).to.deep.equal(bridges(200));
  });
});
