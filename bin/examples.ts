import type { Command } from "commander";

/** The `--help` examples by command path. A group without an entry shows the first example of each subcommand. */
const EXAMPLES: Readonly<Record<string, readonly string[]>> = {
  init: ["dcos-net init", "dcos-net init --advertise-addr 10.0.0.1", "dcos-net init --dry-run"],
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
  encryption: ["dcos-net encryption set required", "dcos-net encryption status"],
  "encryption status": ["dcos-net encryption status", "dcos-net encryption status --json | jq '.nodes[].tunnel'"],
  "encryption set": ["dcos-net encryption set required", "dcos-net encryption set preferred --port 51820"],
  "encryption rotate": ["dcos-net encryption rotate", "dcos-net encryption rotate --all"],
  secret: ["dcos-net secret ls", "dcos-net secret rotate"],
  "secret ls": ["dcos-net secret ls", "dcos-net secret ls --json | jq '.nodes[].primary'"],
  "secret rotate": ["dcos-net secret rotate", "dcos-net secret rotate --json"],
  agent: [
    "dcos-net agent --role master --secret-file /etc/dcos-net/secret",
    "dcos-net agent --join 10.0.0.1 --secret-file /etc/dcos-net/secret",
    "dcos-net agent --nodes nodes.json --node node-a",
  ],
  status: ["dcos-net status", "dcos-net status --json | jq .news"],
  "overlay show": ["dcos-net overlay show", "dcos-net overlay show --nodes nodes.json --node node-a"],
  "overlay peers": ["dcos-net overlay peers", "dcos-net overlay peers --json | jq '.[] | select(.missing != [])'"],
  "overlay explain": ["dcos-net overlay explain 9.0.2.5", "dcos-net overlay explain fd01:b::2:0:0:5 --json"],
  "overlay backup": ["dcos-net overlay backup /root/allocations.json", "dcos-net overlay backup - | jq .nodes[].id"],
  "overlay restore": ["dcos-net overlay restore /root/allocations.json"],
  node: ["dcos-net node ls", "dcos-net node forget node-c"],
  "node ls": ["dcos-net node ls", "dcos-net node ls --json | jq '.[] | select(.status != \"alive\") | .id'"],
  "node promote": ["dcos-net node promote", "dcos-net node promote node-b"],
  "node demote": ["dcos-net node demote node-b"],
  "node renumber": ["dcos-net node renumber node-d"],
  store: ["dcos-net store show", "dcos-net store move zk://10.0.0.1:2181,10.0.0.2:2181,10.0.0.3:2181/dcos-net"],
  "store show": ["dcos-net store show"],
  "store move": ["dcos-net store move --url-file /root/zookeeper-url", "dcos-net store move file"],
  "node forget": ["dcos-net node forget node-c", "dcos-net node forget 0b5c1f0e-7d0c-4a3e-9a52-7f1d3c2b6a90 --json"],
  "node remove": ["dcos-net node remove node-c", "dcos-net node remove node-c --force"],
  "node trust": ["dcos-net node trust node-c d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a"],
  "node show": ["dcos-net node show node-c", "dcos-net node show node-c --json | jq '.[].versions'"],
  "task show": ["dcos-net task show web", "dcos-net task show web --json | jq '.[].ports'"],
  "task ls": [
    "dcos-net task ls",
    "dcos-net task ls --framework marathon --node 10.0.0.5",
    "dcos-net task ls --json | jq '.[] | select(.state == \"running\") | .name'",
  ],
  "lab ui": ["dcos-net lab ui", "dcos-net lab ui --node 2 --port 8080"],
  ui: ["dcos-net ui", "dcos-net ui --json | jq -r .here"],
  "vip ls": ["dcos-net vip ls", "dcos-net vip ls --json | jq '.[] | select(.addresses[].kernel != \"ok\") | .vip'"],
  "vip show": ["dcos-net vip show web.marathon", "dcos-net vip show 11.225.36.193:80 --json"],
  report: ["dcos-net report", "dcos-net report /root/report.tar.gz", "dcos-net report --full --json | jq -r .file"],
  "pool create": ["dcos-net pool create web.json --dry-run", "dcos-net pool create web.json"],
  "pool update": ["dcos-net pool update web.yaml", "jq '.haproxy.stats = null' web.json | dcos-net pool update -"],
  "pool diff": ["dcos-net pool diff web.json", "dcos-net pool diff web.json --json | jq .reload"],
  "pool delete": ["dcos-net pool delete web"],
  "pool list": ["dcos-net pool list", "dcos-net pool list --json | jq -r '.[].name'"],
  "pool show": ["dcos-net pool show web >web.json"],
  "pool status": ["dcos-net pool status web"],
  "pool endpoints": ["dcos-net pool endpoints web", "dcos-net pool endpoints web --json"],
  "pool lb-config": ["dcos-net pool lb-config web"],
  "l7 marathon-lb": ["dcos-net l7 marathon-lb sse --marathon http://marathon.mesos:8080 --group external"],
  "l7 check": [
    "dcos-net l7 check --marathon http://marathon.mesos:8080",
    "dcos-net l7 check apps/ pool.json --json | jq '.results[] | select(.verdict == \"differs\")'",
    "dcos-net l7 check apps/ --standalone --group external --strict-mode",
  ],
  "l7 ls": ["dcos-net l7 ls", "dcos-net l7 ls --json | jq '.[].problems'"],
  trace: [
    "dcos-net trace web.shop                            # trace a virtual IP or task by name",
    "dcos-net trace 9.0.1.7                             # show an address's owner and test the path",
    "dcos-net trace --from web https://example.org      # test a container's outbound access",
    "dcos-net trace vip web.marathon:80",
    "dcos-net trace l7 https://shop.example/cart",
  ],
  "trace l7": [
    "dcos-net trace l7 https://shop.example/cart",
    "dcos-net trace l7 shop.example:8080 --json | jq .broken",
  ],
  "trace vip": [
    "dcos-net trace vip web.marathon:80",
    "dcos-net trace vip web.marathon.l4lb.thisdcos.directory --from 4711",
    "dcos-net trace vip 11.225.36.193 --json | jq .broken",
  ],
  ping: ["dcos-net ping web.marathon", "dcos-net ping web.marathon:80 --count 20 --from /run/netns/web"],
  binding: ["dcos-net binding add shop.example.com sales", "dcos-net binding ls"],
  "binding add": ["dcos-net binding add '*.example.com' sales", "dcos-net binding add 10.200.1.0/24 red blue"],
  "binding rm": ["dcos-net binding rm 10.200.1.0/24 blue", "dcos-net binding rm '*.example.com'"],
  "binding ls": ["dcos-net binding ls", "dcos-net binding ls --json"],
  "drain node": ["dcos-net drain node node-a", "dcos-net drain node node-a --off"],
  "drain task": ["dcos-net drain task web.4f1c", "dcos-net drain task web.4f1c --off"],
  "drain ls": ["dcos-net drain ls", "dcos-net drain ls --json"],
  facts: [
    "dcos-net facts",
    "dcos-net facts --kind assignment --json",
    "dcos-net facts --api 127.0.0.1:62080 --kind task",
  ],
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
  "dns linger": ["dcos-net dns linger --run-dir /run/dcos-net <records"],
  "mesos-dns": ["dcos-net mesos-dns --config /etc/mesos-dns/config.json"],
  "ipam show": ["dcos-net ipam show", "dcos-net ipam show --network dcos --json"],
  "ipam check": ["dcos-net ipam check", "dcos-net ipam check --network dcos"],
  "ipam gc": ["dcos-net ipam gc --network dcos --dry-run", "dcos-net ipam gc --network dcos --valid attachments.json"],
  "cni install": ["dcos-net cni install", "dcos-net cni install --dir /usr/lib/cni --as bridge,host-local,portmap"],
  "cni uninstall": ["dcos-net cni uninstall", "dcos-net cni uninstall --dir /usr/lib/cni"],
  "migrate plan": ["dcos-net migrate plan", "dcos-net migrate plan --json | jq .obstacles"],
  "migrate apply": ["dcos-net migrate apply"],
  "migrate refresh": ["dcos-net migrate refresh"],
  "migrate status": ["dcos-net migrate status", "dcos-net migrate status --json | jq .hosts"],
  "migrate finish": ["dcos-net migrate finish", "dcos-net migrate finish --undo"],
  "migrate undo": ["dcos-net migrate undo"],
  cleanup: ["dcos-net cleanup --dry-run", "dcos-net cleanup", "dcos-net cleanup --state --force"],
  "cni config": [
    "dcos-net cni config podman --name web >/etc/cni/net.d/87-web.conflist",
    "dcos-net cni config mesos --name web --subnet 10.9.0.0/24 --subnet fd00:9::/64",
  ],
  preflight: [
    "dcos-net preflight",
    "dcos-net preflight --mode dcos",
    "dcos-net preflight --json | jq '.[] | select(.works | not)'",
  ],
  "config show": ["dcos-net config show", "dcos-net --config config.json config show --json"],
  "config get": ["dcos-net config get vxlan_port"],
  "config set": ["dcos-net config set vxlan_port 4789", "dcos-net config set dns_upstreams 10.0.0.53 --dry-run"],
  "config unset": ["dcos-net config unset overlay_mtu"],
  "config check": ["dcos-net config check", "dcos-net --config new.json config check --json"],
  "network create": [
    "dcos-net network create payments",
    "dcos-net network create lab --subnet 10.64.0.0/16 --internal",
    "dcos-net network create shared --open",
  ],
  "network ls": ["dcos-net network ls"],
  "network inspect": ["dcos-net network inspect payments"],
  "network update": ["dcos-net network update payments --ipv6"],
  "network rm": ["dcos-net network rm payments"],
  "compose prepare": [
    "dcos-net compose prepare",
    "dcos-net compose prepare /srv/shop --dry-run",
    "dcos-net compose prepare --file stack.yaml --project-name shop",
  ],
  "compose remove": ["dcos-net compose remove", "dcos-net compose remove /srv/shop --keep-networks"],
  "config explain": ["dcos-net config explain resync_ms"],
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
export function addExamples(program: Command): void {
  for (const command of program.commands) addCommandExamples(command, command.name());
}

/**
 * Adds examples to the command and its subcommands. Returns the command's examples, so that the parent command can
 * reuse the first example.
 */
function addCommandExamples(command: Command, path: string): readonly string[] {
  const shown = new Set(command.createHelp().visibleCommands(command));
  const childExamples = command.commands.flatMap((child) =>
    addCommandExamples(child, `${path} ${child.name()}`).slice(0, shown.has(child) ? 1 : 0),
  );
  const examples = EXAMPLES[path] ?? childExamples;
  command.addHelpText("after", ["", "Examples:", ...examples.map((line) => `  ${line}`)].join("\n"));
  return examples;
}
