import { expect } from "chai";
import { Machine, PLUGIN_PATH } from "../support/machine/machine.ts";
import { describePeer, PLUGINS, REFERENCE } from "../support/machine/needs.ts";

const BRIDGE = {
  cniVersion: "0.4.0",
  name: "net",
  type: "bridge",
  bridge: "cni0",
  isGateway: true,
  ipMasq: true,
  ipam: { type: "host-local", subnet: "10.1.0.0/24" },
};
const PORTS = [{ hostPort: 8080, containerPort: 80, protocol: "tcp" }];
const MAPPER = {
  name: "dcos",
  type: "mesos-cni-port-mapper",
  excludeDevices: ["m-dcos"],
  chain: "M-DCOS",
  delegate: { type: "bridge", bridge: "m-dcos", ipam: { type: "host-local", subnet: "9.0.1.0/25" } },
};

describePeer(
  "DEL for a container attached by a previously installed plugin",
  { programs: ["iptables"], files: [`${REFERENCE}/portmap`], beyondReference: "are the former ones" },
  () => {
    let machine: Machine;
    before(async () => {
      machine = await Machine.start(PLUGINS);
      await machine.script("ip netns add one; ip netns add two");
    });
    after(() => machine?.stop());

    async function call(dir: string, type: string, verb: string, id: string, config: object): Promise<string> {
      const env = {
        PATH: "/usr/sbin:/usr/bin:/sbin:/bin",
        CNI_COMMAND: verb,
        CNI_CONTAINERID: id,
        CNI_NETNS: `/run/netns/${id}`,
        CNI_IFNAME: "eth0",
        CNI_PATH: dir,
      };
      return await machine.must([`${dir}/${type}`], { env, stdin: JSON.stringify(config) });
    }

    const rules = async () => (await machine.must(["iptables", "-t", "nat", "-S"])).trim().split("\n");

    /** Attaches a container with the reference plugins and returns the portmap configuration. */
    async function connect(id: string, ports: readonly object[]): Promise<object> {
      const prevResult = JSON.parse(await call(REFERENCE, "bridge", "ADD", id, BRIDGE));
      const portmap = { ...BRIDGE, type: "portmap", runtimeConfig: { portMappings: ports }, prevResult };
      await call(REFERENCE, "portmap", "ADD", id, portmap);
      return portmap;
    }

    it("removes only that container's rules and chains", async () => {
      await connect("one", PORTS);
      const before = await rules();
      const portmap = await connect("two", [{ ...PORTS[0], hostPort: 8081 }]);
      expect(await rules()).to.have.length.above(before.length + 5);
      await call(PLUGIN_PATH, "portmap", "DEL", "two", portmap);
      await call(PLUGIN_PATH, "bridge", "DEL", "two", BRIDGE);
      expect(await rules()).to.deep.equal(before);
    });

    for (const [index, verb] of ["ADD", "GC"].entries()) {
      it(`removes the rules of a chained portmap plugin when ${verb} releases a container without DEL`, async () => {
        const [id, address] = [`lost${index}`, `10.2.${index}.2`];
        const ipam = { type: "host-local", subnet: `10.2.${index}.0/24`, rangeEnd: address };
        const own = { ...BRIDGE, cniVersion: "1.0.0", name: id, bridge: id, ipam };
        await machine.script(`ip netns add ${id}; ip netns add next${index}`);
        const prevResult = JSON.parse(await call(PLUGIN_PATH, "bridge", "ADD", id, own));
        await call(REFERENCE, "portmap", "ADD", id, { ...own, runtimeConfig: { portMappings: PORTS }, prevResult });
        // Debian 12's portmap lacks the nftables backend, so these rules follow that of release 1.9.1.
        await machine.script(`nft 'add table ip cni_hostport; add chain ip cni_hostport hostports
          add rule ip cni_hostport hostports tcp dport 8082 dnat to ${address}:80 comment "${id}"
          add rule ip cni_hostport hostports tcp dport 8083 dnat to 10.3.0.2:80 comment "${id}0"'`);
        const listRules = async () => `${await rules()}${await machine.must(["nft", "list table ip cni_hostport"])}`;
        expect((await listRules()).split(`${address}:80`)).to.have.length(3);
        await machine.script(`ip -n ${id} link delete eth0`);
        const config = { ...own, cniVersion: "1.1.0", "cni.dev/valid-attachments": [] };
        await call(PLUGIN_PATH, "bridge", verb, `next${index}`, config);
        expect(await listRules())
          .to.include(`"${id}0"`)
          .and.not.include(address);
      });
    }

    it("removes its Mesos port mapper rules but keeps those of a container with the same ID prefix", async () => {
      const rule = (id: string, port: number) =>
        `iptables -t nat -A M-DCOS ! -i m-dcos -p tcp -m tcp --dport ${port} -j DNAT --to-destination 9.0.1.9:80 \
           -m comment --comment "container_id: ${id}"`;
      await machine.script(`iptables -t nat -N M-DCOS; ${rule("one.child", 31_001)}`);
      const before = await rules();
      await machine.script(`${rule("one", 31_000)}; ${rule("one", 31_002)}`);
      await call(PLUGIN_PATH, "mesos-cni-port-mapper", "DEL", "one", MAPPER);
      expect(await rules()).to.deep.equal(before);
    });
  },
);
