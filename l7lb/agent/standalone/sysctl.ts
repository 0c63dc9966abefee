import type { Kernel } from "../../../kernel/kernel.ts";
import { messageOf } from "../../../lib/error.ts";
import type { Notice } from "./notice.ts";

const VARIABLE = "HAPROXY_SYSCTL_PARAMS";
const NETWORK_SYSCTL = /^(net(?:[./][\w-]+)+)=(.+)$/;

/** Network sysctl values, keyed by path, such as `net/core/somaxconn`. */
export type Sysctls = ReadonlyMap<string, string>;

/** Parses `KEY=VALUE` words. */
export function parseSysctls(text: string, notices: Notice[]): Sysctls {
  const sysctls = new Map<string, string>();
  for (const word of text.split(/\s+/).filter((each) => each !== "")) {
    const [, key, value] = NETWORK_SYSCTL.exec(word) ?? [];
    if (key !== undefined && value !== undefined) sysctls.set(key.replaceAll(".", "/"), value);
    else {
      const problem = `${JSON.stringify(word.slice(0, 100))} is not of the form net.KEY=VALUE`;
      notices.push({ name: VARIABLE, problem, remedy: "set other kernel parameters in /etc/sysctl.d on the host" });
    }
  }
  return sysctls;
}

/** Sets the sysctls and returns the failures. A failure is not fatal, because /proc/sys is read-only in containers. */
export function applySysctls(kernel: Pick<Kernel, "setSysctl">, sysctls: Sysctls): Notice[] {
  return [...sysctls].flatMap(([path, value]) => {
    try {
      kernel.setSysctl(path, value);
      return [];
    } catch (error) {
      const remedy = "set the parameter on the host, or run the container in privileged mode";
      return [{ name: VARIABLE, problem: messageOf(error), remedy }];
    }
  });
}
