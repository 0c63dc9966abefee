import { expect } from "chai";
import { startApi } from "../../../../agent/http/server.ts";
import { FEATURES } from "../../../../cli/features.ts";
import { ANYONE, sampleState } from "../../../support/agent/api-state.ts";
import { sampleTask, taskFact } from "../../../support/cluster/facts.ts";
import { fakeClock } from "../../../support/fake-clock.ts";
import { silentLog } from "../../cluster/allocation/fixture.ts";

const WITH_LABELS = [
  "/v1/tasks",
  "/v1/facts",
  "/v1/workloads",
  "/v1/workloads/find?name=app",
  "/v1/workloads/inspect?name=app",
  "/ui/data/task?key=F-0000/app.1",
];

/** Returns the responses of `paths` and of every listed GET route. */
async function readAs(uid: number, paths: readonly string[]): Promise<Map<string, string>> {
  const { state, learn } = sampleState();
  const identity = { labels: { ping: "private-1" }, ignored: { labels: { vendor: "private-2" } } };
  learn(taskFact("m1", sampleTask({ identity, l7: { values: { HAPROXY_0_AUTH: "realm:ann:private-3" } } })));
  const access = { ...ANYONE, users: new Set([1000]), ownerOf: () => uid };
  const options = { extensions: FEATURES, state, address: "127.0.0.1", port: 0, clock: fakeClock(), log: silentLog };
  const api = await startApi({ ...options, access });
  try {
    const read = async (path: string) => (await fetch(`http://127.0.0.1:${api.port}${path}`)).text();
    const { routes } = JSON.parse(await read("/")) as { routes: string[] };
    const listed = routes.flatMap((route) => /^GET (?!\/v1\/events)(.*)/.exec(route)?.[1] ?? []);
    const responses = new Map<string, string>();
    for (const path of new Set([...paths, ...listed])) responses.set(path, await read(path));
    return responses;
  } finally {
    await api.stop();
  }
}

describe("the values of labels", () => {
  it("are in no response to a user without write access, who still sees their names", async () => {
    const responses = await readAs(65534, WITH_LABELS);
    for (const [path, text] of responses) expect(text, path).not.to.include("private-");
    for (const path of WITH_LABELS) expect(responses.get(path), path).to.match(/ping\W+hidden/);
  });

  for (const uid of [0, 1000])
    it(`go to user ${uid}, who has write access`, async () => {
      const responses = await readAs(uid, WITH_LABELS);
      for (const path of WITH_LABELS) expect(responses.get(path), path).to.include("private-1");
      expect(responses.get("/v1/tasks")).to.include("private-2").and.include("private-3");
    });
});
