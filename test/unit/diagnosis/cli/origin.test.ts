import { expect } from "chai";
import { useSampleWorkloads } from "../../../support/agent/sample-workloads.ts";
import { endpointFact } from "../../../support/cluster/endpoints.ts";

describe("the option --from", () => {
  const { sample, run } = useSampleWorkloads();
  const failure = async (from: string) => (await run("trace", "--from", from, "127.0.0.1")).notes;

  it("names the node of a container that runs elsewhere", async () => {
    sample().learn(endpointFact("n2", "solo", { overlay: "dcos", addresses: ["9.0.1.77"] }));
    for (const from of ["solo", "solo.docker", "9.0.1.77"])
      expect(await failure(from)).to.match(/no container on this node has this \w+; .* its node, n2\.example$/);
  });

  it("lists the candidates for an ambiguous name, and corrects a misspelled one", async () => {
    expect(await failure("db")).to.include("use one of db.blog, db.shop");
    expect(await failure("web.shpo")).to.include("did you mean web.shop?");
  });
});
