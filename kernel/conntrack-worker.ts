import { messageOf } from "../lib/error.ts";
import type { OpenFlows } from "./conntrack.ts";
import type { CountReply, CountRequest } from "./conntrack-count.ts";
import { buildTranslatedDumpRequest, decodeFlow, isOpenAndTranslated, messageAttributes } from "./conntrack-linux.ts";
import { NETLINK_NETFILTER, Netlink } from "./netlink.ts";

// The thread behind `Conntrack.countTranslated`. The main thread opens and closes each socket.

declare const self: Worker;

self.onmessage = ({ data: { descriptor } }: MessageEvent<CountRequest>) => {
  let reply: CountReply;
  try {
    reply = { descriptor, flows: countFlows(Netlink.adopt(descriptor, NETLINK_NETFILTER)) };
  } catch (error) {
    reply = { descriptor, problem: messageOf(error) };
  }
  self.postMessage(reply);
};

function countFlows(socket: Netlink): OpenFlows[] {
  const groups = new Map<string, OpenFlows & { count: number }>();
  socket.dump(buildTranslatedDumpRequest(), (message) => {
    const attributes = messageAttributes(message);
    const flow = isOpenAndTranslated(attributes) ? decodeFlow(attributes) : undefined;
    if (flow === undefined) return;
    const { protocol, destination, destinationPort, replySource, replySourcePort } = flow;
    const key = [
      protocol,
      destination.family,
      destination.value,
      destinationPort,
      replySource.value,
      replySourcePort,
    ].join();
    const group = groups.get(key) ?? { protocol, destination, destinationPort, replySource, replySourcePort, count: 0 };
    group.count++;
    groups.set(key, group);
  });
  return [...groups.values()];
}
