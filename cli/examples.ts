import type { Command } from "commander";
import type { Examples } from "../agent/feature.ts";
import { PREVIOUS_VERSION } from "../history/previous-release/release.ts";

const EXAMPLES: Examples = {
  init: [
    "dcos-net init --preset docker",
    "dcos-net init --preset mesos --mesos-master zk://10.0.0.1:2181/mesos",
    "dcos-net init --advertise-addr 10.0.0.1",
    "dcos-net init --restore cluster.json",
    "dcos-net init --dry-run",
  ],
  join: [
    "dcos-net join 10.0.0.1",
    "dcos-net join node-a --token-file token --wait",
    "dcos-net join 10.0.0.1 --dry-run",
  ],
  leave: ["dcos-net leave", "dcos-net leave --force"],
  "token generate": ["dcos-net token generate", "dcos-net token generate --json"],
  "token create": ["dcos-net token create", "dcos-net token create --ttl 15m --uses 1"],
  "token ls": ["dcos-net token ls", "dcos-net token ls --json | jq '.[] | select(.state == \"works\") | .id'"],
  "token revoke": ["dcos-net token revoke 0a7357ec", "dcos-net token revoke --all"],
  secret: ["dcos-net secret ls", "dcos-net secret rotate"],
  "secret ls": ["dcos-net secret ls", "dcos-net secret ls --json | jq '.nodes[].primary'"],
  "secret rotate": ["dcos-net secret rotate", "dcos-net secret rotate --json"],
  agent: [
    "dcos-net agent --role master --secret-file /etc/dcos-net/secret",
    "dcos-net agent --join 10.0.0.1 --secret-file /etc/dcos-net/secret",
    "dcos-net agent --nodes nodes.json --node node-a",
  ],
  status: ["dcos-net status", "dcos-net status --json | jq .news"],
  backup: ["dcos-net backup /root/allocations.json"],
  restore: ["dcos-net restore /root/allocations.json"],
  node: ["dcos-net node ls", "dcos-net node forget node-c"],
  "node ls": ["dcos-net node ls", "dcos-net node ls --json | jq '.[] | select(.status != \"alive\") | .id'"],
  "node promote": ["dcos-net node promote", "dcos-net node promote node-b"],
  "node demote": ["dcos-net node demote node-b"],
  "node renumber": ["dcos-net node renumber node-d"],
  store: ["dcos-net store show", "dcos-net store move etcd://10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379/dcos-net"],
  "store show": ["dcos-net store show"],
  "store move": ["dcos-net store move --url-file /root/store-url", "dcos-net store move file"],
  "node forget": ["dcos-net node forget node-c", "dcos-net node forget 0b5c1f0e-7d0c-4a3e-9a52-7f1d3c2b6a90 --json"],
  "node remove": ["dcos-net node remove node-c", "dcos-net node remove node-c --force"],
  "node trust": ["dcos-net node trust node-c d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a"],
  "node show": ["dcos-net node show node-c", "dcos-net node show node-c --json | jq '.[].versions'"],
  ps: ["dcos-net ps", "dcos-net ps web.shop --wide", "dcos-net ps --node node-b --json | jq '.workloads[].instance'"],
  publish: [
    "dcos-net publish --email admin@example.com",
    "dcos-net publish --acme https://ca.example.com/directory --acme-ca root.pem",
    "dcos-net publish --no-acme",
    "dcos-net publish --off",
  ],
  "task show": ["dcos-net task show web", "dcos-net task show web --json | jq '.[].ports'"],
  "task ls": [
    "dcos-net task ls",
    "dcos-net task ls --framework marathon --node 10.0.0.5",
    "dcos-net task ls --json | jq '.[] | select(.state == \"running\") | .name'",
  ],
  "lab ui": ["dcos-net lab ui", "dcos-net lab ui --node 2 --port 8080"],
  report: ["dcos-net report", "dcos-net report /root/report.tar.gz", "dcos-net report --full --json | jq -r .file"],
  facts: [
    "dcos-net facts",
    "dcos-net facts --kind assignment --json",
    "dcos-net facts --api 127.0.0.1:62080 --kind task",
  ],
  cleanup: ["dcos-net cleanup --dry-run", "dcos-net cleanup", "dcos-net cleanup --state --force"],
  rollback: [`dcos-net rollback ${PREVIOUS_VERSION} --dry-run`],
  preflight: [
    "dcos-net preflight",
    "dcos-net preflight --mode dcos",
    "dcos-net preflight --json | jq '.[] | select(.works | not)'",
  ],
  "config show": ["dcos-net config show", "dcos-net --config config.json config show --json"],
  "config get": ["dcos-net config get vxlan_port"],
  "config set": [
    "dcos-net config set l7 on",
    "dcos-net config set l7_http_port=8080 l7_https_port=8443",
    "dcos-net config set log_level debug --local",
    "dcos-net config set dns_upstreams 10.0.0.53 --dry-run",
  ],
  "config unset": ["dcos-net config unset overlay_mtu"],
  "config check": ["dcos-net config check", "dcos-net --config new.json config check --json"],
  "config explain": ["dcos-net config explain dns_upstreams"],
  lab: [
    "dcos-net lab up --nodes 3",
    "dcos-net lab run --node 1 --name web --publish 8080:80 -- dcos-net lab serve --port 80",
    "dcos-net lab run --node 2 --name client -- sleep 1d",
    "dcos-net lab status",
    "dcos-net lab exec --name client -- dcos-net lab fetch http://9.0.0.2/",
    "dcos-net lab exec --node 2 -- ip route",
    "dcos-net lab down",
  ],
  "lab up": [
    "dcos-net lab up --nodes 3",
    "dcos-net lab up --lab two --overlay dev=10.90.0.0/16 --overlay shop=10.91.0.0/16,fd00:91::/64,isolated",
  ],
  "lab run": [
    "dcos-net lab run --node 1 --name web --publish 8080:80 -- dcos-net lab serve --port 80",
    "dcos-net lab run --node 2 --name shell --attach -- bash",
  ],
  "lab exec": [
    "dcos-net lab exec --name client -- ping -c 3 9.0.0.2",
    "dcos-net lab exec --node 2 -- ip route show table all",
  ],
  "lab status": ["dcos-net lab status", "dcos-net lab status --json | jq .containers"],
  "lab list": ["dcos-net lab list"],
  "lab stop": ["dcos-net lab stop --name web"],
  "lab down": ["dcos-net lab down", "dcos-net lab down --lab two"],
  "lab serve": ["dcos-net lab serve --port 8080 --text hello"],
  "lab fetch": [
    "dcos-net lab fetch http://127.0.0.1:8080/",
    "dcos-net lab fetch --count 10 --wait 5 http://[fd01:b::2]/bytes/1000000",
    "dcos-net lab fetch --resolver 198.51.100.1 http://web.lab.containerip.dcos.thisdcos.directory/",
  ],
  version: ["dcos-net version", "dcos-net version --json"],
  completion: [
    "source <(dcos-net completion bash)",
    "dcos-net completion zsh >/usr/local/share/zsh/site-functions/_dcos-net",
    "dcos-net completion fish >~/.config/fish/completions/dcos-net.fish",
  ],
};

/** Adds examples to the help text of every subcommand. */
export function addExamples(program: Command, featureExamples: Examples): void {
  const all = { ...EXAMPLES, ...featureExamples };
  for (const command of program.commands) addCommandExamples(command, command.name(), all);
}

/**
 * Adds examples to the command and its subcommands. Returns the command's examples, so that the parent command can
 * reuse the first example.
 */
function addCommandExamples(command: Command, path: string, all: Examples): readonly string[] {
  const shown = new Set(command.createHelp().visibleCommands(command));
  const childExamples = command.commands.flatMap((child) =>
    addCommandExamples(child, `${path} ${child.name()}`, all).slice(0, shown.has(child) ? 1 : 0),
  );
  const examples = all[path] ?? childExamples;
  command.addHelpText("after", ["", "Examples:", ...examples.map((line) => `  ${line}`)].join("\n"));
  return examples;
}
