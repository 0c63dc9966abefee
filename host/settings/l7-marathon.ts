import { list, type Setting } from "./kinds.ts";

/** Settings for the layer 7 load balancer's connection to Marathon. */
export const L7_MARATHON_SETTINGS = {
  l7_marathon: list("", "Optional Marathon URLs to query for service ports and health checks.", 4000),
} as const satisfies Readonly<Record<string, Setting>>;
