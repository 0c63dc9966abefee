import { fileURLToPath } from "node:url";
import { expect } from "chai";
import { Machine } from "../support/machine/machine.ts";
import { describePeer, PLUGINS, REFERENCE } from "../support/machine/needs.ts";

const DCOS_NET = fileURLToPath(new URL("../../dist/dcos-net", import.meta.url));
const ROOT = "/opt/mesosphere";
const ACTIVE = `${ROOT}/active/cni`;
const MESOS_MAPPER = `${ROOT}/active/mesos/libexec/mesos/mesos-cni-port-mapper`;
/** The capabilities of the agent's systemd unit that concern files, networks, namespaces and users. */
const CAPABILITIES =
  "-all,+net_admin,+net_raw,+net_bind_service,+sys_admin,+sys_ptrace,+dac_override,+fowner,+setuid,+setgid,+kill";
const ipam = (subnet: string) => ({ type: "host-local", dataDir: "/run/leases", subnet });
const BRIDGE = { type: "bridge", bridge: "m-dcos", isGateway: true, ipam: ipam("9.0.0.0/25") };
const MAPPER = { type: "mesos-cni-port-mapper", chain: "M-DCOS", delegate: BRIDGE };

describePeer(
  "the CNI plugins on a DC/OS host in the full mode",
  { programs: ["iptables-legacy", "setpriv"], files: [`${REFERENCE}/bridge`], beyondReference: "are DC/OS's" },
  () => {
    let machine: Machine;

    const waitFor = (condition: string) => machine.script(`until ${condition}; do sleep 0.2; done`);
    const listRules = () => machine.script("iptables-legacy -t nat -S M-DCOS");
    const addRule = (id: string, port: number) =>
      machine.script(`iptables-legacy -t nat -A M-DCOS ! -i m-dcos -p tcp --dport ${port} -j DNAT \
        --to-destination 9.0.0.9:80 -m comment --comment "container_id: ${id}"`);

    async function call(verb: string, id: string, config: { readonly type: string }, dir = ACTIVE): Promise<string> {
      if (verb === "ADD") await machine.script(`ip netns add ${id}`);
      const target = { CNI_CONTAINERID: id, CNI_NETNS: `/run/netns/${id}`, CNI_IFNAME: "eth0" };
      const env = { PATH: "/usr/sbin:/usr/bin:/sbin:/bin", CNI_COMMAND: verb, CNI_PATH: dir, ...target };
      return machine.must([`${dir}/${config.type}`], { env, stdin: JSON.stringify({ name: "dcos", ...config }) });
    }

    before(async () => {
      machine = await Machine.start(PLUGINS, [], false);
      const settings = { node: "n1", state_dir: "/run/state", data_dir: "/run/leases", l4lb: "off" };
      const migration = { migration_mode: "full", dcos_plugin_dir: ACTIVE };
      const overlays = [{ name: "dcos", subnet: "9.0.0.0/8", prefix: 24 }];
      const nodes = [{ name: "n1", address: "10.0.0.1" }];
      await machine.write("/etc/dcos-net/config.json", JSON.stringify({ ...settings, ...migration }));
      await machine.write("/etc/dcos-net/nodes.json", JSON.stringify({ overlays, nodes }));
      await machine.script(`ip link add eth0 up type veth peer name switch; ip link set switch up
        ip address add 10.0.0.1/24 dev eth0; iptables-legacy -t nat -N M-DCOS
        mkdir -p ${ROOT}/active ${ROOT}/packages/cni--{1,2}; ln -s ${ROOT}/packages/cni--1 ${ACTIVE}
        echo original >${ROOT}/packages/cni--2/dcos-l4lb; chown -R 1000 ${ROOT}/packages
        setpriv --bounding-set ${CAPABILITIES} ${DCOS_NET} agent >/run/agent.log 2>&1 &`);
      await waitFor(`test -x ${ACTIVE}/loopback && ${DCOS_NET} status`);
    });
    after(() => machine?.stop());

    it("reports missing plugins during an upgrade, and then moves them to the new package", async () => {
      await machine.script(`rm ${ACTIVE}`);
      await waitFor(`${DCOS_NET} status | grep 'NOT HEALTHY: Mesos cannot start'`);
      await machine.script(`test ! -e ${ACTIVE}; ln -s ${ROOT}/packages/cni--2 ${ACTIVE}`);
      await waitFor(`test -x ${ACTIVE}/dcos && test -z "$(ls -A ${ROOT}/packages/cni--1)" && ${DCOS_NET} status`);
      expect(await machine.read(`${ROOT}/packages/cni--2/.dcos-l4lb.dcos-net-saved`)).to.equal("original\n");
    });

    for (const config of [{ ...BRIDGE, type: "dcos" }, MAPPER]) {
      it(`removes an old container's host ports from iptables-legacy through ${config.type}`, async () => {
        const id = `old-${config.type}`;
        await addRule(`${id}.child`, 31_001);
        const before = await listRules();
        await call("ADD", id, BRIDGE, REFERENCE);
        for (const port of [31_000, 31_002]) await addRule(id, port);
        for (let times = 0; times < 2; times++) await call("DEL", id, config);
        expect(await listRules()).to.equal(before);
      });
    }

    it("passes DEL to the Mesos port mapper only for an old container", async () => {
      await machine.write(
        MESOS_MAPPER,
        '#!/bin/sh\necho "$CNI_COMMAND $CNI_CONTAINERID $(jq -r .chain)" >>/run/calls\n',
      );
      await machine.script(`chmod +x ${MESOS_MAPPER}`);
      await call("ADD", "old", BRIDGE, REFERENCE);
      await call("ADD", "new", MAPPER);
      for (const id of ["old", "new"]) await call("DEL", id, MAPPER);
      expect(await machine.read("/run/calls")).to.equal("DEL old M-DCOS\n");
    });

    it("gives a container without a default route access to DNS through dcos-l4lb", async () => {
      const delegate = { ...BRIDGE, bridge: "narrow0", ipam: ipam("192.168.250.0/24") };
      const config = { name: "narrow", type: "dcos-l4lb", delegate };
      await call("ADD", "client", config);
      expect(await machine.script("ip netns exec client dig +short @198.51.100.1 ready.spartan")).to.equal(
        "127.0.0.1\n",
      );
      await call("DEL", "client", config);
      expect(await machine.script("ip -n client -br link; ip route")).to.not.match(/spartan|198\.51\.100/);
    });
  },
);
