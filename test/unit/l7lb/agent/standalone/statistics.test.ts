import { expect } from "chai";
import { convertStatistics } from "../../../../../l7lb/agent/standalone/statistics.ts";
import { directive } from "../../../../../l7lb/directive.ts";
import type { Pool } from "../../../../../l7lb/pool.ts";

const SERVERS = [
  { ip: "10.0.0.1", port: 31_000, weight: 1, task: "by-address" },
  { ip: "9.0.0.2", port: 80, weight: 0, task: "by-name" },
  { ip: "fd00::3", port: 80, weight: 1, task: "unknown-host" },
];
const POOL: Pool = {
  frontends: [{ name: "web_80", address: "", port: 80, mode: "tcp", by: "fallback", fallback: "web_80" }],
  backends: new Map([["web_80", { name: "web_80", mode: "tcp", balance: directive`roundrobin`, servers: SERVERS }]]),
  routes: [],
  applications: new Map(),
};

describe("marathon-lb's CSV statistics", () => {
  it("have one row per task, marathon-lb's names, and no field that zdd.py cannot parse", () => {
    const csv = [
      "# pxname,svname,last_chk,addr,status,-,ssl_sess,",
      "statistics,FRONTEND,,,UP,-,0,",
      "statistics:forward,command,,unix,UP,-,0,",
      "web_80:frontend,FRONTEND,,,UP,-,0,",
      `web_80,s1,"it's ""down"", sorry",10.0.0.1:31000,UP,-,0,`,
      "web_80,s2.ab12,,9.0.0.2:80,MAINT,-,0,",
      "web_80,s3,,[fd00::3]:80,UP,-,0,",
      "web_80,s4,,10.0.0.9:31000,MAINT,-,0,",
      "web_80,s5,,127.0.0.1:1,MAINT,-,0,",
      "web_80,s6,,11.0.0.1:443,UP,-,0,",
      "web_80,BACKEND,,,UP,-,0,",
    ];
    const hosts = new Map(Object.entries({ "by-address": "10.0.0.1", "by-name": "agent-2.example" }));
    expect(convertStatistics(`${csv.join("\n")}\n\n`, POOL, (task) => hosts.get(task)).split("\n")).to.deep.equal([
      "# pxname,svname,last_chk,addr,status,",
      "stats,FRONTEND,,,UP,",
      "web_80,FRONTEND,,,UP,",
      "web_80,10_0_0_1_31000,its down; sorry,10.0.0.1:31000,UP,",
      "web_80,agent-2_example_9_0_0_2_80,,9.0.0.2:80,MAINT,",
      "web_80,fd00__3_80,,[fd00::3]:80,UP,",
      "web_80,11_0_0_1_443,,11.0.0.1:443,UP,",
      "web_80,BACKEND,,,UP,",
      "",
    ]);
  });
});
