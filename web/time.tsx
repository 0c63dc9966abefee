import { useEffect, useState } from "preact/hooks";
import { lazy } from "./lazy.ts";

/** The agent's clock minus the browser's clock, in milliseconds. Ages are calculated with the agent's clock. */
let offset = 0;

export function browserNow(): number {
  return Date.now();
}

export function setAgentClock(at: number): void {
  offset = at - Date.now();
}

/** Converts a browser timestamp to the agent's clock. */
export function toAgentTime(at: number): number {
  return at + offset;
}

/** Returns the agent's current Unix time in milliseconds. */
function agentNow(): number {
  return Date.now() + offset;
}

/** Formats a duration, such as `12 s`, `3 min`, `5 h` or `2 d`. */
export function formatAge(milliseconds: number): string {
  const seconds = Math.max(0, Math.round(milliseconds / 1000));
  if (seconds < 100) return `${seconds} s`;
  const minutes = Math.round(seconds / 60);
  if (minutes < 100) return `${minutes} min`;
  const hours = Math.round(minutes / 60);
  return hours < 48 ? `${hours} h` : `${Math.round(hours / 24)} d`;
}

const CLOCK: Intl.DateTimeFormatOptions = { hour: "2-digit", minute: "2-digit", hourCycle: "h23" };
const getClockFormat = lazy(() => new Intl.DateTimeFormat(undefined, CLOCK));
const getSecondsFormat = lazy(() => new Intl.DateTimeFormat(undefined, { ...CLOCK, second: "2-digit" }));
const getDateFormat = lazy(() => new Intl.DateTimeFormat(undefined, { dateStyle: "medium", timeStyle: "medium" }));

export function formatTime(at: number, withSeconds = false): string {
  return (withSeconds ? getSecondsFormat() : getClockFormat()).format(at);
}

export function formatDate(at: number): string {
  return getDateFormat().format(at);
}

const watchers = new Set<() => void>();
let timer: ReturnType<typeof setInterval> | undefined;

/** Re-renders the component every second while it is mounted. */
function useSeconds(): void {
  const [, rerender] = useState(0);
  useEffect(() => {
    const watcher = (): void => rerender((count) => count + 1);
    watchers.add(watcher);
    timer ??= setInterval(() => {
      for (const each of watchers) each();
    }, 1000);
    return () => {
      watchers.delete(watcher);
      if (watchers.size > 0) return;
      clearInterval(timer);
      timer = undefined;
    };
  }, []);
}

/** Shows the elapsed time since `at` and updates automatically. */
export function Age({ at }: { readonly at: number }) {
  useSeconds();
  return <time dateTime={new Date(at).toISOString()}>{formatAge(agentNow() - at)}</time>;
}
