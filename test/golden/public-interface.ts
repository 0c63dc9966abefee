import type { Command } from "commander";
import { createApp } from "../../agent/cli/app.ts";
import type { Events } from "../../agent/http/events.ts";
import type { MetricsPage } from "../../agent/http/metrics.ts";
import { routes } from "../../agent/http/routes.ts";
import type { ApiState } from "../../agent/http/state.ts";
import { FEATURES, KEYS, SCHEMA } from "../../cli/features.ts";
import { buildCommandTree } from "../../cli/tree.ts";

/** The public interface that external programs may rely on. */
export interface PublicInterface {
  /** Each command's arguments and options (such as `--api <address>`), keyed by command path. */
  readonly commands: Readonly<Record<string, readonly string[]>>;
  /** Each setting's default and enumerated values. */
  readonly settings: Readonly<
    Record<string, { readonly fallback: string | number; readonly words: readonly string[] }>
  >;
  /** Routes of the HTTP API: `GET /v1/nodes`. */
  readonly routes: Readonly<Record<"cluster" | "static", readonly string[]>>;
}

/** Extracts the public interface from the current code. */
export function currentPublicInterface(): PublicInterface {
  const program = buildCommandTree(createApp(FEATURES, { line: () => {}, note: () => {} }, {}));
  const settings = KEYS.map((key) => {
    const { fallback, type } = SCHEMA[key];
    return [key, { fallback, words: /^one of ([^(]*)/.exec(type)?.[1]?.trim().split(", ") ?? [] }];
  });
  // Empty objects suffice, because listing the routes does not use them.
  const [state, metrics, events] = [{} as ApiState, {} as MetricsPage, {} as Events];
  // Web UI routes are private, because the UI ships with the agent.
  const all = routes(FEATURES, state, metrics, events)
    .map(pathOf)
    .filter((route) => !route.startsWith("GET /ui/data/"));
  return {
    commands: Object.fromEntries(commandsBelow(program, "")),
    settings: Object.fromEntries(settings),
    routes: { cluster: all, static: all },
  };
}

/** Lists subcommands, including hidden commands and aliases. */
function commandsBelow(command: Command, path: string): [string, string[]][] {
  const options = command.options.flatMap(({ flags, argChoices = [] }) => [
    ...flags.split(/, */).map((flag) => flag.trim()),
    ...argChoices.map((choice) => `${flags} ${choice}`),
  ]);
  const given = command.registeredArguments.flatMap((argument) => {
    const name = argument.required ? `<${argument.name()}>` : `[${argument.name()}]`;
    return [name, ...(argument.argChoices ?? []).map((choice) => `${name} ${choice}`)];
  });
  const below = command.commands.flatMap((child) =>
    [child.name(), ...child.aliases()].flatMap((name) => commandsBelow(child, `${path} ${name}`.trimStart())),
  );
  return [[path, [...given, ...options]], ...below];
}

function pathOf({ method, path }: { readonly method: string; readonly path: string }): string {
  return `${method} ${path}`;
}
