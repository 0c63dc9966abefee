import { expect } from "chai";
import { useClusterLab } from "../support/lab/cluster.ts";
import { eventually } from "../support/lab/lab.ts";
import { describePeer, namedProgram, REFERENCE } from "../support/machine/needs.ts";
import { HANG_MS, PROBE_SECONDS, TEST_LIMIT_MS } from "../support/wait.ts";

const { path: FLANNELD, unavailable } = namedProgram("FLANNELD");
const ETCD = "http://10.77.0.1:2379";
const NETWORK = JSON.stringify({ Network: "10.244.0.0/16", Backend: { Type: "vxlan" } });
const APART = `table ip apart {
  chain between { type filter hook forward priority filter; ip saddr 10.244.0.0/16 ip daddr 9.2.0.0/16 drop; }
}`;

describePeer("flannel on the same hosts", { programs: ["etcd", "curl", "iptables"], unavailable }, function () {
  this.timeout(TEST_LIMIT_MS);
  const lab = useClusterLab();
  /** Addresses of flannel's containers, by host. */
  const flannelAddresses = new Map<number, string>();
  const script = (host: number, text: string) => lab.onHost(host, "bash", "-ec", `cd ${lab.path(host, "")}; ${text}`);
  const pings = async (netns: string, address = "") =>
    (await Bun.$`nsenter --net=${netns} ping -c 1 -W ${PROBE_SECONDS} ${address}`.nothrow().quiet()).exitCode === 0;
  const reaches = (netns: string, address?: string) => eventually(HANG_MS, () => pings(netns, address), Boolean);

  /** Starts flanneld, and attaches a container as its plugin would. */
  async function startFlannel(host: number): Promise<void> {
    const subnet = await script(
      host,
      `
      setsid -f ${FLANNELD} -etcd-endpoints ${ETCD} -iface eth0 -ip-masq -subnet-file $PWD/subnet >flannel.log 2>&1
      until [ -e subnet ]; do sleep 0.1; done; . ./subnet; echo -n $FLANNEL_SUBNET`,
    );
    const ipam = { type: "host-local", subnet: subnet.replace(".1/", ".0/"), dataDir: lab.path(host, "leases") };
    const config = { cniVersion: "1.0.0", name: "cbr0", type: "bridge", isDefaultGateway: true, mtu: 1450, ipam };
    const result = await script(
      host,
      `touch pod; unshare --net=pod true
      CNI_COMMAND=ADD CNI_CONTAINERID=pod CNI_NETNS=$PWD/pod CNI_IFNAME=eth0 CNI_PATH=${REFERENCE} \
        ${REFERENCE}/bridge <<<'${JSON.stringify(config)}'`,
    );
    flannelAddresses.set(host, JSON.parse(result).ips[0].address.replace("/24", ""));
  }

  before(async () => {
    await lab.up("--nodes", "2", "--overlay", "dcos=9.1.0.0/16", "--overlay", "closed=9.2.0.0/16");
    const entry = JSON.stringify({ key: btoa("/coreos.com/network/config"), value: btoa(NETWORK) });
    await script(
      1,
      `setsid -f etcd --listen-client-urls ${ETCD} --advertise-client-urls ${ETCD} >etcd.log 2>&1
      until curl -sf -d '${entry}' ${ETCD}/v3/kv/put; do sleep 0.1; done`,
    );
    for (const host of [1, 2]) await startFlannel(host);
    for (const name of ["dcos", "closed"]) {
      await lab.labs.ok("lab", "run", "--node", "1", "--name", name, "--overlay", name, "--", "sleep", "1h");
    }
  });

  it("exchanges traffic with dcos-net containers unless a rule isolates them", async () => {
    for (const host of [1, 2]) await lab.onHost(host, "nft", APART);
    for (const host of [1, 2]) {
      await reaches(await lab.netnsOf("dcos"), flannelAddresses.get(host));
      await reaches(lab.path(host, "pod"), await lab.addressOf("dcos"));
      expect(await pings(lab.path(host, "pod"), await lab.addressOf("closed")), `from n${host}`).to.equal(false);
    }
  });

  it("is reported by status and trace, and leaves dcos-net resources intact", async () => {
    expect(await lab.onHost(1, "dcos-net", "status", "--verbose"))
      .to.match(/^other networks +flannel$/m)
      .and.include("0 of them repairs");
    expect(await lab.onHost(1, "dcos-net", "trace", flannelAddresses.get(2) ?? "")).to.include(
      "in a network managed by flannel",
    );
  });

  it("keeps its routes and rules when dcos-net is removed from a host", async () => {
    const state = () => script(2, "ip route | grep 10.244; iptables-save | grep -- '-A.*FLANNEL'");
    const before = await state();
    await lab.signal(2, "SIGTERM");
    await script(2, "dcos-net cleanup --cni-bin-dir $PWD/none");
    expect(await state()).to.equal(before);
    await reaches(lab.path(2, "pod"), flannelAddresses.get(1));
  });
});
