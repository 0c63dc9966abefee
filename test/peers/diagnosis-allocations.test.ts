import { expect } from "chai";
import { UnlinkedAllocations } from "../../diagnosis/agent/unlinked-allocations.ts";
import { CONTAINER_RULES } from "../../diagnosis/rules/containers.ts";
import { openLinux } from "../../kernel/linux.ts";
import { restAtFullLevel } from "../support/level.ts";
import { needsRoot } from "../support/needs-root.ts";

const allocationId = (digit: number): string => `0000000${digit}-1111-2222-3333-444444444444`;
const CONNECT = "ip link add eth0 up type veth peer name other";

restAtFullLevel();

describe("a Nomad allocation with only a loopback interface", () => {
  const tasks: Bun.Subprocess[] = [];

  async function startTask(id: string, setUp = "true"): Promise<void> {
    const env = { PATH: "/usr/sbin:/usr/bin:/sbin:/bin", NOMAD_ALLOC_ID: id };
    const task = Bun.spawn(["unshare", "--net", "sh", "-ec", `${setUp}; echo; read line`], { env, stdin: "pipe" });
    tasks.push(task);
    expect((await task.stdout.getReader().read()).done).to.equal(false);
  }

  before(needsRoot);
  after(async () => {
    for (const task of tasks) task.kill();
    await Promise.all(tasks.map(({ exited }) => exited));
  });

  it("is reported only if it runs, has a CNI result and has no connected process", async () => {
    const [lost, connected, sandboxed] = [allocationId(1), allocationId(2), allocationId(3)];
    const [ended, withoutNetwork] = [allocationId(4), allocationId(5)];
    await startTask(lost, "ip link set lo up");
    for (const id of [connected, sandboxed]) await startTask(id, CONNECT);
    for (const id of [sandboxed, withoutNetwork]) await startTask(id);
    const results = [lost, connected, sandboxed, ended].map((id) => `my-net-${id}-eth0`);
    using kernel = openLinux();
    const disconnectedContainers = await new UnlinkedAllocations(kernel, { list: () => results }).find();
    const findings = CONTAINER_RULES.flatMap((rule) => [...rule.find({ disconnectedContainers })]);
    expect(findings.map(({ object }) => object)).to.deep.equal([`container ${lost}`]);
    expect(findings[0]).not.to.have.property("severity");
    expect(findings[0]?.cause).to.include("my-net");
  });
});
