import type { Command } from "commander";
import type { App, Examples } from "../../agent/feature.ts";
import { addDns } from "./dns.ts";
import { addMesosDns } from "./mesos-dns.ts";

export function addCommands(program: Command, app: App): void {
  addDns(program, app);
  addMesosDns(program, app);
}

export const EXAMPLES: Examples = {
  "dns serve": [
    "dcos-net dns serve --listen 127.0.0.1:5300 --tasks /etc/dcos-net/tasks",
    "dig @127.0.0.1 -p 5300 shop.web.containerip.dcos.thisdcos.directory",
  ],
  "dns query": [
    "dcos-net dns query web.marathon.containerip.dcos.thisdcos.directory",
    "dcos-net dns query _http._web._tcp.marathon.containerip.dcos.thisdcos.directory SRV --json",
    "dcos-net dns query www.example.org",
  ],
  "dns names": ["dcos-net dns names", "dcos-net dns names db --network shop_default --json"],
  "dns zones": ["dcos-net dns zones", "dcos-net dns zones --json | jq '.forwarding.zones'"],
  "dns resolvconf": ["dcos-net dns resolvconf", "dcos-net dns resolvconf --apply", "dcos-net dns resolvconf --restore"],
  "dns remove": ["dcos-net dns remove"],
  "dns failover": ["dcos-net dns failover"],
  "dns bridge": ["dcos-net dns bridge <state"],
  "mesos-dns": ["dcos-net mesos-dns --config /etc/mesos-dns/config.json"],
};
