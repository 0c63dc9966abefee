import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { expect } from "chai";
import { createDockerEngine } from "../../../../../inventory/adapters/docker/engine.ts";
import { HANG_MS } from "../../../../support/wait.ts";

const Networks = { own: { NetworkID: "1", EndpointID: "a" }, other: { NetworkID: "2", EndpointID: "b" } };
const CONTAINER = { Id: "c", Name: "/c", State: {}, Config: {}, HostConfig: {}, NetworkSettings: { Networks } };
const NETWORKS = [
  { Id: "1", Driver: "dcos" },
  { Id: "2", Driver: "bridge" },
];

describe("the inspection of a Docker container", () => {
  it("marks the networks of the dcos driver, and lists the networks only once", async () => {
    const directory = mkdtempSync(`${tmpdir()}/engine-`);
    let listings = 0;
    const server = Bun.serve({
      unix: `${directory}/docker.sock`,
      fetch({ url }) {
        if (!url.includes("/networks")) return Response.json(CONTAINER);
        listings++;
        return Response.json(NETWORKS);
      },
    });
    try {
      const engine = createDockerEngine(`${directory}/docker.sock`, HANG_MS);
      await engine.inspect("c");
      const found = (await engine.inspect("c"))?.NetworkSettings.Networks;
      expect([found, listings]).to.deep.equal([{ ...Networks, own: { ...Networks.own, hasDcosDriver: true } }, 1]);
    } finally {
      await server.stop(true);
      rmSync(directory, { recursive: true });
    }
  });
});
