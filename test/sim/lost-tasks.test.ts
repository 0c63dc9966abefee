import { expect } from "chai";
import { defaultAllocationRequest } from "../../cluster/allocation/types.ts";
import { changesFromGossip } from "../../facts/gossiped.ts";
import { Publisher } from "../../facts/publisher.ts";
import { FactView } from "../../facts/view.ts";
import { isReachable } from "../../inventory/reachable.ts";
import { keyOfTask } from "../../inventory/task.ts";
import { sampleTask } from "../support/cluster/facts.ts";
import { type Host, World } from "./world.ts";

const NODES = 20;
const refuse = (error: Error): never => {
  throw error;
};

const addressOf = ({ address }: Host): string => address.replace(/:\d+$/, "");

describe("tasks on a failed node in a simulated cluster", () => {
  it("follow gossip in a view without probe results, regardless of which node published them", () => {
    const world = new World({ seed: 11, loss: 0.01 });
    const views = new Map<Host, FactView>();
    /** For each node, when it first saw the victim as unreachable and when it last listed one of its tasks. */
    const reportedAt = new Map<Host, number>();
    let target: Host | undefined;
    world.listeners.push((host, event) => {
      const view = views.get(host);
      if (view === undefined) return;
      if (event.type === "facts") view.apply(changesFromGossip(event.owner, event.changes, refuse));
      if (event.type !== "member" || event.status === "remembered" || event.status === "forgotten") return;
      const isAlive = event.status === "alive";
      view.apply([{ type: "owner", owner: event.record.name, liveness: isAlive ? "alive" : "unreachable" }]);
      if (!isAlive && event.record.name === target?.name) reportedAt.set(host, world.now);
    });
    for (let count = 0; count < NODES; count++) views.set(world.addHost(), new FactView());
    for (const host of world.hosts) world.start(host, world.hosts.slice(0, 3));
    const [master, agent] = world.hosts;
    if (master === undefined || agent === undefined) throw new Error("no hosts");
    const publishTasks = (host: Host, observer: "master" | "node", ids: readonly string[]): void => {
      const publisher = new Publisher({
        owner: host.name,
        now: () => world.now,
        write: (values) => world.write(host, values),
      });
      for (const id of ids) {
        const body = { ...sampleTask({ id, name: id, agent: { id: "S1", addresses: [addressOf(agent)] } }), observer };
        publisher.workloads.putTask(keyOfTask(body), body);
      }
      const own = { name: host.name, role: "agent", addresses: [addressOf(host)] } as const;
      const body = {
        ...own,
        allocationRequest: defaultAllocationRequest("agent"),
        versions: {},
        authority: { agents: [] },
      };
      publisher.put({ kind: "node", key: host.name, body });
      publisher.flush();
    };
    publishTasks(master, "master", ["told-by-master", "told-by-both"]);
    publishTasks(agent, "node", ["told-by-itself", "told-by-both"]);
    const others = world.hosts.filter((host) => host !== agent);
    const shown = (host: Host): number =>
      [...(views.get(host)?.snapshot().inventory.registrations.values() ?? [])].filter(isReachable).length;
    expect(world.runUntil(() => others.every((host) => shown(host) === 3), 30_000)).to.be.a("number");
    world.run(5000);
    target = agent;
    const killedAt = world.now;
    world.kill(agent);
    for (let left = others; left.length > 0; world.run(1)) {
      left = left.filter((host) => shown(host) > 0);
      for (const host of left) expect(reportedAt.has(host), `${host.name} knows, and shows them still`).to.equal(false);
      expect(world.now - killedAt, "since the death").to.be.below(10_000);
    }
  });
});
