import type { Register } from "../../../kernel/bpf/assembler.ts";
import { span } from "../../../kernel/bpf/struct.ts";
import { ECN, type Frame, OUTER, PROTOCOL } from "./headers.ts";
import { inPacket, LOCAL, localKey, onStack, PASS, type Program, R, SKB } from "./program.ts";

// The checks that the kernel would make on a packet that the cache takes from it.

const BPF_CSUM_LEVEL_QUERY = 0;
const MAX_CSUM_LEVEL = 3;

export function requireIpChecksum(p: Program, { ip }: Frame): void {
  p.move("r2", 0).addWords("r2", ip).fold("r2").jumpIf("r2", "!=", 0xffff, PASS);
}

/** Accepts the combinations of ECN fields for which decapsulation changes and logs nothing (RFC 6040 section 4.2). */
export function requireUnchangedEcn(p: Program, otherwise: string): void {
  const [outer, inner] = ["r2", "r3"] as const;
  p.get(outer, inPacket(OUTER.ip.tos)).compute("and", outer, ECN.mask);
  p.get(inner, onStack(LOCAL.trafficClass)).compute("and", inner, ECN.mask);
  p.block((unchanged) => {
    p.jumpIf(outer, "==", inner, unchanged).jumpIf(outer, "==", ECN.notCapable, unchanged);
    p.jumpIf(outer, "!=", ECN.capable0, otherwise).jumpIf(inner, "==", ECN.notCapable, otherwise);
  });
}

/**
 * Checks the outer UDP checksum without reading the payload. A correct inner segment sums to the complement of its
 * pseudo-header, so the outer checksum follows from the headers alone. If the payload is damaged, the container's check
 * of the inner checksum fails. This is the reverse of the kernel's local checksum offload.
 */
export function requireOuterUdpChecksum(p: Program, { family, ip, udp }: Frame, otherwise: string): void {
  const [outer, inner] = ["r2", "r3"] as const;
  const addPseudoHeader = (sum: Register, frame: Pick<Frame, "ip" | "udp">): void => {
    p.addWords(sum, frame.ip.addresses);
    p.get("r0", SKB.length).compute("sub", "r0", frame.udp.offset).swap16("r0").compute("add", sum, "r0");
  };
  p.block((correct) => {
    p.get("r0", inPacket(OUTER.udp.checksum)).jumpIf("r0", "==", 0, correct);
    // GRO has verified each segment, or the packet never left this machine.
    p.get("r0", SKB.gsoSize).jumpIf("r0", "!=", 0, correct);
    p.move(outer, PROTOCOL.udp << 8).addWords(outer, span(OUTER.udp, ip));
    addPseudoHeader(outer, OUTER);
    p.get(inner, onStack(localKey(family).protocol)).swap16(inner);
    addPseudoHeader(inner, { ip, udp });
    p.fold(outer).fold(inner).jumpIf(outer, "==", inner, correct);
    // The inner datagram may have no checksum. The helper fails unless the device has verified the outer one.
    p.move("r1", R.skb).move("r2", BPF_CSUM_LEVEL_QUERY).call("csum_level");
    p.jumpIf("r0", ">", MAX_CSUM_LEVEL, otherwise);
  });
}
