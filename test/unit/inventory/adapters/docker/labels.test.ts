import { expect } from "chai";
import type { ContainerInspection } from "../../../../../inventory/adapters/docker/container.ts";
import { listInherited, recallInherited, separateLabels } from "../../../../../inventory/adapters/docker/labels.ts";
import { reportName } from "../../../../../inventory/adapters/docker/report.ts";
import { containerToTask } from "../../../../../inventory/adapters/docker/task.ts";
import { FakeOverlays } from "../../../../support/cluster/endpoints.ts";

type Labels = Record<string, string>;

const ID = "ab".repeat(32);
const BUILT = { "com.docker.compose.project": "shop", "com.docker.compose.service": "web" };
const COMMITTED = { ...BUILT, "com.docker.compose.config-hash": "1", "com.docker.compose.container-number": "1" };
const SITE = { HAPROXY_0_VHOST: "shop.test", VIP_0: "/shop:80" };

/** Returns what the source reports about a container on Docker's default bridge. */
function report(own: Labels, image: Labels) {
  const labels = { ...image, ...own };
  const merged: ContainerInspection = {
    Id: ID,
    Name: "/web",
    State: { Status: "running" },
    Config: { Labels: labels },
    HostConfig: {},
    NetworkSettings: { Networks: { bridge: { IPAddress: "172.17.0.2" } } },
  };
  const container = separateLabels(merged, listInherited(labels, image));
  const task = containerToTask(container, { id: "n1", addresses: ["10.0.0.1"] }, false, new FakeOverlays());
  const named = reportName(container, task);
  return { tasks: task ? [task] : [], containers: named ? [named] : [] };
}

describe("the labels of a container's image", () => {
  const cases: [title: string, own: Labels, image: Labels, inherited: Labels][] = [
    ["a plain container", {}, SITE, SITE],
    ["a replaced value", { VIP_0: "/own:80" }, SITE, { HAPROXY_0_VHOST: "" }],
    ["a listed label", { "dcos.labels": "other, VIP_0" }, SITE, { HAPROXY_0_VHOST: "" }],
    ["a list in the image", {}, { ...SITE, "dcos.labels": "VIP_0" }, { ...SITE, "dcos.labels": "" }],
    ["a container of Compose", COMMITTED, { ...BUILT, ...SITE }, SITE],
    ["a container of podman-compose", { "io.podman.compose.config-hash": "1" }, BUILT, {}],
    ["a plain container of a built image", { role: "web" }, BUILT, BUILT],
    ["a plain container of a committed image", SITE, COMMITTED, COMMITTED],
    ["a copy of a Mesos task", { "dcos.task": "web" }, { MESOS_TASK_ID: "web.1" }, { MESOS_TASK_ID: "" }],
    ["a label named like a property", { constructor: "x", ...SITE }, { role: "web" }, { role: "" }],
  ];
  for (const [title, own, image, inherited] of cases)
    it(`are recognized for ${title}, also after the image is gone`, () => {
      const labels = { ...image, ...own };
      expect(listInherited(labels, image)).to.have.members(Object.keys(inherited));
      expect(recallInherited(ID, labels, report(own, image))).to.have.members(Object.keys(inherited));
    });

  it("are reported by name, with values only if a selector could match them", () => {
    const image = { ...SITE, VIP1: "/other:80", role: "web", maintainer: "someone", description: "a web shop" };
    const ignored = { labels: { role: "web" }, names: ["HAPROXY_0_VHOST", "VIP1", "VIP_0"] };
    const containers = [{ id: ID.slice(0, 12), name: "web", networks: [], identity: { ignored } }];
    expect(report({}, image)).to.deep.equal({ tasks: [], containers });
    expect(report({}, { role: "web" })).to.deep.equal({ tasks: [], containers: [] });
  });

  it("stay ignored without the image if they are too many to report", () => {
    const padding = Array.from({ length: 70 }, (_, n) => [`HAPROXY_${n}_A`, `a${n}`].map((key) => [key, "x"]));
    const image = { ...Object.fromEntries(padding.flat()), HAPROXY_9_VHOST: "taken.test", VIP_9: "/taken:80" };
    const own = { ...SITE, "VIP_0.port": "80", role: "web" };
    expect(recallInherited(ID, { ...image, ...own }, report(own, image))).to.have.members(Object.keys(image));
  });

  it("count as the container's if neither the image nor a report exists", () => {
    expect(recallInherited("cd".repeat(32), SITE, report({}, SITE))).to.deep.equal([]);
  });
});
