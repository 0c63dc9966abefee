import { expect } from "chai";
import { formatIp, parseIp } from "../../../lib/address.ts";
import { parseNodesFile } from "../../../overlay/nodes-file.ts";
import { inferUpstreams, listRejectedRanges } from "../../../overlay/rejected-ranges.ts";

describe("the rejected overlay ranges", () => {
  const { overlays, nodes } = parseNodesFile(JSON.stringify({ nodes: [{ name: "n1", address: "10.0.0.1" }] }));

  it("show which upstreams they exclude", () => {
    for (const upstreams of [[], ["9.9.9.9"], ["9.9.9.10", "9.9.9.11", "9.255.255.255", "fd01:b::ffff:0:0:53"]]) {
      const rejected = listRejectedRanges(overlays, nodes, upstreams.map(parseIp));
      expect(inferUpstreams(overlays, rejected).map(formatIp)).to.deep.equal(upstreams.map(parseIp).map(formatIp));
    }
  });

  it("show no upstreams if the routes are missing", () => {
    expect(inferUpstreams(overlays, [])).to.deep.equal([]);
  });
});
