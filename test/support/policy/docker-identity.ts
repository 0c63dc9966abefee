import type { ContainerInspection } from "../../../inventory/adapters/docker/container.ts";
import { reportContainer } from "../../../inventory/adapters/docker/report.ts";
import { containerToTask } from "../../../inventory/adapters/docker/task.ts";
import type { Selectable } from "../../../policy/model.ts";
import { describeWorkload } from "../../../policy/subjects.ts";
import { FakeOverlays } from "../cluster/endpoints.ts";
import { taskFact } from "../cluster/facts.ts";
import { containerFact, viewWith } from "../cluster/inventory.ts";

export interface LabeledContainer {
  readonly name: string;
  readonly own?: Readonly<Record<string, string>>;
  /** The labels that only the image supplies. */
  readonly image?: Readonly<Record<string, string>>;
}

const ADDRESS = "9.0.1.6";

/** Passes a container through the Docker adapter and the inventory, and returns the identity that policies see. */
export function identifyDockerContainer({ name, own = {}, image = {} }: LabeledContainer): Selectable {
  const container: ContainerInspection = {
    Id: "ab".repeat(32),
    Name: `/${name}`,
    State: { Status: "running" },
    Config: { Labels: own },
    imageLabels: image,
    HostConfig: { NetworkMode: "dcos" },
    NetworkSettings: { Networks: { dcos: { IPAddress: ADDRESS } } },
  };
  const overlays = new FakeOverlays({ "9.0.1.": "dcos" });
  const task = containerToTask(container, { id: "n1", addresses: ["10.0.0.1"] }, false, overlays);
  const report = containerFact("n1", name, ADDRESS, reportContainer(container, overlays));
  const { inventory } = viewWith(report, ...(task ? [taskFact("n1", task)] : [])).snapshot();
  const workload = inventory.at(ADDRESS);
  if (workload === undefined) throw new Error(`the inventory lacks container ${name}`);
  const { service, serviceGroup, framework, name: named, groups, labels, origin } = describeWorkload(workload);
  return { service, serviceGroup, framework, name: named, groups, labels, ...(origin && { origin }) };
}
