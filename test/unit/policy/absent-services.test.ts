import { expect } from "chai";
import { findAbsentServices } from "../../../policy/absent-services.ts";
import { parsePolicy } from "../../../policy/document.ts";

describe("the absent services of policies", () => {
  const labels = { "com.docker.compose.service": "cache", "dcos.task": "store" };
  const running = [
    { service: "pg", serviceGroup: "shop", groups: [], labels: {} },
    { service: "store", serviceGroup: "shop", groups: [], labels, origin: { runtime: "docker", name: "c" } },
  ];
  const find = (service: unknown, mode = "enforce") =>
    findAbsentServices([parsePolicy({ name: "p", mode, tasks: { service }, ingress: [] })], running).map(
      (each) => each.service,
    );

  it("are those that select nothing in a running group", () => {
    expect(find(["db.shop", "pg.shop", "cache.shop", "store.shop", "*.shop", "db.blog", "db"])).to.deep.equal([
      "db.shop",
    ]);
  });

  it("exclude those of audit policies", () => expect(find("db.shop", "audit")).to.deep.equal([]));
});
