import { hasErrno } from "../../../lib/error.ts";
import { notifyForwardingChange } from "../../changes.ts";
import type { Conntrack } from "../../conntrack/conntrack.ts";
import {
  buildDumpRequest,
  decodeFlow,
  decodeUnansweredEnds,
  type Enter,
  messageAttributes,
  openOnDemand,
} from "../../conntrack/linux.ts";
import type { Attributes } from "../../netlink/attribute.ts";
import { type Message, NETLINK_NETFILTER, Netlink, type Request } from "../../netlink/netlink.ts";
import { buildDeleteRequest } from "./messages.ts";

/** Returns a conntrack client for the namespace that `enter` switches to. */
export function openConntrack(enter: Enter): Conntrack & { close(): void } {
  const { socket, close } = openOnDemand(enter);
  const openDedicated = (): Netlink => enter(() => Netlink.open(NETLINK_NETFILTER));
  return {
    list: (family) => socket().dump(buildDumpRequest(family), (answer) => decodeFlow(messageAttributes(answer))),
    async listAsync(family, protocol, match) {
      using dedicated = openDedicated();
      return await dedicated.dumpAsync(buildDumpRequest(family, { protocol }), (answer) => {
        const flow = decodeFlow(messageAttributes(answer));
        return flow?.protocol === protocol && match(flow) ? flow : undefined;
      });
    },
    async countTranslated(only) {
      const { countInWorker } = await import("../../conntrack/count.ts");
      return countInWorker(openDedicated(), only);
    },
    delete(family, match, only) {
      const select = selectDeletions(family, decodeFlow, match);
      return sendDeletions(socket(), socket().dump(buildDumpRequest(family, only), select));
    },
    async deleteAsync(family, match, only) {
      using dedicated = openDedicated();
      const select = selectDeletions(family, decodeFlow, match);
      return sendDeletions(dedicated, await dedicated.dumpAsync(buildDumpRequest(family, only), select));
    },
    deleteUnanswered(family, match) {
      const select = selectDeletions(family, decodeUnansweredEnds, match);
      return sendDeletions(socket(), socket().dump(buildDumpRequest(family), select));
    },
    close,
  };
}

/** Returns a decoder that maps each matching entry of a dump to a delete request. */
function selectDeletions<T>(
  family: 4 | 6,
  decode: (attributes: Attributes) => T | undefined,
  match: (entry: T) => boolean,
): (answer: Message) => Request | undefined {
  return (answer) => {
    const attributes = messageAttributes(answer);
    const entry = decode(attributes);
    return entry !== undefined && match(entry) ? buildDeleteRequest(family, attributes) : undefined;
  };
}

/** Returns the number of deleted flows. */
function sendDeletions(socket: Netlink, requests: readonly Request[]): number {
  if (requests.length === 0) return 0;
  const errors = socket.transact(requests).filter((error) => error !== undefined);
  notifyForwardingChange();
  for (const error of errors) if (!hasErrno(error, "ENOENT")) throw error;
  return requests.length - errors.length;
}
