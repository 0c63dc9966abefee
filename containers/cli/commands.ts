import type { Command } from "commander";
import type { App, Examples } from "../../agent/feature.ts";
import { addCni } from "./cni.ts";
import { addIpam } from "./ipam.ts";

export function addCommands(program: Command, app: App): void {
  addIpam(program, app);
  addCni(program, app);
}

export const EXAMPLES: Examples = {
  "ipam show": ["dcos-net ipam show", "dcos-net ipam show --network dcos --json"],
  "ipam check": ["dcos-net ipam check", "dcos-net ipam check --network dcos"],
  "ipam gc": ["dcos-net ipam gc --network dcos --dry-run", "dcos-net ipam gc --network dcos --valid attachments.json"],
  "cni install": ["dcos-net cni install", "dcos-net cni install --dir /usr/lib/cni --as bridge,host-local,portmap"],
  "cni uninstall": ["dcos-net cni uninstall", "dcos-net cni uninstall --dir /usr/lib/cni"],
  "cni config": [
    "dcos-net cni config podman --name web >/etc/cni/net.d/87-web.conflist",
    "dcos-net cni config mesos --name web --subnet 10.9.0.0/24 --subnet fd00:9::/64",
  ],
};
