import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { expect } from "chai";
import { createDockerEngine, MAX_CACHED_IMAGES } from "../../../../../inventory/adapters/docker/engine.ts";
import { HANG_MS } from "../../../../support/wait.ts";

const Networks = { own: { NetworkID: "1", EndpointID: "a" }, other: { NetworkID: "2", EndpointID: "b" } };
const CONTAINER = { Id: "c", Name: "/c", State: {}, Config: {}, HostConfig: {}, NetworkSettings: { Networks } };
const NETWORKS = [
  { Id: "1", Driver: "dcos" },
  { Id: "2", Driver: "bridge" },
];

describe("the inspection of a Docker container", () => {
  let directory = "";
  let server: Bun.Server<undefined> | undefined;
  let paths: string[] = [];

  function serve(respond: (path: string) => Response): string {
    directory = mkdtempSync(`${tmpdir()}/engine-`);
    paths = [];
    const fetch = ({ url }: Request): Response => {
      const { pathname } = new URL(url, "http://docker");
      paths.push(pathname);
      return respond(pathname);
    };
    server = Bun.serve({ unix: `${directory}/docker.sock`, fetch });
    return `${directory}/docker.sock`;
  }

  /** Each container has the image of its own name, which supplies the label `role`. */
  function serveImages(status: () => number): string {
    return serve((path) => {
      const [, kind, Id] = path.split("/");
      if (kind === "images") return Response.json({ Config: { Labels: { role: "db" } } }, { status: status() });
      const Config = { Labels: { role: "db", tier: "data" } };
      return Response.json({ ...CONTAINER, Id, Image: `sha256:${Id}`, Config, NetworkSettings: {} });
    });
  }

  const count = (prefix: string): number => paths.filter((path) => path.startsWith(prefix)).length;

  afterEach(async () => {
    await server?.stop(true);
    rmSync(directory, { recursive: true });
  });

  it("marks the networks of the dcos driver, and lists the networks only once", async () => {
    const socket = serve((path) => Response.json(path.includes("/networks") ? NETWORKS : CONTAINER));
    const engine = createDockerEngine(socket, HANG_MS);
    await engine.inspect("c");
    const found = (await engine.inspect("c"))?.NetworkSettings.Networks;
    expect([found, count("/networks")]).to.deep.equal([
      { ...Networks, own: { ...Networks.own, hasDcosDriver: true } },
      1,
    ]);
  });

  it("requests an image once, and forgets only the least recently used ones", async () => {
    const engine = createDockerEngine(
      serveImages(() => 200),
      HANG_MS,
    );
    const [found] = await Promise.all([engine.inspect("a"), engine.inspect("a")]);
    expect([found?.Config.Labels, found?.imageLabels]).to.deep.equal([{ tier: "data" }, { role: "db" }]);
    await engine.inspect("b");
    await engine.inspect("a");
    for (let number = 1; number < MAX_CACHED_IMAGES; number++) await engine.inspect(`${number}`);
    for (const id of ["a", "b"]) await engine.inspect(id);
    expect([count("/images/sha256:a/"), count("/images/sha256:b/")]).to.deep.equal([1, 2]);
  });

  for (const failure of [404, 500])
    it(`follows the previous report while the image has the status ${failure}`, async () => {
      let status = failure;
      const identity = { ignored: { labels: { role: "db" } } };
      const previous = { tasks: [], containers: [{ id: "known", name: "known", networks: [], identity }] };
      const engine = createDockerEngine(
        serveImages(() => status),
        HANG_MS,
        previous,
      );
      expect((await engine.inspect("known"))?.imageLabels).to.deep.equal({ role: "db" });
      expect((await engine.inspect("new"))?.Config.Labels).to.deep.equal({ role: "db", tier: "data" });
      status = 200;
      expect((await engine.inspect("new"))?.imageLabels).to.deep.equal({ role: "db" });
    });
});
