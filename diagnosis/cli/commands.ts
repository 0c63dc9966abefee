import type { Command } from "commander";
import type { App, Examples } from "../../agent/feature.ts";
import { addTraffic } from "../traffic/cli/command.ts";
import { addPing } from "./ping.ts";
import { addTrace } from "./trace.ts";

export function addCommands(program: Command, app: App): void {
  addTrace(program, app);
  addTraffic(program, app);
  addPing(program, app);
}

export const EXAMPLES: Examples = {
  traffic: ["dcos-net traffic", "dcos-net traffic --service web --history", "dcos-net traffic --node node-b --json"],
  trace: [
    "dcos-net trace web.shop                            # trace a virtual IP or task by name",
    "dcos-net trace 10.240.1.7                          # show an address's owner and test the path",
    "dcos-net trace 10.240.1.7:53/udp                   # send datagrams instead of opening connections",
    "dcos-net trace --from web https://example.org      # test a container's outbound access",
    "dcos-net trace vip web.marathon:80",
    "dcos-net trace l7 https://shop.example/cart",
  ],
  "trace _request": ["dcos-net trace _request http://shop.example/ 10.240.1.7"],
  "trace l7": [
    "dcos-net trace l7 https://shop.example/cart",
    "dcos-net trace l7 shop.example:8080 --json | jq .broken",
  ],
  "trace vip": [
    "dcos-net trace vip web.marathon:80",
    "dcos-net trace vip web.marathon.l4lb.thisdcos.directory --from 4711",
    "dcos-net trace vip 11.225.36.193 --json | jq .broken",
  ],
  ping: ["dcos-net ping web.marathon", "dcos-net ping db.shop:6379 --count 20 --from web"],
};
