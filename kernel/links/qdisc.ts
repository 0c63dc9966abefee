import { NetError } from "../../lib/error.ts";
import type { Kernel } from "../kernel.ts";
import { MessageWriter } from "../netlink/attribute.ts";
import { NETLINK_ROUTE, Netlink, NLM_F_CREATE, NLM_F_REPLACE, NLM_F_REQUEST } from "../netlink/netlink.ts";

/** linux/rtnetlink.h and linux/pkt_sched.h */
const RTM_NEWQDISC = 36;
const TCA_KIND = 1;
const TCA_OPTIONS = 2;
const TC_H_ROOT = 0xffffffff;
const TCA_TBF_PARMS = 1;
const TCA_TBF_RATE64 = 4;
const TCA_TBF_BURST = 6;
const TC_LINKLAYER_ETHERNET = 1;
/** A scheduler tick is 64 ns. */
const TICKS_PER_MS = 15_625;
const U32_MAX = 0xffffffff;

/** Maximum queueing delay in seconds. Packets that would wait longer are dropped. */
const QUEUE_S = 0.025;
const DELAYED_PACKETS = 100_000;

const encodeWords = (...values: number[]) =>
  new Uint8Array(Uint32Array.from(values, (each) => Math.min(each, U32_MAX)).buffer);

/** Limits egress to `rate` bytes per second with bursts of `burst` bytes: `tc qdisc replace dev … root tbf`. */
export function limitRate(kernel: Kernel, dev: string, rate: number, burst: number): void {
  // struct tc_tbf_qopt: rate and peak rate of three words each, then limit, buffer and mtu.
  const parameters = encodeWords(TC_LINKLAYER_ETHERNET << 8, 0, rate, 0, 0, 0, rate * QUEUE_S + burst, 0, 0);
  replaceRoot(kernel, dev, "tbf", (message) =>
    message.nest(TCA_OPTIONS, (options) => {
      options.attribute(TCA_TBF_PARMS, parameters).attribute(TCA_TBF_BURST, encodeWords(burst));
      options.attribute(TCA_TBF_RATE64, new Uint8Array(BigUint64Array.of(BigInt(rate)).buffer));
    }),
  );
}

/** Delays all egress packets: `tc qdisc replace dev … root netem delay …`. */
export function delayPackets(kernel: Kernel, dev: string, ms: number): void {
  // struct tc_netem_qopt: latency, limit, loss, gap, duplicate, jitter.
  const parameters = encodeWords(ms * TICKS_PER_MS, DELAYED_PACKETS, 0, 0, 0, 0);
  replaceRoot(kernel, dev, "netem", (message) => message.attribute(TCA_OPTIONS, parameters));
}

function replaceRoot(kernel: Kernel, dev: string, kind: string, addOptions: (message: MessageWriter) => void): void {
  const tried = `set queueing discipline ${kind} on ${dev}`;
  // Look up the link before starting the message, because all MessageWriters share one buffer.
  const index = kernel.link(dev)?.index ?? 0;
  const message = new MessageWriter(RTM_NEWQDISC, NLM_F_REQUEST | NLM_F_CREATE | NLM_F_REPLACE);
  // struct tcmsg: family, link, handle, parent, info.
  message.u32(0).u32(index).u32(0).u32(TC_H_ROOT).u32(0).attributeText(TCA_KIND, kind);
  addOptions(message);
  using socket = kernel.enter(() => Netlink.open(NETLINK_ROUTE));
  const [error] = socket.transact([{ message: message.finish(), tried: () => tried }]);
  if (error instanceof NetError && error.errno === "ENOENT") {
    const remedy = `load or build the kernel module sch_${kind}`;
    throw new NetError("unsupported", {
      tried,
      reason: "the kernel does not support this queueing discipline",
      remedy,
    });
  }
  if (error !== undefined) throw error;
}
