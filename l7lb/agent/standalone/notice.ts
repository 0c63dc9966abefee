import type { Log } from "../../../lib/log.ts";

/** An option, environment variable or file that the standalone command cannot apply. Contains no secret value. */
export interface Notice {
  /** The option, variable or file. */
  readonly name: string;
  readonly problem: string;
  readonly remedy?: string;
  /** True if the load balancer behaves correctly without the option. */
  readonly isNote?: boolean;
}

export type Environment = Readonly<Record<string, string | undefined>>;

export function logNotices(log: Log, notices: readonly Notice[]): void {
  for (const { name, problem, remedy } of notices) log.warn("option not applied", { option: name, problem, remedy });
}
