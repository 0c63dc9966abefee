import { RpcDispatcher } from "../../../cluster/rpc/dispatcher.ts";
import { CaptureCoordinator } from "../../../diagnosis/evidence/agent/coordinator.ts";
import { FINISH_CAPTURE, START_CAPTURE } from "../../../diagnosis/evidence/agent/protocol.ts";
import { CaptureSessions } from "../../../diagnosis/evidence/agent/sessions.ts";
import { linuxFiles } from "../../../kernel/system/file.ts";
import { type Clock, systemClock } from "../../../lib/clock.ts";
import type { Files } from "../../../lib/storage/files.ts";
import type { NamespaceLab } from "../kernel/namespace-lab.ts";

export type Place = "n1" | "n2" | "client" | "web" | "outside";
export const CLIENT = { 4: "9.0.1.2", 6: "fd01:1::2" } as const;
export const WEB = { 4: "9.0.2.2", 6: "fd01:2::2" } as const;
export const VIP = "11.0.0.1";

/** Adds two hosts with one container each, joined by VXLAN. No agent runs, so that faults are not repaired. */
export function addEvidenceHosts(lab: NamespaceLab): void {
  for (const name of ["n1", "n2", "client", "web", "outside"] satisfies Place[]) lab.open(name);
  lab.run("n1", `ip link add eth0 type veth peer name eth0 netns ${lab.get("n2").path}`);
  setUpHost(lab, 1, "client");
  setUpHost(lab, 2, "web");
  lab.run(
    "n1",
    `nft 'table ip dcos_l4lb {
      chain pre { type nat hook prerouting priority -100; ip daddr ${VIP} dnat to ${WEB[4]}; }
      chain post { type nat hook postrouting priority 100; ct original ip daddr ${VIP} masquerade; }
    }'`,
  );
  const server = lab
    .get("web")
    .kernel.enter(() => Bun.listen({ hostname: "::", port: 80, socket: { data() {}, error() {} } }));
  lab.onClose(() => server.stop(true));
}

/** Starts the capture code of both hosts, and returns the coordinator of n1. */
export function startCaptures(
  lab: NamespaceLab,
  { files = linuxFiles, clock = systemClock }: { files?: Files; clock?: Clock } = {},
) {
  const start = (id: "n1" | "n2", peer?: RpcDispatcher) => {
    const rpc = new RpcDispatcher(id, async (_, { name }, request) =>
      JSON.parse(JSON.stringify(await peer?.dispatch(name, request, id))),
    );
    const sessions = new CaptureSessions({ kernel: lab.get(id).kernel, files, clock });
    const stopServing = rpc.handle(START_CAPTURE, async (body, caller) => ({
      id: await sessions.start(body, caller),
    }));
    rpc.handle(FINISH_CAPTURE, (body, caller) => sessions.finish(body.id, caller, body.sourcePort));
    lab.onClose(() => sessions.stop());
    return { rpc, sessions, stopServing };
  };
  const n2 = start("n2");
  const { rpc, sessions } = start("n1", n2.rpc);
  const findNode = (id: string) => (id === "n1" || id === "n2" ? { id, name: id } : undefined);
  const self = { id: "n1", name: "n1" };
  const coordinator = new CaptureCoordinator({ self, rpc, clock, sessions, findNode });
  lab.onClose(() => coordinator.stop());
  return { coordinator, n2 };
}

/** All neighbor entries are static, so that the kernel carries a packet to its end before `send` returns. */
function setUpHost(lab: NamespaceLab, number: 1 | 2, container: Place): void {
  const other = 3 - number;
  const [uplink, tunnel, bridge, inner] = [1, 2, 3, 4].map((kind) => (host: number) => `02:00:00:00:0${kind}:0${host}`);
  lab.run(
    `n${number}`,
    `sysctl -qw net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1 net.ipv6.conf.default.accept_dad=0 \
      net.ipv4.conf.all.rp_filter=0 net.ipv4.conf.eth0.rp_filter=0 net.ipv4.conf.default.rp_filter=0
    ip -batch - <<END
    link set lo up
    link set eth0 address ${uplink?.(number)} up
    address add 10.0.0.${number}/24 dev eth0
    neigh replace 10.0.0.${other} lladdr ${uplink?.(other)} dev eth0
    link add vtep1024 address ${tunnel?.(number)} up type vxlan id 1024 dstport 64000 remote 10.0.0.${other}
    address add 44.128.0.${number}/20 dev vtep1024
    address add fd01:a::${number}/64 dev vtep1024
    neigh replace 44.128.0.${other} lladdr ${tunnel?.(other)} dev vtep1024
    neigh replace fd01:a::${other} lladdr ${tunnel?.(other)} dev vtep1024
    route add 9.0.${other}.0/24 via 44.128.0.${other} proto 171
    route add fd01:${other}::/64 via fd01:a::${other} proto 171
    link add m-dcos address ${bridge?.(number)} up type bridge
    address add 9.0.${number}.1/24 dev m-dcos
    address add fd01:${number}::1/64 dev m-dcos
    link add veth0 master m-dcos up type veth peer name eth0 netns ${lab.get(container).path}
    neigh replace 9.0.${number}.2 lladdr ${inner?.(number)} dev m-dcos
    neigh replace fd01:${number}::2 lladdr ${inner?.(number)} dev m-dcos\nEND`,
  );
  lab.run(
    container,
    `sysctl -qw net.ipv4.conf.all.rp_filter=0 net.ipv4.conf.eth0.rp_filter=0
    ip -batch - <<END
    link set lo up
    link set eth0 address ${inner?.(number)} up
    address add 9.0.${number}.2/24 dev eth0
    address add fd01:${number}::2/64 dev eth0 nodad
    neigh replace 9.0.${number}.1 lladdr ${bridge?.(number)} dev eth0
    neigh replace fd01:${number}::1 lladdr ${bridge?.(number)} dev eth0
    route add default via 9.0.${number}.1
    route add default via fd01:${number}::1\nEND`,
  );
}
