import { BpfAssembler } from "../../../kernel/bpf/assembler.ts";
import { closeProgram, loadProgram } from "../../../kernel/bpf/program.ts";
import type { Kernel } from "../../../kernel/kernel.ts";
import { type LinkId, putFilters, withRouteSocket } from "../../../kernel/links/clsact.ts";
import { TC_HANDLES, TC_PRIORITIES } from "../../../kernel/packet-path/identifiers.ts";

const NAME = "dcos_clear_df";
const FILTER = { direction: "egress", priority: TC_PRIORITIES.multicast, handle: TC_HANDLES.multicast } as const;
/** The offset of `protocol` in struct __sk_buff. */
const SKB_PROTOCOL = 16;
/** The offsets of two IPv4 header fields in an Ethernet frame. */
const FRAME = { fragment: 20, checksum: 24 } as const;
/** ETH_P_IP and IP_DF in network byte order. */
const [IPV4, DONT_FRAGMENT] = [0x0008, 0x0040];
const FIELD_BYTES = 2;
const FIELD_ON_STACK = -8;
const TC_CONTINUE = -1;

/**
 * Clears the DF flag of the IPv4 packets that leave through a port. The port would otherwise discard a full-sized
 * subnet broadcast, instead of fragmenting the outer packet. nftables cannot change this flag on Linux 7.3.
 */
export function allowFragmentation(kernel: Kernel, port: LinkId): void {
  using open = new DisposableStack();
  const descriptor = open.adopt(loadProgram({ name: NAME, hook: "traffic", instructions: compile() }), closeProgram);
  withRouteSocket(kernel, (socket) => putFilters(socket, port, [{ ...FILTER, program: { descriptor, name: NAME } }]));
}

function compile(): Uint8Array {
  const p = new BpfAssembler();
  const selectField = () =>
    p
      .move("r1", "r6")
      .move("r2", FRAME.fragment)
      .move("r3", "r10")
      .compute("add", "r3", FIELD_ON_STACK)
      .move("r4", FIELD_BYTES);
  p.move("r6", "r1").load(4, "r0", "r6", SKB_PROTOCOL).jumpIf("r0", "!=", IPV4, "done");
  selectField().call("skb_load_bytes").jumpIf("r0", "!=", 0, "done");
  p.load(2, "r0", "r10", FIELD_ON_STACK).jumpIf("r0", "!=", DONT_FRAGMENT, "done").store(2, "r10", FIELD_ON_STACK, 0);
  selectField().move("r5", 0).call("skb_store_bytes").jumpIf("r0", "!=", 0, "done");
  p.move("r1", "r6").move("r2", FRAME.checksum).move("r3", DONT_FRAGMENT).move("r4", 0).move("r5", FIELD_BYTES);
  return p.call("l3_csum_replace").label("done").move("r0", TC_CONTINUE).exit().finish();
}
