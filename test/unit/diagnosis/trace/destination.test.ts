import { expect } from "chai";
import { buildWorkloadTargets, type Search } from "../../../../diagnosis/trace/destination.ts";
import { formatIp } from "../../../../lib/address.ts";
import { API_ON_BOTH, CLOSED_NETWORKS, FRONT_ORIGIN } from "../../../support/diagnosis/closed-networks.ts";

function listTargets(host: string, port?: number) {
  const search = { context: CLOSED_NETWORKS, origin: FRONT_ORIGIN, destination: { host, port } } as Search;
  return buildWorkloadTargets(search, [API_ON_BOTH], []).map(({ ip, ports }) => [formatIp(ip), ...ports]);
}

describe("the targets of a trace to an unlabeled container", () => {
  it("have the container's ports, unless the user specifies one", () => {
    expect(listTargets("api.shop")).to.deep.equal([["9.2.0.3", { protocol: "tcp", port: 80 }]]);
    expect(listTargets("api.shop", 81)).to.deep.equal([["9.2.0.3", { protocol: "tcp", port: 81 }]]);
  });
});
