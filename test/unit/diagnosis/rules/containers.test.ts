import { expect } from "chai";
import type { Observations } from "../../../../diagnosis/observations.ts";
import { CONTAINER_RULES } from "../../../../diagnosis/rules/containers.ts";

const address = "9.0.1.2";
const containerHolders = [{ address, id: "cni.0123456789ab", isTask: false, name: "db.hello" }];
const subjects = [{ type: "task", id: "cni.0123456789ab" }];

const find = (observations: Observations) => CONTAINER_RULES.flatMap((rule) => [...rule.find(observations)]);

describe("the findings about local containers", () => {
  it("add the workload's name if it is known, and keep their object", () => {
    const disconnectedContainers = [{ container: "0123", address, change: "its interface eth0 is down" }];
    const [[plain], [named]] = [find({ disconnectedContainers }), find({ disconnectedContainers, containerHolders })];
    expect(named).to.deep.equal({ ...plain, subjects, cause: `${plain?.cause} (workload db.hello)` });
    expect(named?.object).to.equal("container 0123 (9.0.1.2)");
  });

  it("name an unlabeled container whose accept queue overflows", () => {
    const overflowingListeners = [{ task: "cni.0123456789ab", address, port: 5432, backlog: 1 }];
    const [found] = find({ overflowingListeners, containerHolders });
    expect(found).to.deep.include({ object: "container db.hello (9.0.1.2)", subjects });
  });
});
