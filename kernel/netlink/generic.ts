import { hasErrno, NetError } from "../../lib/error.ts";
import { cString } from "../../lib/formats/bytes.ts";
import { MessageWriter, malformedReplyError, readAttributes, readU16 } from "./attribute.ts";
import { type Netlink, NLM_F_REQUEST } from "./netlink.ts";

/** Constants from linux/genetlink.h. */
const GENL_ID_CTRL = 16;
const CTRL_CMD_GETFAMILY = 3;
const CTRL_ATTR_FAMILY_ID = 1;
const CTRL_ATTR_FAMILY_NAME = 2;
const CTRL_VERSION = 1;

/** Length of struct genlmsghdr, which follows nlmsghdr. */
export const GENL_HEADER_LENGTH = 4;

/** Starts a generic netlink message. `type` is the family ID. */
export function startGenericMessage(type: number, command: number, version: number): MessageWriter {
  return new MessageWriter(type, NLM_F_REQUEST).u8(command).u8(version).u16(0);
}

/**
 * Resolves a generic netlink family name to its ID. On newer kernels, this also loads the family's module. Throws an
 * `unsupported` NetError with `remedy` if the family is unknown.
 */
export function resolveGenericFamily(socket: Netlink, name: string, remedy: string): number {
  const message = startGenericMessage(GENL_ID_CTRL, CTRL_CMD_GETFAMILY, CTRL_VERSION)
    .attribute(CTRL_ATTR_FAMILY_NAME, cString(name))
    .finish();
  const tried = () => `find the generic netlink family ${name}`;
  try {
    return socket.get({ message, tried }, ({ payload }) => {
      const id = readAttributes(payload, GENL_HEADER_LENGTH, [CTRL_ATTR_FAMILY_ID]).get(CTRL_ATTR_FAMILY_ID);
      if (id === undefined) throw malformedReplyError(`generic netlink family ${name} has no ID`);
      return readU16(id);
    });
  } catch (cause) {
    if (!hasErrno(cause, "ENOENT")) throw cause;
    throw new NetError("unsupported", {
      tried: tried(),
      reason: "the kernel does not support this family",
      remedy,
      errno: "ENOENT",
      cause,
    });
  }
}
