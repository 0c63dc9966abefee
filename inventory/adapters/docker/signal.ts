import type { ContainerInspection } from "./container.ts";

/** The Linux signals 1 to 31. */
const NAMES =
  `HUP INT QUIT ILL TRAP ABRT BUS FPE KILL USR1 SEGV USR2 PIPE ALRM TERM STKFLT CHLD CONT STOP TSTP TTIN TTOU
URG XCPU XFSZ VTALRM PROF WINCH IO PWR SYS`.split(/\s/);
const SYNONYMS = new Map([
  ["IOT", "ABRT"],
  ["CLD", "CHLD"],
  ["POLL", "IO"],
]);
/** Docker numbers the real-time signals as glibc does. */
const RTMIN = 34;
const RTMAX = 64;
/** These signals request a shutdown from any container, whatever its own stop signal is. */
const SHUTDOWN_SIGNALS = ["TERM", "INT", "KILL"].map(parseSignal);

/** Returns true if the signal with this number requests the container's shutdown. */
export function isStopSignal(signal: number, { Config }: ContainerInspection): boolean {
  return SHUTDOWN_SIGNALS.includes(signal) || signal === parseSignal(String(Config.StopSignal ?? ""));
}

/** Parses a signal as Docker does: `3`, `quit`, `SIGQUIT` or `SIGRTMIN+3`. */
function parseSignal(text: string): number | undefined {
  if (/^\+?\d+$/.test(text)) return Number(text);
  const name = text.toUpperCase().replace(/^SIG/, "");
  const [, limit, offset = "0"] = /^RT(MIN|MAX)([+-]\d+)?$/.exec(name) ?? [];
  if (limit !== undefined) return (limit === "MIN" ? RTMIN : RTMAX) + Number(offset);
  const index = NAMES.indexOf(SYNONYMS.get(name) ?? name);
  return index < 0 ? undefined : index + 1;
}
