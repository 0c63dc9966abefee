import type { Host } from "./host.ts";

/** Values of a model's settings and resources, by name. An undefined value is an absent one. */
export type Input = Readonly<Record<string, unknown>>;

/** The values that a sequence may assign, by name. Include `undefined` to allow removal. The first value is initial. */
export type Choices = Readonly<Record<string, readonly unknown[]>>;

/** JSON documents by path. An undefined document is an absent file. */
export type Documents = Readonly<Record<string, object | undefined>>;

/** Describes one feature to the harness. Observations are lines of text, compared in any order. */
export interface Model {
  readonly name: string;
  /** Keys of config.json, which take effect when the agent starts. */
  readonly settings: Choices;
  /** Inputs that the running agent picks up, such as tasks. */
  readonly resources: Choices;
  /** True if the agent picks up resources only after SIGHUP. */
  readonly needsReload?: boolean;
  /** The values that disable the feature. Absent if it cannot be disabled. */
  readonly disabled?: Input;
  /** Files that the running agent must report and otherwise ignore. */
  readonly invalidFiles: readonly { readonly path: string; readonly text: string }[];
  /** Settings that must make the agent exit with an error. */
  readonly invalidSettings: readonly Input[];
  /** Renders the resources. Return the same paths for every input. */
  documents(input: Input): Documents;
  /** Shell commands that each damage the state of the enabled feature in a way that `state` shows. */
  interference(input: Input): readonly string[];
  /** Matches the commands that replace a managed route with an administrator's route, which the agent must keep.
   *  These commands never accompany an input change. */
  readonly foreignReplacement?: RegExp;
  /** Starts peers, such as backends, before the agent first starts. They exit with the host. */
  setUp?(host: Host): Promise<void>;
  /** Applies the resources that commands set. Runs after the first start and after each change of the input. */
  runCommands?(host: Host, input: Input): Promise<void>;
  /** Reads the real state. Must work while the agent is paused or stopped. */
  state(host: Host): Promise<string[]>;
  /** Sends real traffic and describes the results. */
  traffic(host: Host, input: Input): Promise<string[]>;
  /** Patterns that must each match an observed line, so that two equally broken hosts do not pass. */
  required(input: Input): readonly RegExp[];
  /** State that the product deliberately removes only after a delay. */
  readonly delayedRemoval?: { readonly delayMs: number; omit(state: readonly string[]): string[] };
}

export function initialInput({ settings, resources }: Model): Input {
  return Object.fromEntries(Object.entries({ ...settings, ...resources }).map(([name, [first]]) => [name, first]));
}

/** Selects the part of an input that belongs in config.json. */
export function selectSettings(model: Model, input: Input): Input {
  return Object.fromEntries(Object.entries(input).filter(([name]) => name in model.settings));
}
