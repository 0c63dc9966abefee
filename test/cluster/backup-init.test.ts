import { expect } from "chai";
import type { NodeEntry } from "../../agent/http/nodes.ts";
import { listCommands } from "../support/diagnosis/remedies.ts";
import { describeLab } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { type BareHost, type BareHosts, bareHosts } from "../support/machine/bare-hosts.ts";
import { REPLY_SECONDS, retry, TEST_LIMIT_MS } from "../support/wait.ts";

const FILE = "/run/cluster.json";
const RESTORE = `dcos-net init --restore ${FILE}`;
const INIT_OTHER = "dcos-net init --avoid 10.224.0.0/11";
const callPlugin = (command: string) => `jq '. + .plugins[0] | del(.plugins)' /etc/cni/net.d/dcos-net.conflist |
  CNI_COMMAND=${command} CNI_CONTAINERID=web CNI_IFNAME=eth0 CNI_NETNS=/run/netns/web CNI_PATH=/opt/cni/bin \
    /opt/cni/bin/dcos`;

restAtFullLevel();

describeLab("init --restore", function () {
  this.timeout(TEST_LIMIT_MS);
  this.bail(true);
  let hosts: BareHosts;
  let original: object;

  before(async () => {
    hosts = await bareHosts();
  });
  after(() => hosts?.stop());

  async function join(host: BareHost, through: BareHost): Promise<void> {
    const { token } = JSON.parse(await through.must("dcos-net token create --json"));
    await host.must(`dcos-net join ${through.address} --token ${token}`);
  }

  async function readState(host: BareHost): Promise<object> {
    const nodes: NodeEntry[] = JSON.parse(await host.must("dcos-net node ls --json"));
    return {
      nodes: nodes.map(({ hostname, subnets, vtep }) => ({ hostname, subnets, vtep })),
      encryption: JSON.parse(await host.must("curl -s http://127.0.0.1:62080/v1/encryption")).mode,
      settings: await host.must("dcos-net config get join_defaults; dcos-net config get l4lb_pool"),
    };
  }

  async function expectKept(reason: RegExp): Promise<void> {
    expect(await hosts.b.refused(`dcos-net restore ${FILE}`))
      .to.match(reason)
      .and.include("nothing was changed");
  }

  it("rebuilds the cluster on a host that was not the master", async () => {
    const { a, b } = hosts;
    await a.must("dcos-net init");
    await join(b, a);
    await a.must("dcos-net network create red");
    original = await retry(async () => {
      expect(await b.must("dcos-net network ls")).to.include("red");
      return readState(a);
    });
    await b.must(`dcos-net backup ${FILE}`);
    expect(await b.refused(RESTORE)).to.include("not created from this backup");
    for (const host of [b, a]) await host.must("dcos-net leave --force");
    const restored = JSON.parse(await b.must(`cat ${FILE} | dcos-net init --restore - --json`));
    expect(restored).to.deep.include({ nodes: 2, skipped: [] });
    await join(a, b);
    await retry(async () => expect(await readState(a)).to.deep.equal(original));
  });

  it("changes nothing if it is repeated, and completes an interrupted run", async () => {
    const { b } = hosts;
    expect(JSON.parse(await b.must(`${RESTORE} --json`)).changed).to.equal(false);
    await b.must(`sed -i 's/"isComplete": true/"isComplete": false/' /var/lib/dcos-net/membership.json`);
    expect(await b.refused("dcos-net init")).to.include("its restore did not finish");
    expect(JSON.parse(await b.must(`${RESTORE} --json`))).to.include({ nodes: 2 });
  });

  it("warns that another preset replaces the saved one", async () => {
    const { a, b } = hosts;
    await b.must("DCOS_NET_JOIN_DEFAULTS='mesos_agent=http://{address}:5051' dcos-net backup /run/mesos.json");
    for (const host of [a, b]) await host.must("dcos-net leave --force");
    const plan = (file: string) => b.must(`dcos-net init --restore ${file} --preset nomad --dry-run --json`);
    expect(await plan("/run/mesos.json")).to.include("--preset nomad replaces");
    expect(await plan(FILE)).not.to.include("--preset nomad replaces");
  });

  for (const change of ["dcos-net network create blue", "dcos-net config set dns_upstreams 192.0.2.1 --force"]) {
    it(`\`restore\` keeps a cluster with other ranges after: ${change}`, async () => {
      const { b } = hosts;
      await b.must(`${INIT_OTHER} && ${change}`);
      await expectKept(/it has changes, such as the (\w+ blue|setting dns_upstreams)/);
      await b.must("dcos-net status && dcos-net leave");
    });
  }

  it("`restore` keeps a cluster with other ranges that has another node", async () => {
    const { a, b } = hosts;
    await b.must(INIT_OTHER);
    await join(a, b);
    await expectKept(/it has other nodes/);
    for (const host of [a, b]) await host.must("dcos-net leave --force");
  });

  it("`restore` keeps a cluster with other ranges that has a container", async () => {
    const { b } = hosts;
    await b.must(`${INIT_OTHER} && ip netns add web`);
    await retry(() => b.must(callPlugin("ADD")));
    await expectKept(/it has containers/);
    const gateway = "$(ip -n web -json route show default | jq -r '.[0].gateway')";
    await b.must(`dcos-net status && ip netns exec web ping -c 1 -W ${REPLY_SECONDS} ${gateway}`);
    await b.must(`${callPlugin("DEL")} && ip netns delete web && dcos-net leave`);
  });

  it("`restore` warns if a new cluster has taken the saved subnets", async () => {
    const { b } = hosts;
    await b.must("dcos-net init");
    expect(await b.refused(`dcos-net restore ${FILE}`)).to.match(/no node of the backup got its subnets back/);
    await b.must("dcos-net leave --force");
  });

  it("`restore` keeps a cluster that `init` could not create again", async () => {
    const { b } = hosts;
    await b.must(`${INIT_OTHER} && ip address add 192.0.2.9/24 dev eth0`);
    await expectKept(/several addresses qualify/);
    await b.must("ip address del 192.0.2.9/24 dev eth0 && dcos-net status && dcos-net leave");
  });

  it("`restore` on a host without a cluster prints commands that rebuild the cluster", async () => {
    const { b } = hosts;
    const output = await b.must(`dcos-net restore ${FILE} 2>&1`);
    expect(output).to.include("this host has no cluster secret");
    for (const command of listCommands(output)) await b.must(command.replace("FILE", FILE));
    await b.must("dcos-net network ls | grep red && dcos-net leave --force");
  });

  it("`restore` replaces an unused cluster with other ranges, and keeps its encryption", async () => {
    const { a, b } = hosts;
    await b.must(INIT_OTHER);
    const { nodes, invitation } = JSON.parse(await b.must(`dcos-net restore ${FILE} --json`));
    expect(nodes).to.equal(2);
    await a.must(`dcos-net join ${b.address} --token ${invitation.token}`);
    await retry(async () => expect(await readState(a)).to.deep.equal({ ...original, encryption: "required" }));
  });
});
