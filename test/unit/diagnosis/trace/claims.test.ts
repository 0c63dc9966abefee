import { expect } from "chai";
import { type ClaimQuery, selectClaims } from "../../../../diagnosis/trace/claims.ts";
import { FactView } from "../../../../facts/view.ts";
import { listRefusedClaims, readClaims } from "../../../../services/claims/api/claims.ts";
import { createBidReader } from "../../../../services/claims/bids.ts";
import { composeReplica } from "../../../support/agent/sample-workloads.ts";

const LABELS = {
  HAPROXY_0_VHOST: "shop.example.com,*.cdn.example.com",
  HAPROXY_0_PATH: "/api",
  HAPROXY_0_PORT: "10101",
  VIP_0: "11.9.0.1:80",
  VIP_1: "/front:80",
  VIP_2: "[fd09::1]:80",
};

describe("the refused claims in a trace", () => {
  const view = new FactView();
  view.followClaims({ readBids: createBidReader(false) });
  for (const [index, service] of ["web.shop", "web.staging"].entries())
    view.apply([{ type: "put", fact: composeReplica("n1", "app", service, `9.0.1.${index + 2}`, LABELS) }]);
  const select = (query: Partial<ClaimQuery>, services: readonly string[] = []): string[] =>
    selectClaims(listRefusedClaims(readClaims(view, 0)), { host: "", port: undefined, ...query }, services).map(
      ({ name }) => name,
    );

  for (const [query, ...expected] of [
    [{ host: "Shop.example.com." }, "shop.example.com/api"],
    [{ host: "shop.example.com", path: "/api/orders" }, "shop.example.com/api"],
    [{ host: "shop.example.com", path: "/" }],
    [{ host: "a.cdn.example.com" }, "*.cdn.example.com/api"],
    [{ host: "node-a", port: 10_101, path: "/" }, "10101"],
    [{ host: "11.9.0.1", port: 80 }, "11.9.0.1:80/tcp"],
    [{ host: "11.9.0.1", port: 8 }],
    [{ host: "FD09::1" }, "[fd09::1]:80/tcp"],
    [{ host: "front.docker.l4lb.thisdcos.directory" }, "front.docker:80/tcp"],
    [{ host: "app.docker.autoip.dcos.thisdcos.directory" }, "app.docker"],
    [{ host: "front.staging" }],
  ] as [Partial<ClaimQuery>, ...string[]][])
    it(`are those of ${Object.values(query).join(" ")}`, () => expect(select(query)).to.deep.equal(expected));

  it("include what the labels of the traced service request, and nothing for the owner", () => {
    expect(select({}, ["web.staging"])).to.have.length(5);
    expect(select({ kind: "vip" }, ["web.staging"])).to.have.members(["11.9.0.1:80/tcp", "[fd09::1]:80/tcp"]);
    expect(select({}, ["web.shop"])).to.deep.equal([]);
  });
});
