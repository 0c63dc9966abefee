import { isSharedPort } from "../inventory/task.ts";
import type { VipBackend } from "./row.ts";
import type { VipProtocol } from "./service.ts";

/** Returns true if a task shares the backend with other networks. This matters only on an isolated overlay. */
export function isSharedBackend({ members, port: number }: VipBackend, protocol: VipProtocol): boolean {
  return members.some(({ fact }) =>
    fact.body.ports.some(
      (port) => port.protocol === protocol && (port.container === number || port.host === number) && isSharedPort(port),
    ),
  );
}
