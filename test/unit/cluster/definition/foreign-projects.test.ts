import { expect } from "chai";
import { followForeignProjects } from "../../../../cluster/definition/foreign-projects.ts";
import { composeKind, PROJECTS_FILE } from "../../../../cluster/definition/kinds/compose.ts";
import { contactKind } from "../../../../cluster/definition/kinds/contact.ts";
import type { ContainerInspection } from "../../../../inventory/adapters/docker/container.ts";
import { DockerSource } from "../../../../inventory/adapters/docker/source.ts";
import { FakeDisk } from "../../../fake-kernel/files.ts";
import { memoryDefinition } from "../../../support/cluster/definition.ts";
import { FakeOverlays } from "../../../support/cluster/endpoints.ts";
import { RecordingSink } from "../../../support/cluster/facts-sink.ts";
import { fakeClock } from "../../../support/fake-clock.ts";
import { composeLabels } from "../../../support/services/tasks.ts";

const CLAIMS = [{ project: "deploy", file: "/shop/deploy/compose.yaml", since: 2000 }];
const CONTAINERS = { old: ["deploy", 1000], new: ["deploy", 3000], other: ["blog", 3000] } as const;

function inspect(name: string): ContainerInspection {
  const [project, created] = CONTAINERS[name as keyof typeof CONTAINERS];
  return {
    Id: name,
    Name: `/${name}`,
    Created: new Date(created).toISOString(),
    State: { Status: "running" },
    Config: { Labels: { ...composeLabels(project, "db"), VIP_0: "/db:80" }, ExposedPorts: { "80/tcp": {} } },
    HostConfig: { NetworkMode: "dcos" },
    NetworkSettings: { Networks: { dcos: { IPAddress: "9.0.1.2" } } },
  };
}

async function start(records?: readonly object[]) {
  const [clock, sink, files] = [fakeClock(), new RecordingSink(), new FakeDisk().files()];
  const definition = memoryDefinition("b", { clock });
  files.makeDirectory("/state");
  if (records) files.replace(`/state/${PROJECTS_FILE}`, JSON.stringify({ version: 1, projects: records }));
  definition.put(contactKind, "a", "10.0.0.1:62501");
  definition.put(composeKind, "a", { claims: CLAIMS });
  new DockerSource({
    engine: {
      list: async () => Object.keys(CONTAINERS),
      inspect: async (id) => inspect(id),
      listen: async () => () => {},
    },
    agent: { id: "b", addresses: ["10.0.0.2"] },
    overlays: new FakeOverlays({ "9.": "dcos" }),
    foreignProjects: followForeignProjects(definition, "b", files, "/state"),
    files,
    clock,
    random: () => 0.5,
  }).start(sink);
  /** Returns the containers that have a task, and those that have names. */
  const list = async () => {
    await clock.advance(100);
    const named = [...sink.endpoints.values()].filter(({ networks }) => !networks[0]?.isUnnamed);
    return [
      sink.names().sort().join(),
      named
        .map(({ name }) => name)
        .sort()
        .join(),
    ];
  };
  return { definition, list };
}

describe("a Compose project that only another node has prepared", () => {
  const [ALL, WITHOUT_NEW] = [
    ["new,old,other", "new,old,other"],
    ["old,other", "old,other"],
  ];

  it("has no tasks or names for its newer containers, until this node prepares it too", async () => {
    const { definition, list } = await start();
    expect(await list()).to.deep.equal(WITHOUT_NEW);
    definition.put(composeKind, "b", { claims: CLAIMS });
    expect(await list()).to.deep.equal(ALL);
    definition.put(composeKind, "b", { claims: [] });
    expect(await list()).to.deep.equal(WITHOUT_NEW);
  });

  it("gets them once the other node is forgotten", async () => {
    const { definition, list } = await start();
    await list();
    definition.delete(contactKind, "a");
    expect(await list()).to.deep.equal(ALL);
  });

  it("keeps them if this node has a record that it has not published yet", async () => {
    expect(await (await start([{ project: "deploy" }])).list()).to.deep.equal(ALL);
  });
});
