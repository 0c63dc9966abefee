import { computePreferredAddress } from "../../../l4lb/address.ts";
import { formatIp, parseIp } from "../../../lib/address.ts";
import type { MesosSpec } from "../../support/dcos/dcos-mesos.ts";

// The addresses and allocations of the DC/OS test cluster.

export interface DcosMember {
  readonly role: "master" | "agent";
  readonly address: string;
  /** The x in the tunnel endpoint 44.128.0.x and in the subnet 9.0.x.0/24. */
  readonly number: number;
}

export const GATEWAY = "192.168.7.1";
export const MASTER: DcosMember = { role: "master", address: "192.168.7.11", number: 3 };
export const AGENT: DcosMember = { role: "agent", address: "192.168.7.12", number: 7 };
export const VM_AGENT: DcosMember = { role: "agent", address: "192.168.7.10", number: 5 };

export const VIP_NAME = "web.marathon.l4lb.thisdcos.directory";
export const VIP: string = formatIp(
  computePreferredAddress("web.marathon", { min: parseIp("11.0.0.0"), max: parseIp("11.255.255.255") }),
);
export const CNI_DIR = "/opt/mesosphere/etc/dcos/network/cni";
export const LEASES = "/var/run/dcos/cni/networks";

const OVERLAY = { enabled: true, name: "dcos", prefix: 24, subnet: "9.0.0.0/8" };
export const NETWORK = { overlays: [OVERLAY], vtep_mac_oui: "70:B3:D5:00:00:00", vtep_subnet: "44.128.0.0/20" };

/** Each agent runs one task, which gets the first address of the agent's subnet. */
export const taskAddress = ({ number }: DcosMember): string => `9.0.${number}.2`;
export const vtepAddress = ({ number }: DcosMember): string => `44.128.0.${number}`;
export const vtepMac = ({ number }: DcosMember): string => `70:b3:d5:80:00:0${number}`;
export const subnet = ({ number }: DcosMember): string => `9.0.${number}.0/24`;
export const bridgeSubnet = ({ number }: DcosMember): string => `9.0.${number}.0/25`;
export const listAgents = (members: readonly DcosMember[]): DcosMember[] =>
  members.filter(({ role }) => role === "agent");

/** Returns the member's entry in `/overlay-master/state`. */
function buildRecord(member: DcosMember): object {
  const vxlan = { vni: 1024, vtep_ip: `${vtepAddress(member)}/20`, vtep_mac: vtepMac(member), vtep_name: "vtep1024" };
  const bridges = {
    mesos_bridge: { ip: bridgeSubnet(member), name: "m-dcos" },
    docker_bridge: { ip: `9.0.${member.number}.128/25`, name: "d-dcos" },
  };
  const overlay = { backend: { vxlan }, state: { status: "STATUS_OK" }, info: OVERLAY, subnet: subnet(member) };
  return { ip: member.address, overlays: [{ ...overlay, ...(member.role === "agent" ? bridges : {}) }] };
}

export function buildMesosSpec(member: DcosMember, members: readonly DcosMember[]): MesosSpec {
  const agents = listAgents(members);
  return {
    address: member.address,
    role: member.role,
    agents: agents.map(({ address }) => address),
    tasks: agents.map((agent) => ({ agent: agent.address, address: taskAddress(agent) })),
    leader: MASTER.address,
    state: { network: NETWORK, agents: members.map(buildRecord) },
    own: { configuration_attempts: 1, ...buildRecord(member) },
  };
}
