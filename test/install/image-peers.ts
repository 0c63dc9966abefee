import { FakeMesos } from "../fake-mesos/mesos.ts";
import { MarathonServer } from "../support/l7lb/l7-marathon-server.ts";
import { buildApp } from "../support/l7lb/l7-standalone.ts";

// Runs a fake Mesos, a fake Marathon and their task `shop` beside the Docker engine, and prints their addresses.

const task = Bun.serve({ hostname: "127.0.0.1", port: 0, fetch: () => new Response("shop") });
const mesos = new FakeMesos({ id: "S1", hostname: "127.0.0.1", pidAddress: "127.0.0.1" });
mesos.launch("shop", "9.0.0.7");
const app = buildApp("/shop", 10000, [task.port ?? 0], { HAPROXY_0_VHOST: "shop.example" });
const marathon = new MarathonServer(() => [app]);
console.log(JSON.stringify({ master: `127.0.0.1:${mesos.master.port}`, marathon: marathon.url }));
