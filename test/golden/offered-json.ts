import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { eventually, type Labs, SOON_MS } from "../support/lab.ts";
import { REPLY_SECONDS } from "../support/wait.ts";

/** Commands that print JSON on a host of a lab, each with the words that follow it. `NAME` is of the lab's service. */
const ON_HOST: readonly (readonly string[])[] = [
  ["status"],
  ["overlay", "show"],
  ["overlay", "peers"],
  ["overlay", "explain", "9.0.1.2"],
  ["node", "ls"],
  ["task", "ls"],
  ["vip", "ls"],
  ["vip", "show", "web.lab"],
  ["trace", "vip", "web.lab"],
  ["ping", "web.lab", "--count", "1"],
  ["drain", "task", "web"],
  ["drain", "ls"],
  ["drain", "task", "web", "--off"],
  ["facts"],
  ["dns", "query", "web.lab.containerip.dcos.thisdcos.directory"],
  ["dns", "zones"],
  ["dns", "resolvconf"],
  ["ipam", "show"],
  ["ipam", "check"],
  ["ipam", "gc", "--network", "dcos", "--dry-run"],
  ["config", "show"],
  ["config", "explain", "resync_ms"],
  ["preflight"],
  ["cni", "config", "podman"],
];

/** Brings up a lab of two hosts with a service and a lease that a crash left, and gives for each command the places
 *  of what it prints as JSON, as `[].name string`. */
export async function printedPlaces(labs: Labs): Promise<Record<string, string[]>> {
  await labs.ok("lab", "up", "--nodes", "2");
  const serve = ["--", "dcos-net", "lab", "serve", "--port", "80"];
  const run = ["lab", "run", "--node", "2", "--name", "web", "--publish", "8080:80", "--vip", "web:80", "--json"];
  const places: Record<string, string[]> = { "lab run": placesOf(JSON.parse(await labs.ok(...run, ...serve))) };
  await labs.ok("lab", "run", "--node", "1", "--name", "idle", "--", "sleep", "1h");
  writeFileSync(join(labs.root, "lab/n1/leases/dcos/9.0.0.9"), "");
  const config = ["--config", join(labs.root, "lab/n1/config.json")];
  const onHost = (words: readonly string[], ...environment: readonly string[]) =>
    labs.run("lab", "exec", "--node", "1", "--", "env", ...environment, "dcos-net", ...config, ...words, "--json");
  for (const words of [["status"], ["overlay", "peers"], ["ping", "web.lab", "--count", "1"]]) {
    await eventually(
      SOON_MS,
      () => onHost(words),
      ({ status }) => status === 0,
    );
  }
  for (const words of ON_HOST) {
    const { stdout, stderr } = await onHost(words);
    if (stdout === "") throw new Error(`${words.join(" ")} prints nothing: ${stderr}`);
    places[words.join(" ")] = placesOf(JSON.parse(stdout));
  }
  // As if no agent ran there, which would refuse it.
  const cleanup = await onHost(["cleanup", "--dry-run"], `DCOS_NET_RUN_DIR=${join(labs.root, "none")}`);
  places["cleanup --dry-run"] = placesOf(JSON.parse(cleanup.stdout));
  for (const words of [
    ["lab", "status"],
    ["lab", "list"],
  ])
    places[words.join(" ")] = placesOf(await labs.json(...words));
  const url = [
    "lab",
    "exec",
    "--name",
    "web",
    "--",
    "dcos-net",
    "lab",
    "fetch",
    "--wait",
    String(REPLY_SECONDS),
    "http://127.0.0.1/",
  ];
  places["lab fetch"] = placesOf(JSON.parse(await labs.ok(...url, "--json")));
  return places;
}

/** Places that are there only where something fails, which depends on the machine. */
const SOMETIMES = /\.(?:problem|remedy|reason|lastFailure|failures\.\w+|said) /;

/** Each place of a value with the type of what stands there, once: `[].name string`. */
export function placesOf(value: unknown): string[] {
  const found = new Set<string>();
  const visit = (inside: unknown, at: string): void => {
    if (Array.isArray(inside)) {
      found.add(`${at} list`);
      for (const each of inside) visit(each, `${at}[]`);
    } else if (typeof inside === "object" && inside !== null) {
      for (const [key, each] of Object.entries(inside)) visit(each, `${at}.${key}`);
    } else found.add(`${at} ${typeof inside}`);
  };
  visit(value, "");
  return [...found].filter((place) => !SOMETIMES.test(place)).sort();
}
